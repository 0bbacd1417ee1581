"""Judges the rows of real releases again. The truths are model-labelled."""

from pathlib import Path

import pytest

from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.judging.views import audit_from
from pytest_swarm.measure.recording_file import read_recording

TRUTHS = {
    "bookshop-constraint-on-old-rows": ([], set()),
    "bookshop-login-uses-staging": (["new-version"], set()),
    "bookshop-worker-cannot-start": ([], set()),
    "helpdesk-job-argument": (["services"], set()),
    "helpdesk-new-route-and-task": ([], set()),
    "helpdesk-nullable-column": ([], set()),
    "invoices-cache-misread": ([], {"shape"}),
    "invoices-code-before-migration": (["new-version"], set()),
    "invoices-cold-first-request": ([], {"latency", "task"}),
    "invoices-files-in-container": (["data-lost"], set()),
}
"""The codes of the problems, and the aspects that are only suspect."""
WITH_A_FAILED_STEP = ("bookshop-constraint", "bookshop-worker")
CURES = {
    "bookshop-banner-breaks-pages": (SkewCause.OWN_FAULT, []),
    "bookshop-proxy-drops-path": (SkewCause.OWN_FAULT, []),
    "helpdesk-cached-shape": (SkewCause.OLD_DATA, ["redis"]),
    "helpdesk-rare-route": (SkewCause.OWN_FAULT, []),
    "helpdesk-rows-of-the-old-version": (SkewCause.OLD_RECORDS, ["db"]),
    "laravel-open-page": (SkewCause.OLD_PAGE, []),
    "laravel-session-lacks-a-key": (SkewCause.OLD_USERS, []),
    "laravel-stale-volume": (SkewCause.OLD_VOLUME, ["assets"]),
    "laravel-unshared-uploads": (SkewCause.UNSHARED_FILES, []),
}
"""The one cause of each release with experiments, and the parts whose replacement ends its failure."""


@pytest.mark.parametrize("file", sorted(Path(__file__).with_name("recordings").iterdir()), ids=lambda file: file.name)
def test_a_recorded_release_keeps_its_judgment(file):
    _, rows, investigation, _ = read_recording(file)

    audit = audit_from(judge(rows), investigation=investigation)

    found = [problem.cause for problem in audit.problems], {cell.subject.aspect for cell in audit.suspects}
    assert found == TRUTHS[file.name.removesuffix(".json.gz")]
    assert any(cell.judgment == "untested" for cell in audit.cells) == file.name.startswith(WITH_A_FAILED_STEP)


@pytest.mark.parametrize("name", CURES)
def test_recorded_experiments_lead_to_the_true_cause(name):
    _, rows, investigation, _ = read_recording(
        Path(__file__).with_name("recordings_with_experiments") / f"{name}.json.gz"
    )

    (problem,) = audit_from(judge(rows), investigation=investigation).problems

    assert (problem.message, [part.name for part in problem.cure]) == CURES[name]
    assert problem.proof

"""Judges the rows of real releases again. The truths are model-labelled."""

from pathlib import Path

import pytest

from pytest_swarm.checks.sweeps.judge import judge
from pytest_swarm.checks.sweeps.views import audit_from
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


@pytest.mark.parametrize("file", sorted(Path(__file__).with_name("recordings").iterdir()), ids=lambda file: file.name)
def test_a_recorded_release_keeps_its_judgment(file):
    _, rows = read_recording(file)

    audit = audit_from(judge(rows))

    found = [problem.cause for problem in audit.problems], {cell.subject.aspect for cell in audit.suspects}
    assert found == TRUTHS[file.name.removesuffix(".json.gz")]
    assert any(cell.judgment == "untested" for cell in audit.cells) == file.name.startswith(WITH_A_FAILED_STEP)

"""Judges the rows of real releases again. The truths are model-labelled."""

from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.release.judge import judge
from pytest_swarm.measure.recording_file import read_recording
from pytest_swarm.stack.sweeps.views import audit_from

TRUTHS = {
    "helpdesk-job-argument": (["services"], set()),
    "helpdesk-new-route-and-task": ([], set()),
    "helpdesk-nullable-column": ([], set()),
    "invoices-cache-misread": ([], {"shape"}),
    "invoices-code-before-migration": (["new-version"], set()),
    "invoices-cold-first-request": ([], {"latency", "task"}),
    "invoices-files-in-container": (["data-lost"], set()),
}
"""The codes of the problems, and the aspects that are only suspect."""


@pytest.mark.parametrize("file", sorted(Path(__file__).with_name("recordings").iterdir()), ids=lambda file: file.name)
def test_a_recorded_release_keeps_its_judgment(file):
    _, rows = read_recording(file)

    audit = audit_from(judge(rows))

    found = [problem.cause for problem in audit.problems], {cell.subject.aspect for cell in audit.suspects}
    assert found == TRUTHS[file.name.removesuffix(".json.gz")]
    assert [cell for cell in audit.cells if cell.judgment == "untested"] == []

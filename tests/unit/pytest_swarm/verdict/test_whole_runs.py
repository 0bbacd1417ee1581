"""Recordings of real runs keep their problems. whole_runs/README.md says where they come from."""

from __future__ import annotations

import json
from pathlib import Path

import msgspec
import pytest

from pytest_swarm.checks.recorded_run import result_of
from pytest_swarm.measure.recording_file import read_recording
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.conclusion import conclude, without_routine
from pytest_swarm.verdict.outcome import Status
from pytest_swarm.verdict.problems import problems_of
from pytest_swarm.verdict.text import of_a_passed_test
from tests.benchmarks.pull_requests.cases import select
from tests.benchmarks.pull_requests.outcomes import mistake, read_outcome

FOLDER = Path(__file__).with_name("whole_runs")
CODES = json.loads((FOLDER / "codes.json").read_text())
CASES = {case.name.replace("/", "-"): case for case in select()}


def test_every_recording_is_tested():
    assert {file.name for file in FOLDER.glob("*.gz")} == {f"{name}.json.gz" for name in CODES}


@pytest.mark.integration
@pytest.mark.parametrize("name", CODES)
def test_a_recording_keeps_its_problems(name):
    result = result_of(read_recording(FOLDER / f"{name}.json.gz"))

    problems = problems_of(result, KEYWORDS)

    assert [problem.code for problem in problems] == CODES[name]
    assert result.expected_losses or {found.code for found in result.causes} <= set(CODES[name])
    if result.status is Status.PASSED:
        conclusion, untested = without_routine(result, conclude(result, problems, KEYWORDS), problems, KEYWORDS)
        assert len(of_a_passed_test(msgspec.structs.replace(conclusion, warnings=()), [], untested)) <= 8
    if name in CASES:
        has_failed = not all(problem.is_allowed for problem in problems)
        run = {
            "conclusion": {"result": "failed" if has_failed else "passed"},
            "problems": msgspec.to_builtins(problems),
        }
        assert mistake(CASES[name], read_outcome({"runs": [run]}, int(has_failed))) == ""

"""The shop in examples/shop, run as its README says."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.manual.documents import CHECKOUT

pytestmark = pytest.mark.cluster

SHOP = CHECKOUT / "examples/shop"
TIMEOUT = 300


def run_in(report: Path) -> dict[str, Any]:
    (run,) = json.loads((report / "summary.json").read_text())["runs"]
    return run


def make(target: str) -> str:
    command = ["make", target]
    result = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def assert_prints_the_sample(output: str, *starts: str) -> None:
    """The output has the README's line for each start. A title may go on with a count of lost requests."""
    sample = [line for line in (SHOP / "README.md").read_text().splitlines() if line.startswith(starts)]
    assert (len(sample), [line for line in sample if line not in output]) == (len(starts), [])


@pytest.mark.gate
def test_the_breaking_release_fails() -> None:
    output = make("example-breaking")

    run = run_in(SHOP / "swarm-report")
    assert run["status"] == "over-budget"
    assert [problem["code"] for problem in run["problems"]] == ["migration"]
    assert_prints_the_sample(output, "FAILED", "1. ", "   log ", "   fix ")


@pytest.mark.weekly
def test_the_corrected_release_passes() -> None:
    output = make("example")

    run = run_in(SHOP / "swarm-report/corrected")
    assert (run["status"], run["problems"]) == ("passed", [])
    assert_prints_the_sample(output, "PASSED")

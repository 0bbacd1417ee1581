"""The shop in examples/shop, run as its README says."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.documents import CHECKOUT

pytestmark = pytest.mark.cluster

SHOP = CHECKOUT / "examples/shop"
TIMEOUT = 300


def run_in(report: Path) -> dict[str, Any]:
    (run,) = json.loads((report / "summary.json").read_text())["runs"]
    return run


@pytest.mark.gate
def test_the_breaking_release_fails_and_the_corrected_one_passes() -> None:
    # Both checks mostly wait, so they run in parallel.
    command = ["make", "--jobs=2", "--output-sync", "example"]

    result = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, timeout=TIMEOUT, check=False)

    assert result.returncode == 0, result.stdout + result.stderr
    breaking, corrected = run_in(SHOP / "swarm-report"), run_in(SHOP / "swarm-report/corrected")
    assert breaking["status"] == "over-budget"
    assert [each["code"] for each in breaking["problems"]] == ["migration"]
    assert (corrected["status"], corrected["problems"]) == ("passed", [])
    starts = ("FAILED", "PASSED", "1. ", "   log ", "   fix ")
    sample = [each for each in (SHOP / "README.md").read_text().splitlines() if each.startswith(starts)]
    # The title may end with a count of lost requests.
    assert (len(sample), [each for each in sample if each not in result.stdout]) == (len(starts), [])

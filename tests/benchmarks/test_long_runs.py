"""What a long run costs the plugin's process. `LONG_REQUESTS=4500000` tests ten times the usual length."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.benchmarks.long_run import VARIANTS

pytestmark = pytest.mark.benchmark

REQUESTS = int(os.environ.get("LONG_REQUESTS", "450000"))
SCALE = max(REQUESTS / 450_000, 1)
MEGABYTES = {"clean": 300, "losses": 300, "log": 480}
SECONDS = {"clean": 10, "losses": 10, "log": 10}


@pytest.mark.timeout(300 * SCALE)
@pytest.mark.parametrize("variant", VARIANTS)
def test_a_long_run_is_reported_in_little_memory_and_time(variant: str, tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.benchmarks.long_run", variant, str(REQUESTS), str(tmp_path)]
    cost = json.loads(subprocess.run(command, capture_output=True, text=True, check=True).stdout)
    for records in tmp_path.rglob("requests.jsonl"):
        records.unlink()  # Hundreds of megabytes.
    print(variant, cost)  # noqa: T201

    (run,) = json.loads((tmp_path / "summary.json").read_text())["runs"]
    assert (run["sent"], run["lost"]) == (REQUESTS, REQUESTS // 5 if variant == "losses" else 0)
    assert (tmp_path / "report.html").exists()
    assert cost["megabytes"] <= MEGABYTES[variant] * SCALE
    assert cost["reporting"] <= SECONDS[variant] * SCALE
    assert cost["last_checks"] <= 3 * cost["first_checks"]

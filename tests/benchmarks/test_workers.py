"""The highest rate that an open load sustains with one and with two workers, beside that of `wrk`.

The server is a minimal one on the loopback, and shares the CPUs with its clients. A rate is valid if every request was
sent in time and succeeded. The runs are short, so `late_after` is lower than the default: otherwise a backlog that
grows throughout would pass.
"""

from __future__ import annotations

import math
import re
import shutil
import statistics
import subprocess
import tempfile
from pathlib import Path

import pytest
from tabulate import tabulate

from swarm_loadgen.record import ANSWERED
from tests.benchmarks.fast_server import fast_server
from tests.support.until import wait_until
from tests.unit.pytest_swarm.locust_runs import config_for, records_in, start_locust

pytestmark = pytest.mark.benchmark

SECONDS = 3
LATE_AFTER = 0.15
LOWEST, HIGHEST = 500, 16_000
STEPS = 6
"""Of a bisection, which ends within 6% of the limit."""
WORKERS = (1, 2)
WRK_RUNS = 3


def test_highest_valid_rate(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    if shutil.which("wrk") is None:
        pytest.skip("wrk is missing: apt-get install wrk")
    rows = []
    for name, keep_alive in (("new", False), ("keep-alive", True)):
        one, two = _highest_rates(tmp_path, keep_alive)
        wrk = statistics.median(_wrk_rate(keep_alive) for _ in range(WRK_RUNS))
        rows.append((name, one, two, round(two / one, 2), round(wrk)))

    with capsys.disabled():
        print("\n" + tabulate(rows, ["connections", "one worker /s", "two workers /s", "ratio", "wrk /s"]))  # noqa: T201
    assert all(rate > LOWEST for row in rows for rate in row[1:3])


def _highest_rates(folder: Path, keep_alive: bool) -> list[int]:
    """Search for each number of workers in turn, so that other load on the machine slows all."""
    valid = dict.fromkeys(WORKERS, LOWEST)
    invalid = dict.fromkeys(WORKERS, HIGHEST)
    for _ in range(STEPS):
        for workers in WORKERS:
            rate = round(math.sqrt(valid[workers] * invalid[workers]))
            with tempfile.TemporaryDirectory(dir=folder) as results:
                bound = valid if _is_valid(Path(results), rate, workers, keep_alive) else invalid
            bound[workers] = rate
    return list(valid.values())


def _is_valid(results: Path, rate: int, workers: int, keep_alive: bool) -> bool:
    requests = rate * SECONDS
    settings = {"rate": rate, "duration": SECONDS, "late_after": LATE_AFTER, "keep_alive": keep_alive}
    with fast_server() as server:
        config = config_for(results, f"127.0.0.1:{server.port}", requests=requests, workers=workers, **settings)
        locust = start_locust(config, results)
        try:
            wait_until((results / "end.json").exists)
        finally:
            locust.kill()
            locust.wait()
    records = records_in(results / "requests.jsonl")
    assert len(records) == requests
    return sum(record.request_class == ANSWERED for record in records) == len(server.arrivals) == requests


def _wrk_rate(keep_alive: bool) -> float:
    headers = [] if keep_alive else ["-H", "Connection: close"]
    with fast_server() as server:
        command = ["wrk", "-t1", "-c32", "-d2s", *headers, f"http://127.0.0.1:{server.port}/"]
        printed = subprocess.run(command, capture_output=True, text=True, check=True, timeout=30).stdout
    found = re.search(r"Requests/sec:\s+([0-9.]+)", printed)
    assert found, printed
    return float(found[1])

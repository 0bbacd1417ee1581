"""Calibration: the ledger finds exactly the few known faults among many requests.

The small run is for the gate, the large one for the soak; the open load has fewer requests, because it lasts as
long as its schedule. All four with 10,000, and what other clients count, are in tests/benchmarks/test_ruler.py.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.unit.pytest_swarm.ruler import CLASSES, KINDS_ON_FRESH_CONNECTIONS, measure

pytestmark = pytest.mark.integration

CONNECTIONS = pytest.mark.parametrize(
    "keep_alive", [False, pytest.param(True, marks=pytest.mark.soak)], ids=["fresh", "keep-alive"]
)


@CONNECTIONS
@pytest.mark.parametrize(
    ("requests", "rate"),
    [
        pytest.param(300, None, id="closed-small"),
        pytest.param(10_000, None, id="closed", marks=pytest.mark.soak),
        pytest.param(2_500, 250.0, id="open", marks=pytest.mark.soak),
    ],
)
def test_the_ledger_finds_exactly_what_was_planted(
    tmp_path: Path, requests: int, rate: float | None, keep_alive: bool
) -> None:
    ledger, sent_once = measure(tmp_path, requests, rate, keep_alive=keep_alive)

    successful = requests - sum(CLASSES.values())
    found = {name: count for name, count in ledger.counts.items() if count}
    assert found == {**CLASSES, "answered": successful}
    assert sent_once
    if not keep_alive:
        assert ledger.kinds == KINDS_ON_FRESH_CONNECTIONS


@pytest.mark.soak
@pytest.mark.parametrize("keep_alive", [False, True], ids=["fresh", "keep-alive"])
@pytest.mark.parametrize("rate", [None, 750.0], ids=["closed", "open"])
def test_three_workers_find_the_same(tmp_path: Path, rate: float | None, keep_alive: bool) -> None:
    """One worker is in another network namespace, and its clock is a minute ahead."""
    requests = 10_000
    arguments = [str(tmp_path), *map(json.dumps, (requests, rate, keep_alive))]
    command = ["unshare", "--net", "--map-root-user", sys.executable, "-m", "tests.unit.pytest_swarm.remote_workers"]

    found = json.loads(subprocess.run([*command, *arguments], stdout=subprocess.PIPE, check=True, timeout=150).stdout)

    assert found["counts"] == {**CLASSES, "answered": requests - sum(CLASSES.values())}
    assert found["once"]
    assert found["span"] < 55
    if not keep_alive:
        assert found["kinds"] == KINDS_ON_FRESH_CONNECTIONS

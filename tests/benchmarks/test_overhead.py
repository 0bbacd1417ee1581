"""What the plugin costs a load: its request rate beside that of bare Locust with the same client.

Both send as fast as they can to a fast server on the loopback, in turn, so that a machine that is busier for a while
slows both. The rate is the server's own: from the arrival of the first request to that of the last. The ledger is
balanced when a load is over, so it slows no request; what that takes is told beside the rates.
"""

from __future__ import annotations

import dataclasses
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest
from tabulate import tabulate

from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.load.generator_config import build_config, user_workload
from pytest_swarm.load.settings import LoadSettings
from swarm_loadgen.config import ClosedLoad, Config
from tests.benchmarks.fast_server import FastServer, fast_server
from tests.unit.pytest_swarm.locust_runs import ROOT, config_for, records_in

pytestmark = pytest.mark.benchmark

REQUESTS = 5_000
REPEATS = 9
LEAST_RATIO = 0.8
RUN_SECONDS_MAX = 120.0
BARE = Path(__file__).with_name("bare_locust.py")
THEIRS = Path(__file__).with_name("other_clients.py")

Sender = Callable[[str, str, Path], None]
"""Sends all requests: to an address, with a control target's address, and a folder for the records."""


@pytest.mark.parametrize("keep_alive", [False, True], ids=["fresh", "kept-alive"])
def test_our_load_beside_bare_locust(tmp_path: Path, capsys: pytest.CaptureFixture[str], keep_alive: bool) -> None:
    extra = ["--requests", str(REQUESTS), *(["--keep-alive"] if keep_alive else [])]

    def bare(target: str, _control: str, _records: Path) -> None:
        _locust(BARE, ["--target", target, *extra])

    def ours(target: str, control: str, records: Path) -> None:
        config = config_for(records, target, control=control, requests=REQUESTS, keep_alive=keep_alive)
        _launch(dataclasses.replace(config, workload=ClosedLoad(10, 0.2, None, stagger=0.0)))

    _compare(tmp_path, capsys, bare, ours)


@pytest.mark.parametrize("user", ["Requests", "Fast"])
def test_their_locustfile_with_and_without_our_records(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], user: str
) -> None:
    def arguments(target: str) -> list[str]:
        return [user, "--total", str(REQUESTS), "--targets", target, "--patience", "5"]

    def alone(target: str, _control: str, _records: Path) -> None:
        _locust(THEIRS, arguments(target))

    def observed(target: str, control: str, records: Path) -> None:
        settings = LoadSettings(locustfile=THEIRS, options=arguments(target))
        workload = user_workload(settings, str(THEIRS), target)
        _launch(build_config(settings, workload, "run", control, str(records), str(records)))

    _compare(tmp_path, capsys, alone, observed)


def _compare(directory: Path, capsys: pytest.CaptureFixture[str], bare: Sender, ours: Sender) -> None:
    """Run both in turn and compare the best rate of each, the one that the rest of the machine disturbed least."""
    rows = []
    for repeat in range(1, REPEATS + 1):
        records = directory / f"run{repeat}"
        records.mkdir()
        # The first of two may find a machine that still cools down from the last pair: they take turns at it.
        senders = (bare, ours) if repeat % 2 else (ours, bare)
        rates = {sender: _rate(sender, records) for sender in senders}
        seconds = _seconds_to_balance(records)
        rows.append((repeat, rates[bare], rates[ours], rates[ours] / rates[bare], seconds))

    _, bare_rates, our_rates, ratios, _ = zip(*rows, strict=True)
    best = max(our_rates) / max(bare_rates)
    headers = ["repeat", "bare /s", "with records /s", "ratio", "ledger s"]
    with capsys.disabled():
        print(f"\n{REQUESTS} requests\n{tabulate(rows, headers, floatfmt=('', '.0f', '.0f', '.3f', '.2f'))}")  # noqa: T201
        print(f"of the best rates {best:.3f}, median ratio {statistics.median(ratios):.3f}")  # noqa: T201
    assert best >= LEAST_RATIO


def _rate(sender: Sender, records: Path) -> float:
    with fast_server() as server, fast_server() as control:
        sender(_address(server), _address(control), records)
        assert len(server.arrivals) == REQUESTS
        return server.rate


def _address(server: FastServer) -> str:
    return f"127.0.0.1:{server.port}"


def _seconds_to_balance(directory: Path) -> float:
    """How long it takes to read the records and balance the books; nothing may be missing from them."""
    began = time.monotonic()
    ledger = balance(records_in(directory / "requests.jsonl"), [], split_into_phases(0, 1, []), REQUESTS)
    seconds = time.monotonic() - began
    assert ledger.counts["answered"] == REQUESTS
    return seconds


def _locust(file: Path, arguments: Sequence[str]) -> None:
    options = ["--headless", "--only-summary", "--exit-code-on-error", "0", "-u", "10", "-r", "10"]
    _python(["-m", "locust", *options, "-f", str(file), *arguments])


def _launch(config: Config) -> None:
    file = Path(config.results, "config.json")
    file.write_text(config.to_json())
    _python(["-m", "swarm_loadgen.launch", str(file)])


def _python(arguments: Sequence[str]) -> None:
    result = subprocess.run(
        [sys.executable, *arguments],
        capture_output=True,
        text=True,
        timeout=RUN_SECONDS_MAX,
        check=False,
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
    )
    assert result.returncode == 0, result.stdout + result.stderr

"""The plugin's overhead: its request rate compared with that of bare Locust with the same client.

Both send as fast as they can to a fast loopback server. They alternate, so that temporary load on the machine slows
both. The server measures the rate, from the first arrival to the last. The ledger is computed after a load ends, so it
slows no request; its duration is reported beside the rates.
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
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.load.generator_config import build_config, user_workload
from swarm_loadgen.config import ClosedLoad, Config
from tests.benchmarks.fast_server import FastServer, fast_server
from tests.unit.pytest_swarm.locust_runs import ROOT, config_for, records_in

pytestmark = pytest.mark.benchmark

REQUESTS = 5_000
REPEATS = 9
MIN_RATIO = 0.8
RUN_SECONDS_MAX = 120.0
BARE = Path(__file__).with_name("bare_locust.py")
THEIRS = Path(__file__).with_name("other_clients.py")

Sender = Callable[[str, str, Path], None]
"""Sends all requests, given the target's address, the control target's address and a folder for the records."""


@pytest.mark.parametrize("keep_alive", [False, True], ids=["fresh", "keep-alive"])
def test_request_rate_compared_with_bare_locust(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], keep_alive: bool
) -> None:
    extra = ["--requests", str(REQUESTS), *(["--keep-alive"] if keep_alive else [])]

    def bare(target: str, _control: str, _records: Path) -> None:
        _locust(BARE, ["--target", target, *extra])

    def ours(target: str, control: str, records: Path) -> None:
        config = config_for(records, target, control=control, requests=REQUESTS, keep_alive=keep_alive)
        _launch(dataclasses.replace(config, workload=ClosedLoad(10, 0.2, None, stagger=0.0)))

    _compare(tmp_path, capsys, bare, ours)


@pytest.mark.parametrize("user", ["Requests", "Fast"])
def test_custom_locustfile_with_and_without_records(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], user: str
) -> None:
    def arguments(target: str) -> list[str]:
        return [user, "--total", str(REQUESTS), "--targets", target, "--request-timeout", "5"]

    def alone(target: str, _control: str, _records: Path) -> None:
        _locust(THEIRS, arguments(target))

    def observed(target: str, control: str, records: Path) -> None:
        settings = LoadSettings(locustfile=THEIRS, options=arguments(target))
        (records / "targets").write_text(target)
        workload = user_workload(settings, str(THEIRS), target)
        _launch(build_config(settings, workload, "run", control, str(records), str(records)))

    _compare(tmp_path, capsys, alone, observed)


def _compare(directory: Path, capsys: pytest.CaptureFixture[str], bare: Sender, ours: Sender) -> None:
    """Run both alternately and compare the best rate of each, which other load disturbed least."""
    rows = []
    for repeat in range(1, REPEATS + 1):
        records = directory / f"run{repeat}"
        records.mkdir()
        # The first of a pair may be slowed by the aftermath of the previous pair, so the order alternates.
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
    assert best >= MIN_RATIO


def _rate(sender: Sender, records: Path) -> float:
    with fast_server() as server, fast_server() as control:
        sender(_address(server), _address(control), records)
        assert len(server.arrivals) == REQUESTS
        return server.rate


def _address(server: FastServer) -> str:
    return f"127.0.0.1:{server.port}"


def _seconds_to_balance(directory: Path) -> float:
    """The time to read the records and compute the ledger, which must be complete."""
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

"""Takes a synthetic long run from its records to its report, as `watch` does, and prints the cost as JSON.

    python -m tests.benchmarks.long_run VARIANT REQUESTS FOLDER

Only the load generator is replaced. Times are seconds of CPU.
"""

from __future__ import annotations

import json
import random
import resource
import statistics
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.cli.reporting import Reporter
from pytest_swarm.load.generator import LoadGenerator
from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.observers.server_log import parse_line
from pytest_swarm.measure.result import ChangeOutcome
from pytest_swarm.options import Options
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.watch import url_target
from pytest_swarm.watch.url_workload import WatchOptions, url_workload
from swarm_loadgen.config import CONTROL_FILE, REQUESTS_FILE, SUMMARY_FILE

VARIANTS = ("clean", "losses", "log")
"""`losses` refuses a tenth of the requests and returns an error for a tenth; `log` adds the log of the service."""
RATE = 250
ORIGIN = 1_800_000_000.0
_BEFORE_SECONDS, _AFTER_SECONDS = 4, 5
_PER_CHECK = 63  # the records of a quarter of a second
_BUDGET = "lost=100000000,longest_gap=10h,seconds_with_loss=100000"
_KEYS = ["count", "items", "items[].id", "items[].name", "owner", "owner.admin", "owner.name", "status", "time"]
_GOOD = {"media_type": "application/json", "keys": _KEYS, "types": "nlnso-ssn"}
_BAD = {"media_type": "application/json", "keys": ["success"], "types": "-", "failure": '"success": false'}
_TASKS = {version: [f"web.{slot}.task{version}{slot}" for slot in (1, 2, 3)] for version in "12"}


def synthetic_lines(requests: int, *, has_losses: bool) -> Iterator[dict[str, Any]]:
    """Yield the lines of `requests.jsonl` for a JSON API whose version changes halfway, slightly out of order."""
    chance = random.Random(1)
    for index in range(requests):
        number = index ^ 1 if index % 50 < 2 and index ^ 1 < requests else index
        due, late, seconds = number / RATE, chance.uniform(0, 0.002), 0.002 + chance.expovariate(300)
        share, keeps = number / requests, number % 4 == 0
        line = {
            "request_id": f"watch-e3e754c338c5-{number + 1:06d}",
            "target": "127.0.0.1:8080",
            "scheduled": ORIGIN + due,
            "started_monotonic": 600 + due,
            "lateness": late,
            "method": "GET",
            "path": "/api",
            "request_class": "answered",
            "stage": "done",
            "connected": None if keeps else ORIGIN + due + late,
            "sent": ORIGIN + due + late + 0.0002,
            "finished": ORIGIN + due + seconds,
            "finished_monotonic": 600 + due + seconds,
            "status": 200,
            "body_bytes": chance.randrange(1300, 1400),
            "reused": keeps,
            "connection": f"u{number // 4 % 4}-{1 + number // 1600}" if keeps else f"u{4 + number % 7}-{number}",
            "nth_on_connection": 1 + number // 16 % 100 if keeps else 1,
            "connection_age": chance.random() * (6 if keeps else 1e-5),
            "local_port": 32768 + number % 28000,
            "version": "1" if share < 0.5 else "2",
            "task": None,
            "error": None,
            "detail": None,
            "timed": True,
            "server": "nginx",
            "shape": _GOOD,
            "values": f',,2f0a,{chance.randrange(999):04x},,=true,9754,="ok",',
            **({"keeps": True} if keeps else {}),
            **({"imprint": "df5caf42.cf137f3c.2ea52b37.2ea52b37"} if chance.random() < 0.1 else {}),
        }
        if has_losses and 0.4 <= share < 0.5:
            line |= {"request_class": "refused", "stage": "connect", "error": "ECONNREFUSED", "body_bytes": 0}
            line |= dict.fromkeys(("connected", "sent", "status", "connection", "version", "server", "shape", "values"))
            line |= {"detail": "Connection refused", "reused": False, "imprint": None}
        elif has_losses and 0.5 <= share < 0.6:
            line |= {"shape": _BAD, "values": "=false", "body_bytes": 18}
        yield line


class ReplayedTarget(url_target.UrlTarget):
    """Reads the records that this module writes, without a load generator, and optionally has a service log."""

    def __init__(self, console: Console) -> None:
        super().__init__(WatchOptions(rate=RATE), console)
        self.events: list[Any] = []

    def _start_at_final_path(self, workload: Any) -> None:
        with mock.patch.object(LoadGenerator, "start"):
            self._launch(workload)

    def _measure_baseline(self) -> None:
        pass

    def _observe(self, output: Any, *others: Any, **named: Any) -> Any:
        def with_log(records: Any, _: Any, *others: Any, **named: Any) -> Any:
            return balance(records, self.events, *others, **named)

        with mock.patch.object(url_target, "balance", with_log):
            return super()._observe(output, *others, **named)


def _log_events(line: dict[str, Any]) -> Iterator[Any]:
    for event, moment in (("received", line["sent"]), ("finished", line["finished"])):
        text = json.dumps({"event": event, "id": line["request_id"], "time": moment, "version": line["version"]})
        yield parse_line(text, _TASKS[line["version"]][line["local_port"] % 3], "n1")


def measure(variant: str, requests: int, folder: Path, *, has_undo: bool = True) -> dict[str, float]:
    console = Console(Progress(None), is_quiet=True)
    reporter = Reporter("watch", Options(report_dir=folder, loss_budget=Budget.parse(_BUDGET)), console)
    target, config = ReplayedTarget(console), reporter.configure("watch::long")
    measurement = Measurement(target, url_workload({"url": "http://127.0.0.1:8080/api"}, target.options), config)
    # The records are read below, where that is timed.
    with mock.patch("time.time", return_value=ORIGIN + _BEFORE_SECONDS), mock.patch("threading.Thread"):
        measurement.start()
    checks, reading = [], 0.0
    with (config.results / REQUESTS_FILE).open("w") as file:
        for count, line in enumerate(synthetic_lines(requests, has_losses=variant == "losses"), 1):
            file.write(json.dumps(line, separators=(",", ":")) + "\n")
            target.events += _log_events(line) if variant == "log" else ()
            if count == 1:
                (config.results / CONTROL_FILE).write_text(json.dumps(line) + "\n")
            if count % _PER_CHECK == 0 or count == requests:
                file.flush()
                began = time.process_time()
                target.generator.measured_until()
                reading += time.process_time() - began
                if has_undo and count > 2 * RATE * _BEFORE_SECONDS:
                    began = time.process_time()
                    assert not target.broken_now()
                    checks.append(time.process_time() - began)
    (config.results / SUMMARY_FILE).write_text(json.dumps({"requested": requests, "in_flight": 0}))
    with mock.patch("time.time", return_value=ORIGIN + requests / RATE - _AFTER_SECONDS):
        target.end_deploy()

    began = time.process_time()
    target._is_stopping = True
    result = measurement.finish(ChangeOutcome(command="deploy"))
    reporter.write(reporter.record(result, 0))
    reporting = time.process_time() - began
    target.close()
    (folder / "verdict.txt").write_text("\n".join(reporter.console.results))
    return {
        "megabytes": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024 / 1e6,
        "reading": reading,
        "reporting": reporting,
        "first_checks": statistics.median(checks[:50] or [0]),
        "last_checks": statistics.median(checks[-50:] or [0]),
        "slowest_check": max(checks, default=0),
        "lost": result.ledger.lost,
        "sent": result.ledger.sent,
    }


if __name__ == "__main__":
    print(json.dumps(measure(sys.argv[1], int(sys.argv[2]), Path(sys.argv[3]))))  # noqa: T201

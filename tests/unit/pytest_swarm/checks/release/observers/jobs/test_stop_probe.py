"""The stop of real processes. The database and its suspended query are fakes."""

import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

import pytest

from pytest_swarm.checks.release.observers.jobs import stop_probe
from pytest_swarm.checks.shutdown.probe.processes import opened_process

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("handler", "suspension", "grace", "seen"),
    [
        ("lambda *_: sys.stdin.read() or sys.exit()", 0.05, 30, {"handles_signal"}),
        ("lambda *_: sys.exit()", 20, 30, {"handles_signal", "has_cut_hold"}),
        ("lambda *_: None", 0.05, 0.1, {"handles_signal", "was_killed"}),
        ("signal.SIG_IGN", 0.05, 30, {"was_killed", "has_cut_hold"}),
        ("lambda *_: None", None, 30, {"handles_signal", "was_killed", "has_cut_hold"}),
    ],
    ids=["waits", "exits at once", "outlasts its grace period", "never gets the signal", "is known to ignore it"],
)
def test_what_a_stop_shows(monkeypatch, handler, suspension, grace, seen):
    monkeypatch.setattr(stop_probe, "_GATHER_SECONDS", 0)
    program = f"import signal, sys, time; signal.signal(15, {handler}); print(flush=True)"
    command = [sys.executable, "-ISc", f"{program}; [time.sleep(0.01) for _ in range(6000)]"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
        worker.stdout.readline()
        databases = mock.Mock(waiting=lambda: {1: 40000}, release=worker.stdin.close)
        plan = {
            "pid": worker.pid,
            "signal": "TERM",
            "grace": grace,
            "suspension_seconds": suspension,
            "query_seconds": 0,
            "is_ignored": suspension is None,
        }
        with opened_process(worker.pid) as process:
            result = stop_probe._stop(plan | {"inits": []}, process, databases)

    assert {name for name, value in result.items() if value is True} == seen
    assert result["exit_seconds"] < 20


def test_a_slowed_worker_is_halted_while_its_queries_are_suspended():
    def state():
        time.sleep(0.05)  # signals are delivered asynchronously
        return Path(f"/proc/{worker.pid}/stat").read_text().rpartition(") ")[2][0]

    states = []
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as worker:
        stop_probe._slow_down(worker.pid, mock.Mock(side_effect=[False, True]), lambda: states.append(state()))
        states.append(state())

    assert states[0] == "T" != states[1]


@pytest.mark.parametrize(("work", "is_slowed"), [("time.sleep(60)", False), ("sum(range(10**8))", True)])
def test_only_a_worker_that_uses_the_cpu_is_slowed(work, is_slowed):
    command = [sys.executable, "-ISc", f"import time; print(flush=True); {work}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as worker:
        worker.stdout.readline()
        waits = []

        def is_done(seconds):
            time.sleep(seconds)
            waits.append(seconds)
            return sum(waits) > 0.25

        stop_probe._slow_down(worker.pid, is_done, lambda: None)
        worker.kill()

    assert (stop_probe._HALT_SECONDS in waits) == is_slowed

"""Stops a worker while it has a job. Runs with the node's Python, in the task's network namespace.

The first line of the input is the plan, after which the task's queries to its databases are suspended. The second says
that the task has taken a job. The probe prints one line for each.

A worker that takes its jobs from a database has to query it first. So it runs slowly between the two lines, and its
queries are suspended only afterwards.
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import select
import signal
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from pytest_swarm.checks.shutdown.probe.dependencies import Dependencies, Destinations, has_own_network
from pytest_swarm.checks.shutdown.probe.processes import opened_process, processes_of, signal_name, signal_number

_POLL_SECONDS = 0.02
_GATHER_SECONDS = 0.3
"""How long to wait for the sweep's other jobs after the first query is suspended."""
_UNHANDLED_SECONDS = 0.2
_EXIT_SECONDS = 5.0
_SLICE_SECONDS = 0.001
_HALT_SECONDS = 0.1
_SCHEDULER_CLOCK = 2


def _suspended_queries(databases: Dependencies, seconds: float) -> int:
    """Wait for a suspended query, and return the number of connections that have one."""
    deadline = time.monotonic() + seconds
    while not databases.waiting():
        if time.monotonic() > deadline:
            return 0
        time.sleep(_POLL_SECONDS)
    time.sleep(_GATHER_SECONDS)
    if waiting := databases.waiting():
        databases.suspend_only(waiting)
    return len(waiting)


def _suspend(pid: int, databases: Dependencies) -> None:
    if has_own_network(pid):
        with contextlib.suppress(OSError):  # without nftables, only a long job is caught
            databases.suspend_all()


def _signal_all(pids: Sequence[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _cpu_seconds(pids: Sequence[int]) -> float:
    """Read the clocks of clock_getcpuclockid(3). The ticks in /proc are too coarse."""
    seconds = 0.0
    for pid in pids:
        with contextlib.suppress(OSError):  # it has exited
            seconds += time.clock_gettime(~pid << 3 | _SCHEDULER_CLOCK)
    return seconds


def _slow_down(pid: int, is_done: Callable[[float], bool], suspend: Callable[[], None]) -> None:
    """Halt the task after each slice of CPU time, until `is_done`, which waits for some seconds. Then call `suspend`.

    A sleeping task is left alone, because a halt would lengthen its sleep.
    """
    pids = [process.node_pid for process in processes_of(pid)]
    used = _cpu_seconds(pids)
    try:
        while not is_done(_SLICE_SECONDS):
            if abs(_cpu_seconds(pids) - used) > _SLICE_SECONDS:
                _signal_all(pids, signal.SIGSTOP)
                if is_done(_HALT_SECONDS):
                    break
                used = _cpu_seconds(pids)
                _signal_all(pids, signal.SIGCONT)
        _signal_all(pids, signal.SIGSTOP)
        suspend()
    finally:
        _signal_all(pids, signal.SIGCONT)


def _has_input(seconds: float) -> bool:
    return bool(select.select([sys.stdin], [], [], seconds)[0])


def _waits_for_signals(pid: int) -> bool:
    """Return whether a process is in sigwait(3), as most inits are. It then shows no handler or blocked signal."""
    return any("sigtimedwait" in path.read_text("ascii") for path in Path(f"/proc/{pid}/task").glob("*/wchan"))


def _has_exited(process: int, deadline: float) -> bool:
    return bool(select.select([process], [], [], max(deadline - time.time(), 0.0))[0])


def _stop(plan: Mapping[str, Any], process: int, databases: Dependencies) -> dict[str, Any]:
    held = _suspended_queries(databases, plan["query_seconds"]) if databases.is_suspending else 0
    number = signal_number(plan["signal"])
    if not (processes := processes_of(plan["pid"], number)):
        raise ProcessLookupError("the task exited before it was stopped")
    program = os.path.basename(processes[0].argv[0].partition(" ")[0])
    is_handled = processes[0].handles_signal or program in plan["inits"] or _waits_for_signals(plan["pid"])
    # A task that goes on after its signal is as likely to have a job now as at the end of its grace period.
    may_stop = is_handled and not plan["is_ignored"]
    grace, suspension = (plan["grace"], plan["suspension_seconds"]) if may_stop else (_UNHANDLED_SECONDS, math.inf)
    signalled = time.time()
    signal.pidfd_send_signal(process, number)
    has_cut_hold = held > 0 and (suspension > grace or _has_exited(process, signalled + suspension))
    if not has_cut_hold:
        databases.release()
    was_killed = not _has_exited(process, signalled + grace)
    seconds = time.time() - signalled
    if was_killed:
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(process, signal.SIGKILL)
        _has_exited(process, time.time() + _EXIT_SECONDS)
    return {
        "signalled": signalled,
        "signal": signal_name(number),
        "exit_seconds": round(seconds, 3),
        "program": program,
        "handles_signal": is_handled or not was_killed,
        "was_killed": was_killed,
        "held": held,
        "held_seconds": round(min(suspension, seconds), 3) if held else 0.0,
        "has_cut_hold": has_cut_hold,
    }


def _print(result: Mapping[str, Any]) -> None:
    sys.stdout.write(json.dumps(result) + "\n")
    sys.stdout.flush()


def main() -> None:
    plan = json.loads(sys.stdin.readline())
    signal.alarm(math.ceil(plan["deadline"]))
    try:
        with opened_process(plan["pid"]) as process:
            databases = Dependencies(plan["pid"], plan["deadline"], Destinations(plan["ports"], plan["brokers"]))
            if plan["queries_its_queue"]:
                _print({})
                _slow_down(plan["pid"], _has_input, lambda: _suspend(plan["pid"], databases))
            else:
                _suspend(plan["pid"], databases)
                _print({})
            if sys.stdin.readline():
                _print(_stop(plan, process, databases))
    except OSError as error:
        _print({"problem": str(error)})

"""Reduces an observed stop to what the reports show. Pure."""

from __future__ import annotations

import textwrap
from collections.abc import Callable, Iterator

from pytest_swarm.analysis.audits.shutdown import SUSPENDED_CLIENTS, StopOutcome, StopRequest, TaskProcess, TaskStop
from pytest_swarm.checks.shutdown.observation import ObservedStop

_COMMAND_WIDTH = 70
_MAX_FAILURES_SHOWN = 48
_DIGITS = 4
_OWN_TIMEOUT = "the application does not wait that long for it, even without a signal"


def summarize(stop: ObservedStop) -> TaskStop:
    return TaskStop(
        signal=stop.signal,
        exit_seconds=stop.exit_seconds,
        exit_code=stop.exit_code,
        was_killed=stop.was_killed,
        abandoned=stop.abandoned,
        completed=stop.completed + len(stop.finished_suspensions),
        rejected=stop.rejected,
        accepting_seconds=stop.accepting_seconds,
        waited_seconds=stop.waited_seconds,
        listening_seconds=stop.last_listening,
        cut_after_pause=len(stop.cut_after_pause),
        lost_by_keep_alive=stop.lost_by_keep_alive,
        hidden_cut_seconds=stop.hidden_cut_seconds,
        is_hidden_cut_certain=stop.hidden_cut_seconds > 0 and stop.is_hidden_cut_certain,
        dependency_obstacle=_OWN_TIMEOUT if stop.has_failed_control else stop.dependency_obstacle or "",
        requests=(*_suspensions(stop), *_runs(stop), *_failures(stop)),
    )


def processes_shown(stop: ObservedStop, redact: Callable[[str], str]) -> Iterator[TaskProcess]:
    for process in stop.processes:
        command = redact(" ".join(process.argv))
        shortened = textwrap.shorten(command, _COMMAND_WIDTH, placeholder=" ...") or process.program
        yield TaskProcess(pid=process.pid, parent=process.parent, command=shortened, listens=process.listens)


def _suspensions(stop: ObservedStop) -> Iterator[StopRequest]:
    for suspension in (*stop.suspensions, *stop.suspensions_past_pause):
        outcome: StopOutcome = "rejected" if suspension.status >= 500 else "finished"
        if suspension in stop.lost_suspensions:
            outcome = "abandoned"
        elif not suspension.status:
            outcome = "allowed"
        yield _request(SUSPENDED_CLIENTS[suspension.kind], suspension.sent, suspension.ended, outcome)


def _runs(stop: ObservedStop) -> Iterator[StopRequest]:
    for run in stop.runs:
        outcome: StopOutcome = "finished"
        if run.is_rejected:
            outcome = "abandoned" if run.client in stop.trapped_clients else "rejected"
        yield _request(run.client, run.sent, run.ended, outcome, run.count)


def _failures(stop: ObservedStop) -> Iterator[StopRequest]:
    counted = {*stop.dropped, *stop.errors}
    for failure in sorted(stop.failures, key=lambda failure: failure not in counted)[:_MAX_FAILURES_SHOWN]:
        outcome: StopOutcome = "rejected" if failure.is_complete else "allowed"
        yield _request(failure.client, failure.sent, failure.ended, "abandoned" if failure in counted else outcome)


def _request(client: str, sent: float, ended: float, outcome: StopOutcome, count: int = 1) -> StopRequest:
    return StopRequest(
        client=client, sent=round(sent, _DIGITS), ended=round(ended, _DIGITS), outcome=outcome, count=count
    )

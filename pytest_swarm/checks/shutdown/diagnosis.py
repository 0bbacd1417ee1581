"""Identifies why a stop abandoned requests, from what the probe observed. Pure."""

from __future__ import annotations

import dataclasses
import enum
import re
from collections.abc import Callable

from pytest_swarm.analysis.stop_log import CLOSED_POOL, SHUTDOWN_TIMEOUT, SLOW_EXIT_SECONDS, TIMEOUT_OPTION
from pytest_swarm.checks.shutdown.observation import (
    INSTANT_SECONDS,
    SLOW_SECONDS,
    SUSPENSION_SECONDS,
    WAITED_SECONDS,
    ObservedStop,
)
from pytest_swarm.checks.shutdown.server_settings import setting_of


class ShutdownCause(enum.Enum):
    """Why a stop abandons requests. Each value is a title, and programs match on the names."""

    SIGNAL_NOT_RECEIVED = "the signal never reaches the server"
    SIGNAL_IGNORED = "the server keeps running after the signal"
    PARENT_EXITS_FIRST = "PID 1 exits before the server has finished"
    EXITS_AT_ONCE = "the server exits without finishing its requests"
    KEEP_ALIVE = "the server goes on serving keep-alive clients, and then cuts them"
    ERRORS = "the server returns errors while it stops"
    HANGS = "the server leaves requests hanging while it stops"
    OWN_TIMEOUT = "the server's own shutdown timeout is shorter than a request"
    PAUSE_TOO_SHORT = "the pause before the exit is shorter than a request"
    GRACE_TOO_SHORT = "the grace period ends before the shutdown does"
    UNEXPLAINED = "the server ends requests without finishing them"

    @property
    def code(self) -> str:
        return self.name.lower().replace("_", "-")


_WRONG_SIGNAL_EXPLAINS = (ShutdownCause.EXITS_AT_ONCE, ShutdownCause.SIGNAL_IGNORED, ShutdownCause.SIGNAL_NOT_RECEIVED)


@dataclasses.dataclass(frozen=True)
class Diagnosis:
    cause: ShutdownCause
    blames_launcher: bool = False
    """Whether the fix lies in the processes above the server."""
    remaining: ShutdownCause | None = None
    """The server's own fault, which would remain after that fix."""


def signal_to_try(stop: ObservedStop, grace: float, old_signal: str) -> str:
    """Return the signal to send straight to the server, to find the faulty process; "" if that shows nothing.

    `old_signal` is the one on which the old version shuts down correctly, if it does.
    """
    known = stop.server.known_server
    if has_deliberate_pause(stop):
        return ""
    if stop.launcher is not None:
        return known.signal if known else stop.signal
    if _cause_in_server(stop, grace) not in _WRONG_SIGNAL_EXPLAINS:
        return ""
    usual = ["SIGTERM", "SIGINT"] if stop.server.handles_sigint else ["SIGTERM"]
    candidates = [old_signal, *([known.signal] if known else usual)]
    return next((signal for signal in candidates if signal and signal != stop.signal), "")


def has_deliberate_pause(stop: ObservedStop) -> bool:
    """Whether the task reacted to its signal by continuing to serve for a while."""
    has_served_during_sleep = stop.sleep_seconds > 0 and stop.last_listening >= WAITED_SECONDS
    # Without a `sleep`, a shorter delay may be only a slow launcher, such as npm.
    return has_served_during_sleep or (stop.has_paused and stop.accepting_seconds >= SUSPENSION_SECONDS)


def timeout_option(stop: ObservedStop) -> re.Match[str] | None:
    """Return the option in the server's command whose value, group 1, is the time until the first loss."""
    options = TIMEOUT_OPTION.finditer(" ".join(stop.server.argv))
    return next((found for found in options if -0.1 <= stop.first_loss - float(found[1]) < WAITED_SECONDS), None)


def may_wait_for_handlers(stop: ObservedStop, cause: ShutdownCause) -> bool:
    """Whether a correct server that waits only for its handlers, and not for slow clients, could have done the same."""
    is_slow_exit = cause is ShutdownCause.UNEXPLAINED and stop.first_loss < SLOW_EXIT_SECONDS
    is_exit = cause is ShutdownCause.EXITS_AT_ONCE or is_slow_exit
    return is_exit and stop.server_has_handler and not _had_handler_in_flight(stop)


def _had_handler_in_flight(stop: ObservedStop) -> bool:
    # A request to an instant route spends most of its time before or after its handler.
    needed = INSTANT_SECONDS if stop.dropped else SLOW_SECONDS
    return stop.dependency_suspension is not None or stop.latency >= needed


def diagnose(stop: ObservedStop, direct: ObservedStop | None, grace: float) -> Diagnosis:
    """Explain a stop that abandoned requests. `direct` is one in which the server itself got the signal.

    What differs between the two stops is the fault of the processes above the server.
    """
    own = _cause_in_server(stop, grace)
    if stop.launcher is None:
        return Diagnosis(own)
    launched = _Launched(
        stop,
        own,
        remaining=_cause_without_launcher(stop, direct, grace),
        launcher_has_handler=stop.launcher.handles_signal,
        needs_other_signal=direct is not None and direct.signal != stop.signal,
        was_bypassed=direct is not None,
    )
    found = (rule(launched) for rule in _LAUNCHER_RULES)
    return next(filter(None, found), Diagnosis(ShutdownCause.UNEXPLAINED))


def _cause_without_launcher(stop: ObservedStop, direct: ObservedStop | None, grace: float) -> ShutdownCause | None:
    if direct is not None and direct.abandoned:
        return _cause_in_server(direct, grace)
    return None if stop.server.handles_signal else ShutdownCause.EXITS_AT_ONCE


@dataclasses.dataclass(frozen=True)
class _Launched:
    """A stop of a server below a launcher."""

    stop: ObservedStop
    own: ShutdownCause
    """The cause if the server had no launcher."""
    remaining: ShutdownCause | None
    launcher_has_handler: bool
    needs_other_signal: bool
    was_bypassed: bool
    """Whether the server itself got the signal in another stop."""

    def blamed_for(self, cause: ShutdownCause) -> Diagnosis:
        return Diagnosis(cause, blames_launcher=True, remaining=self.remaining)


def _launcher_pauses(task: _Launched) -> Diagnosis | None:
    if not has_deliberate_pause(task.stop):
        return None
    # A pause is a remedy, unless no signal follows it.
    if task.own is ShutdownCause.SIGNAL_IGNORED:
        return Diagnosis(ShutdownCause.SIGNAL_NOT_RECEIVED, blames_launcher=True)
    return Diagnosis(task.own)


def _launcher_keeps_signal(task: _Launched) -> Diagnosis | None:
    if not task.launcher_has_handler and task.stop.was_killed:
        return task.blamed_for(ShutdownCause.SIGNAL_NOT_RECEIVED)
    return None


def _same_without_launcher(task: _Launched) -> Diagnosis | None:
    if task.remaining is not task.own:
        return None
    # An immediate exit looks the same whether the server or its launcher begins it.
    if task.own is ShutdownCause.EXITS_AT_ONCE or not task.launcher_has_handler:
        return task.blamed_for(task.own)
    return Diagnosis(task.own)


def _launcher_does_not_forward(task: _Launched) -> Diagnosis | None:
    return task.blamed_for(ShutdownCause.SIGNAL_NOT_RECEIVED) if task.own is ShutdownCause.SIGNAL_IGNORED else None


def _launcher_stops_server_wrongly(task: _Launched) -> Diagnosis | None:
    if task.launcher_has_handler and not task.was_bypassed:
        return None
    # An early exit of PID 1 explains neither SIGKILL nor an error response.
    if task.stop.was_killed or task.own is ShutdownCause.ERRORS or task.needs_other_signal:
        return task.blamed_for(task.own)
    return task.blamed_for(ShutdownCause.PARENT_EXITS_FIRST)


_LAUNCHER_RULES = (
    _launcher_pauses,
    _launcher_keeps_signal,
    _same_without_launcher,
    _launcher_does_not_forward,
    _launcher_stops_server_wrongly,
)
"""The rules for a server below a launcher. The first match wins."""


def _cause_in_server(stop: ObservedStop, grace: float) -> ShutdownCause:
    rules = (*_ERROR_RULES, *(_KILL_RULES if stop.was_killed else ()), *_CUT_RULES)
    return next((cause for matches, cause in rules if matches(stop, grace)), ShutdownCause.UNEXPLAINED)


def _states_its_timeout(stop: ObservedStop, grace: float) -> bool:
    is_stated = timeout_option(stop) or SHUTDOWN_TIMEOUT.search(stop.logged)
    return bool(is_stated) and _may_be_timeout(stop, WAITED_SECONDS)


def _logs_closed_pool(stop: ObservedStop, grace: float) -> bool:
    return CLOSED_POOL.search(stop.logged) is not None


def _gives_up_waiting(stop: ObservedStop, grace: float) -> bool:
    """Whether it ended a request that was still busy, too late for a slow exit, and logged no other reason."""
    is_slow = stop.latency >= SLOW_SECONDS and any(failure.sent <= 0 for failure in stop.dropped)
    was_busy = is_slow or any(not each.was_released for each in stop.lost_suspensions)
    known = setting_of(stop.server.argv)
    has_timeout = known is not None and known.is_timeout
    return was_busy and _may_be_timeout(stop, SLOW_EXIT_SECONDS) and (has_timeout or not stop.logged)


def _may_be_timeout(stop: ObservedStop, seconds: float) -> bool:
    """Whether the first loss came after this time, and neither with SIGKILL nor at the end of a pause."""
    is_by_kill = stop.was_killed and stop.is_near_exit(stop.first_loss)
    return stop.first_loss >= seconds and not (is_by_kill or _cuts_as_pause_ends(stop, 0.0))


def _returns_errors(stop: ObservedStop, grace: float) -> bool:
    errors = len(stop.errors) + len(stop.trapped_clients) + len(stop.failed_suspensions)
    # SIGKILL cuts every busy client, so those requests do not outweigh an error.
    return errors > 0 and (stop.was_killed or 2 * errors >= stop.abandoned)


def _accepts_until_killed(stop: ObservedStop, grace: float) -> bool:
    return not stop.has_stopped_listening and stop.is_near_exit(stop.last_new)


def _sleeps_until_killed(stop: ObservedStop, grace: float) -> bool:
    return _accepts_until_killed(stop, grace) and stop.sleep_seconds > grace - WAITED_SECONDS


def _listens_without_handler(stop: ObservedStop, grace: float) -> bool:
    return not stop.server_has_handler and not stop.has_stopped_listening


def _is_pid_1_without_handler(stop: ObservedStop, grace: float) -> bool:
    # The kernel discards a signal for which PID 1 has no handler.
    return _listens_without_handler(stop, grace) and stop.server is stop.processes[0]


def _waits_for_suspension_until_killed(stop: ObservedStop, grace: float) -> bool:
    # A server may accept connections while it waits, so only a longer grace period can show other faults.
    return any(not each.was_released and stop.is_near_exit(each.ended) for each in stop.lost_suspensions)


def _serves_connections_until_killed(stop: ObservedStop, grace: float) -> bool:
    return stop.is_near_exit(stop.last_reused) and stop.last_reused > stop.accepting_seconds


def _keeps_requests_until_killed(stop: ObservedStop, grace: float) -> bool:
    return stop.is_near_exit(stop.first_loss)


def _works_until_killed(stop: ObservedStop, grace: float) -> bool:
    """Whether the requests were still progressing at SIGKILL: they usually take over half the time that was left."""
    return _keeps_requests_until_killed(stop, grace) and stop.latency > (grace - stop.sleep_seconds) / 2


def _cuts_at_once(stop: ObservedStop, grace: float) -> bool:
    return stop.first_loss < WAITED_SECONDS


def _cuts_only_later_requests(stop: ObservedStop, grace: float) -> bool:
    return not stop.lost_suspensions and all(failure.sent > 0 for failure in stop.dropped) and stop.last_reused > 0


def _waits_only_for_query(stop: ObservedStop, grace: float) -> bool:
    # Closing a pool waits for its queries, but not for the rest of their handlers.
    return any(each is stop.dependency_suspension and each.was_released for each in stop.lost_suspensions)


def _cuts_as_pause_ends(stop: ObservedStop, grace: float) -> bool:
    pause = max(stop.accepting_seconds, stop.sleep_seconds if has_deliberate_pause(stop) else 0.0)
    return pause > stop.first_loss - WAITED_SECONDS / 2


_Rules = tuple[tuple[Callable[[ObservedStop, float], bool], ShutdownCause], ...]
_ERROR_RULES: _Rules = (
    (_states_its_timeout, ShutdownCause.OWN_TIMEOUT),
    (_logs_closed_pool, ShutdownCause.ERRORS),
    (_gives_up_waiting, ShutdownCause.OWN_TIMEOUT),
    (_returns_errors, ShutdownCause.ERRORS),
)
_KILL_RULES: _Rules = (
    (_sleeps_until_killed, ShutdownCause.GRACE_TOO_SHORT),
    (_is_pid_1_without_handler, ShutdownCause.SIGNAL_NOT_RECEIVED),
    (_listens_without_handler, ShutdownCause.SIGNAL_IGNORED),
    (_waits_for_suspension_until_killed, ShutdownCause.GRACE_TOO_SHORT),
    (_accepts_until_killed, ShutdownCause.SIGNAL_IGNORED),
    (_serves_connections_until_killed, ShutdownCause.KEEP_ALIVE),
    (_works_until_killed, ShutdownCause.GRACE_TOO_SHORT),
    (_keeps_requests_until_killed, ShutdownCause.HANGS),
)
_CUT_RULES: _Rules = (
    (_cuts_at_once, ShutdownCause.EXITS_AT_ONCE),
    (_cuts_only_later_requests, ShutdownCause.KEEP_ALIVE),
    (_waits_only_for_query, ShutdownCause.EXITS_AT_ONCE),
    (_cuts_as_pause_ends, ShutdownCause.PAUSE_TOO_SHORT),
)

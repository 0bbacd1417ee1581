"""Identifies from its observation why a stop abandoned requests. Pure."""

from __future__ import annotations

import dataclasses
import enum
import re

from pytest_swarm.shutdown.observation import HOLD_SECONDS, WAITED_SECONDS, ObservedStop

_TIMEOUT_OPTION = re.compile(r"\S*(?:grace|shutdown|mercy|drain)\S*?[= ](\d+(?:\.\d+)?)s?(?!\S)", re.IGNORECASE)


class ShutdownCause(enum.Enum):
    """Each value is a title. Programs match on the names."""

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
    """Return the signal to send straight to the server, to see who is at fault; empty if that would show nothing.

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
    """Whether the task reacted to its signal by serving on for a while."""
    has_served_during_sleep = stop.sleep_seconds > 0 and stop.last_listening >= WAITED_SECONDS
    # Without a `sleep`, a shorter delay may be only a slow launcher, such as npm.
    return has_served_during_sleep or (stop.has_paused and stop.accepting_seconds >= HOLD_SECONDS)


def timeout_option(stop: ObservedStop) -> re.Match[str] | None:
    """Return the option in the server's command whose value, group 1, is the time until the first loss."""
    options = _TIMEOUT_OPTION.finditer(" ".join(stop.server.argv))
    return next((found for found in options if 0 <= stop.first_loss - float(found[1]) + 0.1 < 1), None)


def diagnose(stop: ObservedStop, direct: ObservedStop | None, grace: float) -> Diagnosis:
    """Explain a stop that abandoned requests. `direct` is one in which the server itself got the signal.

    What differs between the two stops is the fault of the processes above the server.
    """
    own = _cause_in_server(stop, grace)
    if stop.launcher is None:
        return Diagnosis(own)
    if has_deliberate_pause(stop):
        is_unsignalled = own is ShutdownCause.SIGNAL_IGNORED
        return Diagnosis(ShutdownCause.SIGNAL_NOT_RECEIVED, blames_launcher=True) if is_unsignalled else Diagnosis(own)
    remaining = None
    if direct is not None and direct.abandoned:
        remaining = _cause_in_server(direct, grace)
    elif not stop.server.handles_signal:
        remaining = ShutdownCause.EXITS_AT_ONCE
    # An immediate exit looks the same whether the server or its launcher begins it.
    if remaining is own and own is not ShutdownCause.EXITS_AT_ONCE and stop.launcher.handles_signal:
        return Diagnosis(own)
    needs_other_signal = direct is not None and direct.signal != stop.signal
    if own is ShutdownCause.SIGNAL_IGNORED or (not stop.launcher.handles_signal and stop.was_killed):
        cause = ShutdownCause.SIGNAL_NOT_RECEIVED
    elif stop.was_killed or own is ShutdownCause.ERRORS or needs_other_signal or remaining is own:
        cause = own
    else:
        cause = ShutdownCause.PARENT_EXITS_FIRST
    return Diagnosis(cause, blames_launcher=True, remaining=remaining)


def _cause_in_server(stop: ObservedStop, grace: float) -> ShutdownCause:
    if stop.errors and stop.first_loss >= WAITED_SECONDS and timeout_option(stop):
        return ShutdownCause.OWN_TIMEOUT
    errors = len(stop.errors) + len(stop.trapped_clients) + len(stop.failed_holds)
    if errors and (stop.was_killed or 2 * errors >= stop.abandoned):
        return ShutdownCause.ERRORS
    if stop.was_killed:
        return _cause_of_kill(stop, grace)
    return _cause_of_cut(stop)


def _cause_of_cut(stop: ObservedStop) -> ShutdownCause:
    """The server itself has cut the requests."""
    if stop.first_loss < WAITED_SECONDS:
        return ShutdownCause.EXITS_AT_ONCE
    if not (stop.lost_holds or any(failure.sent <= 0 for failure in stop.dropped)):
        return ShutdownCause.KEEP_ALIVE
    pause = max(stop.accepting_seconds, stop.sleep_seconds if has_deliberate_pause(stop) else 0.0)
    return ShutdownCause.PAUSE_TOO_SHORT if pause > stop.first_loss - WAITED_SECONDS / 2 else ShutdownCause.OWN_TIMEOUT


def _cause_of_kill(stop: ObservedStop, grace: float) -> ShutdownCause:
    is_accepting = not stop.has_stopped_listening and stop.is_near_exit(stop.last_new)
    if is_accepting and stop.sleep_seconds > grace - WAITED_SECONDS:
        return ShutdownCause.GRACE_TOO_SHORT
    if not stop.server_has_handler and not stop.has_stopped_listening:
        return ShutdownCause.SIGNAL_NOT_RECEIVED if stop.server is stop.processes[0] else ShutdownCause.SIGNAL_IGNORED
    if any(not hold.was_released and stop.is_near_exit(hold.ended) for hold in stop.lost_holds):
        # A server may accept for as long as it waits, so the rest shows only with a longer grace period.
        return ShutdownCause.GRACE_TOO_SHORT
    if is_accepting:
        return ShutdownCause.SIGNAL_IGNORED
    if stop.is_near_exit(stop.last_reused) and stop.last_reused > stop.accepting_seconds:
        return ShutdownCause.KEEP_ALIVE
    if not stop.is_near_exit(stop.first_loss):
        return _cause_of_cut(stop)
    # Requests that usually take a fraction of the time that was left were not finishing.
    was_finishing = stop.latency > (grace - stop.sleep_seconds) / 2
    return ShutdownCause.GRACE_TOO_SHORT if was_finishing else ShutdownCause.HANGS

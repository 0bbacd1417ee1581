"""Identifies from its observation why a stop abandoned requests. Pure."""

from __future__ import annotations

import dataclasses
import enum

from pytest_swarm.cluster.shutdown.observation import ObservedStop

WAITED_SECONDS = 0.9
"""A server that cuts its requests later than this has waited for them."""


class ShutdownCause(enum.Enum):
    """Each value is a title. Programs match on the names."""

    SIGNAL_NOT_RECEIVED = "the signal never reaches the server"
    SIGNAL_IGNORED = "the server keeps running after the signal"
    PARENT_EXITS_FIRST = "PID 1 exits before the server has finished"
    EXITS_AT_ONCE = "the server exits without finishing its requests"
    KEEP_ALIVE = "the server serves keep-alive clients until it is killed"
    ERRORS = "the server returns errors while it stops"
    OWN_TIMEOUT = "the server's own shutdown timeout is shorter than a request"
    GRACE_TOO_SHORT = "the grace period is shorter than a request"

    @property
    def code(self) -> str:
        return self.name.lower().replace("_", "-")


@dataclasses.dataclass(frozen=True)
class Diagnosis:
    cause: ShutdownCause
    blames_launcher: bool = False
    """Whether the fix lies in the processes above the server."""
    remaining: ShutdownCause | None = None
    """The server's own fault, which would remain after that fix."""


def diagnose(stop: ObservedStop, direct: ObservedStop | None, grace: float) -> Diagnosis:
    """Explain a stop that abandoned requests. `direct` is one in which the server itself got the signal.

    What differs between the two stops is the fault of the processes above the server.
    """
    own = _cause_in_server(stop, grace)
    if stop.launcher is None:
        return Diagnosis(own)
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
    if stop.errors and stop.first_loss >= WAITED_SECONDS and stop.timeout_option:
        return ShutdownCause.OWN_TIMEOUT
    errors = len(stop.errors) + len(stop.trapped)
    if errors and (stop.was_killed or errors >= len(stop.dropped)):
        return ShutdownCause.ERRORS
    was_sent_before = any(failure.sent <= 0 for failure in stop.dropped)
    if stop.was_killed:
        return _cause_of_kill(stop, grace, was_sent_before=was_sent_before)
    if stop.first_loss < WAITED_SECONDS:
        return ShutdownCause.EXITS_AT_ONCE
    if was_sent_before:
        return ShutdownCause.OWN_TIMEOUT
    # It has served for a while, either because its clients kept it busy, or because it only delays its exit.
    return ShutdownCause.KEEP_ALIVE if stop.has_stopped_listening else ShutdownCause.EXITS_AT_ONCE


def _cause_of_kill(stop: ObservedStop, grace: float, *, was_sent_before: bool) -> ShutdownCause:
    if not stop.server.handles_signal:
        return ShutdownCause.SIGNAL_NOT_RECEIVED if stop.server is stop.processes[0] else ShutdownCause.SIGNAL_IGNORED
    if not stop.has_stopped_listening and (stop.launcher is not None or stop.is_near_exit(stop.last_new)):
        return ShutdownCause.SIGNAL_IGNORED
    if not was_sent_before:
        return ShutdownCause.KEEP_ALIVE
    # Requests that usually take a fraction of the grace period were not finishing: they hung.
    return ShutdownCause.GRACE_TOO_SHORT if stop.latency > grace / 2 else ShutdownCause.ERRORS

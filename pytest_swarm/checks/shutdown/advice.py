"""Describes the fault of a shutdown, and gives its fix in the form in which the user defined the service. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

from msgspec import structs

from pytest_swarm.analysis.audits.shutdown import ShutdownFault
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.log_errors import shortened
from pytest_swarm.analysis.stop_log import CLOSED_POOL
from pytest_swarm.checks.shutdown.definition import ServiceDefinition
from pytest_swarm.checks.shutdown.diagnosis import (
    Diagnosis,
    ShutdownCause,
    diagnose,
    has_deliberate_pause,
    may_wait_for_handlers,
)
from pytest_swarm.checks.shutdown.launcher_fixes import fix_launcher
from pytest_swarm.checks.shutdown.observation import SLOW_SECONDS, ObservedStop
from pytest_swarm.checks.shutdown.processes import ObservedProcess
from pytest_swarm.checks.shutdown.server_fixes import Remedy, ServerFixes
from pytest_swarm.checks.shutdown.server_settings import setting_of
from pytest_swarm.runtime.messages import counted

_CUTS_AND_STAYS = "the server cuts its requests at once, and then does not exit"
_NO_HANDLER = "the server ignores the signal, because it is PID 1 and has no handler"
_CLOSES_POOL = "the server closes a pool or a client that its requests still need"
_BOTH_FIT = "either the server exits without finishing its requests, or it waits only for its handlers"
_TEST_A_HANDLER = f"Test the shutdown on a route that uses the database, or takes {SLOW_SECONDS} s."
_OUTLAST_GRACE = (ShutdownCause.GRACE_TOO_SHORT, ShutdownCause.KEEP_ALIVE, ShutdownCause.HANGS)
"""The faults with which a server still waits for a request from before the signal."""
_DOCKER_DELAY = "Docker signals a task 2 s after withdrawing it"


@dataclasses.dataclass(frozen=True)
class FaultEvidence:
    """What the check has learnt about a version that abandons requests."""

    stop: ObservedStop
    definition: ServiceDefinition
    direct: ObservedStop | None = None
    """A stop in which the server itself got a signal."""
    correct_old: ServiceDefinition | None = None
    """The old version, if its shutdown is correct."""

    def masked(self, redact: Callable[[str], str]) -> FaultEvidence:
        return FaultEvidence(
            _masked(self.stop, redact),
            self.definition.masked(redact),
            self.direct and _masked(self.direct, redact),
            self.correct_old and self.correct_old.masked(redact),
        )


def fault_of(evidence: FaultEvidence, redact: Callable[[str], str]) -> ShutdownFault:
    """Explain a stop that abandoned requests."""
    diagnosis = diagnose(evidence.stop, evidence.direct, evidence.definition.grace)
    has_secrets = evidence.masked(redact) != evidence
    evidence = evidence.masked(redact)
    remedy = _remedy(diagnosis, evidence)
    is_certain = _is_certain(diagnosis.cause, evidence)
    settings = remedy.settings
    if has_secrets and "*" in fixes.render(settings):
        settings = [*settings, fixes.Fix(instruction="# * stands for your own value")]
    settings = fixes.for_service(settings, evidence.definition.name, evidence.definition.form)
    cause = diagnosis.cause
    return ShutdownFault(
        code=cause.code,
        title=_title(cause, evidence.stop) if is_certain else _BOTH_FIT,
        seen=_seen(cause, evidence.stop, evidence.direct),
        cost=_cost(cause, evidence.stop, evidence.definition.engine),
        logged=shortened(evidence.stop.logged, redact),
        fix=remedy.text if is_certain else _after_a_test(remedy.text),
        config=fixes.render(settings),
        fixes=settings,
        in_code=remedy.in_code,
        changed=_changed(evidence),
        is_certain=is_certain,
    )


def _after_a_test(repair: str) -> str:
    return f"{_TEST_A_HANDLER} If that fails too: {repair}" if repair else _TEST_A_HANDLER


def _title(cause: ShutdownCause, stop: ObservedStop) -> str:
    if cause is ShutdownCause.ERRORS and CLOSED_POOL.search(stop.logged):
        return _CLOSES_POOL
    if cause is ShutdownCause.SIGNAL_NOT_RECEIVED and stop.launcher is None:
        return _NO_HANDLER
    return _CUTS_AND_STAYS if cause is ShutdownCause.EXITS_AT_ONCE and stop.was_killed else cause.value


def _is_certain(cause: ShutdownCause, evidence: FaultEvidence) -> bool:
    """Whether the fault is certain: a correct server that waits only for its handlers is ruled out.

    It is ruled out if the server waits for slow clients on another signal, or is known to need a setting.
    """
    if not may_wait_for_handlers(evidence.stop, cause):
        return True
    # A script that starts such a server may wait for the handlers itself, so only the command counts here.
    stop = structs.replace(evidence.stop, server_header="")
    return ServerFixes(stop, evidence.direct, evidence.definition).setting(cause) is not None


def _remedy(diagnosis: Diagnosis, evidence: FaultEvidence) -> Remedy:
    stop = evidence.stop
    server = ServerFixes(stop, evidence.direct, evidence.definition)
    if diagnosis.blames_launcher and stop.launcher is not None:
        repair = _with_launcher(stop.launcher, diagnosis.remaining, evidence)
        in_server = diagnosis.remaining
    else:
        repair = server.repair(diagnosis.cause)
        in_server = diagnosis.cause
    if in_server is ShutdownCause.EXITS_AT_ONCE and not repair.settings:
        return server.with_delay(repair.text)
    return repair


def _with_launcher(launcher: ObservedProcess, remaining: ShutdownCause | None, evidence: FaultEvidence) -> Remedy:
    """Return the fix for the launcher, preceded by the fix for any fault that would remain in the server."""
    stop = evidence.stop
    direct = evidence.direct or stop
    is_signal_confirmed = direct.has_evidence or remaining in _OUTLAST_GRACE
    signal = direct.signal if is_signal_confirmed else stop.signal
    text, settings = fix_launcher(launcher, stop, signal, evidence.definition)
    if remaining is None or remaining is ShutdownCause.UNEXPLAINED:
        return Remedy(_risk_of_signal(stop, evidence.direct) + text, settings)
    survives = min(stop.first_loss, evidence.definition.grace)
    server = ServerFixes(direct, None, evidence.definition, survives)
    repair = server.repair(remaining)
    if remaining in _OUTLAST_GRACE:
        settings = [*settings, *repair.settings]
        return Remedy(f"{_sentence(repair.text)} Also: {_sentence(text, ':' if settings else '.')}", settings)
    known = setting_of(stop.server.argv, stop.server_header)
    if known is not None and known.replaces_server:
        return Remedy(f"{repair.text} In a shell's command or a script, start it with `exec`.")
    in_server = _sentence(repair.text)
    if grace := [fix for fix in repair.settings if fix.key == fixes.GRACE_PERIOD]:
        limit = f" ({fixes.STOP_FIRST_LIMIT})" if fixes.exceeds_stop_first_limit(grace) else ""
        in_server += f" That needs a grace period of {fixes.seconds_of(grace[0])} s{limit}."
    if stop.was_killed and not _is_certain(remaining, FaultEvidence(direct, evidence.definition)):
        in_server = f"With the signal, {_BOTH_FIT}. {_after_a_test(in_server)}"
    # There are no lines to paste: on their own, they would let the signal cut requests that survive today.
    return Remedy(f"{in_server} Together with that: {_sentence(text)}")


def _risk_of_signal(stop: ObservedStop, direct: ObservedStop | None) -> str:
    """Return a warning, or "", that delivering the signal may cut requests that now survive until SIGKILL."""
    if not stop.was_killed or (direct is not None and stop.is_repaired_by(direct)) or has_deliberate_pause(stop):
        return ""
    if direct is not None and direct.gave_up_seconds:
        return f"With the signal, some slow clients get only {direct.gave_up_seconds:.0f} s: raise that timeout. "
    return "What the server does with the signal is not confirmed, so test again after this change. "


def _sentence(text: str, end: str = ".") -> str:
    return text.rstrip(":.") + end


def _masked(stop: ObservedStop, redact: Callable[[str], str]) -> ObservedStop:
    processes = [structs.replace(process, argv=tuple(map(redact, process.argv))) for process in stop.processes]
    return structs.replace(stop, processes=tuple(processes))


def _changed(evidence: FaultEvidence) -> str:
    if evidence.correct_old is None:
        return ""
    changes = "; ".join(evidence.definition.changes_since(evidence.correct_old))
    if not changes:
        return "the old version shuts down correctly with the same settings, so the cause is in the image's files"
    return f"the old version shuts down correctly. Apart from its files, the new one changes {changes}"


def _seen(cause: ShutdownCause, stop: ObservedStop, direct: ObservedStop | None) -> str:
    seen = f"{stop.server.title} (PID {stop.server.pid}) {_behaviour(cause, stop)}"
    if direct is None:
        return seen
    outcome = f"abandoned {direct.abandoned or 'none'}"
    if direct.gave_up_seconds and not direct.abandoned:
        outcome = f"waited, but gave up on a slow client after {direct.gave_up_seconds:.0f} s"
    return f"{seen}; with {direct.signal} sent straight to it, it {outcome}"


def _behaviour(cause: ShutdownCause, stop: ObservedStop) -> str:
    needed = f"{max(stop.latency, stop.longest_request):.1f} s"
    is_timed = stop.longest_request or not stop.lost_suspensions
    requests = f"requests that take {needed}" if is_timed else "suspended requests"
    match cause:
        case ShutdownCause.SIGNAL_NOT_RECEIVED | ShutdownCause.SIGNAL_IGNORED:
            return "accepted connections until SIGKILL"
        case ShutdownCause.PARENT_EXITS_FIRST:
            return "ended with PID 1, while it had in-flight requests"
        case ShutdownCause.EXITS_AT_ONCE if stop.dependency_suspension in stop.cut_suspensions:
            seconds = stop.cut_suspensions[0].ended
            return f"cut a request whose handler was waiting for a dependency, after {seconds:.2f} s"
        case ShutdownCause.EXITS_AT_ONCE if stop.abandoned == len(stop.lost_suspensions):
            return f"cut {counted(stop.abandoned, 'slow client')}, after {stop.first_loss:.2f} s"
        case ShutdownCause.EXITS_AT_ONCE:
            return f"closed the connections of requests that it had read, after {stop.first_loss:.2f} s"
        case ShutdownCause.KEEP_ALIVE:
            return f"served open connections for {stop.last_reused:.0f} s, and never asked their clients to close them"
        case ShutdownCause.OWN_TIMEOUT:
            return f"waited {stop.first_loss:.1f} s for {requests}"
        case ShutdownCause.PAUSE_TOO_SHORT:
            return f"served as usual for {stop.first_loss:.1f} s, and then cut {requests}"
        case ShutdownCause.GRACE_TOO_SHORT if not stop.has_stopped_listening and stop.sleep_seconds:
            return f"was killed during a pause of {stop.sleep_seconds:g} s"
        case ShutdownCause.GRACE_TOO_SHORT:
            return f"was waiting for {requests} when it was killed"
        case ShutdownCause.HANGS:
            return f"never finished requests that it had read, within {stop.exit_seconds:.0f} s"
        case ShutdownCause.ERRORS if stop.errors or stop.trapped_clients or stop.failed_suspensions:
            return _errors(stop)
        case ShutdownCause.ERRORS | ShutdownCause.UNEXPLAINED:
            return f"ended in-flight requests without a complete response, after {stop.first_loss:.2f} s"


def _errors(stop: ObservedStop) -> str:
    if (waiter := stop.dependency_suspension) and stop.has_error(waiter):
        return f"returned status {waiter.status} for a request whose handler was waiting for a dependency at the signal"
    if stop.errors:
        return f"returned status {stop.errors[0].status} for requests that it had read before the signal"
    if statuses := list(stop.trapped_clients.values()):
        return f"kept connections open, and returned status {' or '.join(map(str, sorted(set(statuses))))} on them"
    return f"returned status {stop.failed_suspensions[0].status} for a request that had begun before the signal"


def _cost(cause: ShutdownCause, stop: ObservedStop, engine: str) -> str:
    delay = f", and each stop takes {stop.exit_seconds:.0f} s" if stop.was_killed else ""
    if engine != "docker":
        return (
            "swarmd hides this, because it drains a task before signalling it. Only connections whose close it cannot "
            f"announce, as with TLS, and requests that outlast the drain timeout are at risk{delay}. Docker's swarm "
            "mode does not drain."
        )
    if cause in (ShutdownCause.OWN_TIMEOUT, ShutdownCause.PAUSE_TOO_SHORT, ShutdownCause.GRACE_TOO_SHORT):
        lost = f"requests slower than {2 + stop.first_loss:.0f} s"
    elif cause is ShutdownCause.KEEP_ALIVE or (stop.was_killed and not stop.errors) or stop.trapped_clients:
        lost = "the requests of busy keep-alive clients"
    else:
        lost = "requests slower than that, and those of busy keep-alive clients"
    return f"{_DOCKER_DELAY}, so an update can lose {lost}{delay}. swarmd's draining hides this."

"""Decides how often a task is stopped, and whether the stops amount to a verdict. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence

from pytest_swarm.checks.shutdown.observation import INSTANT_SECONDS, SLOW_SECONDS, WAITED_SECONDS, ObservedStop

_MAX_DEPENDENT_ROUTES = 3
_MAX_STOPS = 3
_LEAD_SECONDS = 2.0
_CONTROL_MARGIN_SECONDS = 0.3


@dataclasses.dataclass(frozen=True)
class StopVariation:
    """How a stop differs from the first."""

    server_signal: str = ""
    """A signal to send directly to the server, instead of the task's own signal to PID 1."""
    is_second_opinion: bool = False
    """Whether to try further suspensions."""
    lead_seconds: float = 0.0
    """How much earlier the suspensions begin."""
    asks_for_rejection: bool = False
    """Whether idle clients send a request as soon as the listener closes."""
    at_dependency: bool = True
    """Whether a request may be suspended at its dependency."""
    first_request: int = 0
    """The index of the first planned request that may be suspended there."""
    control_seconds: float = 0.0
    """How long such a request is first suspended without a signal, to see whether that alone fails it."""
    suspends_until_grace: bool = False
    """Whether the suspensions last for nearly the whole grace period."""
    suspends_only_head: bool = False


FIRST_ATTEMPT = StopVariation()


@dataclasses.dataclass(frozen=True)
class Untested:
    reason: str
    remedy: str


def stop_until_confirmed(stop_task: Callable[[StopVariation], ObservedStop]) -> list[ObservedStop]:
    """Return the stops that count. After abandoned requests, repeat until one more stop agrees or two disagree."""
    stops = [stop_task(FIRST_ATTEMPT)]
    for tried in range(1, _MAX_DEPENDENT_ROUTES + 1):
        if stops[0].dependency_suspension and not (stops[0].abandoned or stops[0].has_evidence):
            # The handler gave up on its dependency, as on a cache, and responded without it. Another route may need it.
            another = StopVariation(at_dependency=tried < _MAX_DEPENDENT_ROUTES, first_request=stops[0].request + 1)
            stops = [stop_task(another)]
    attempt = _repetition_of(stops[0])
    while stops[0].abandoned and not is_confirmed(stops) and len(stops) < _MAX_STOPS:
        later = stop_task(attempt)
        if stops[0].dependency_suspension and later.has_failed_control:
            stops.clear()
            attempt = _repetition_of(later)
        elif _overrules(later, stops[0]):
            stops.clear()
        stops.append(later)
    return stops


def stop_with_signal(
    stop_task: Callable[[StopVariation], ObservedStop], first: ObservedStop, signal: str
) -> ObservedStop:
    """Return a stop in which the server itself got the signal. A signal other than the task's must work twice.

    Requests that now survive until SIGKILL must survive about as long with that signal.
    """
    attempt = StopVariation(
        server_signal=signal,
        is_second_opinion=True,
        at_dependency=first.dependency_suspension is not None,
        first_request=first.request,
        suspends_until_grace=first.was_killed and not first.has_stopped_listening,
    )
    stop = stop_task(attempt)
    if seconds := _control_seconds(stop):
        attempt = dataclasses.replace(attempt, control_seconds=seconds)
        stop = stop_task(attempt)
    if signal == first.signal or not first.is_repaired_by(stop):
        return stop
    if attempt.suspends_until_grace and any(each.kind == "head" and each.status for each in stop.suspensions):
        # A server that ends its workers one by one may have spared the upload only while it waited for another request.
        attempt = dataclasses.replace(attempt, suspends_only_head=True, at_dependency=False)
    return stop_task(attempt)


def _control_seconds(stop: ObservedStop) -> float:
    """Return how long the dependency was suspended, if that and not the signal may have failed the requests; else 0."""
    suspension = stop.dependency_suspension
    if suspension is None or not (stop.lost_suspensions or stop.errors or stop.trapped_clients):
        return 0.0
    if not suspension.status and suspension.ended < WAITED_SECONDS:
        return 0.0  # a query's timeout leads to a response
    return suspension.ended - suspension.sent + _CONTROL_MARGIN_SECONDS


def is_confirmed(stops: Sequence[ObservedStop]) -> bool:
    return sum(bool(stop.abandoned) for stop in stops) > 1


def will_likely_recur(stop: ObservedStop) -> bool:
    """Whether the stop abandoned requests that no suspension can explain, so that no later stop overrules it."""
    return stop.abandoned > len(stop.lost_suspensions) and stop.dependency_suspension is None


def why_untested(stops: Sequence[ObservedStop]) -> Untested | None:
    """Return why the stops prove neither a fault nor a correct shutdown, if they do not."""
    first = stops[0]
    if is_confirmed(stops):
        return _limit_for_slow_clients(first, stops[-1])
    if any(stop.has_evidence for stop in stops):
        return None
    needed = max(SLOW_SECONDS, first.longest_request)
    remedy = f"Test the shutdown on a route that takes {needed:g} s or more, or that uses the database."
    if first.route_shows_waiting:
        return Untested("the server waits for its handlers, but not for suspended requests", remedy)
    if first.suspension_obstacle:
        reason = f"the nodes' kernel does not let the check suspend a response ({first.suspension_obstacle})"
        return Untested(reason, f"{remedy} Or use Linux 5.6 or later, with ptrace allowed.")
    if first.is_close_delimited:
        remedy = f"{remedy} Its response needs a Content-Length, or chunks."
    return Untested("no request stayed in flight after the signal, so the stop shows nothing", remedy)


def _has_only_cut_suspensions(stop: ObservedStop) -> bool:
    """Whether only slow clients were cut."""
    lost_no_others = stop.abandoned == len(stop.lost_suspensions)
    return lost_no_others and not stop.failed_suspensions and stop.dependency_suspension is None


def _repetition_of(first: ObservedStop) -> StopVariation:
    # After its release, a request no longer has a slow client.
    was_released = any(each.was_released for each in first.lost_suspensions)
    was_cut_while_suspended = _has_only_cut_suspensions(first) and not was_released
    may_be_other_timeout = was_cut_while_suspended and not first.was_killed and first.first_loss > _LEAD_SECONDS
    return StopVariation(
        is_second_opinion=True,
        lead_seconds=_LEAD_SECONDS if may_be_other_timeout else 0.0,
        asks_for_rejection=_has_only_cut_suspensions(first) and first.latency >= INSTANT_SECONDS,
        at_dependency=first.dependency_suspension is not None,
        first_request=first.request,
        control_seconds=_control_seconds(first),
    )


def _overrules(later: ObservedStop, first: ObservedStop) -> bool:
    """Whether the server was seen to wait in a way that the first stop could not show."""
    tried = {each.kind for each in first.suspensions}
    has_finished_new_kind = any(each.kind not in tried for each in later.finished_suspensions)
    has_waited_for_handlers = later.route_shows_waiting and later.rejected > 0
    return _has_only_cut_suspensions(first) and (has_finished_new_kind or has_waited_for_handlers)


def _limit_for_slow_clients(first: ObservedStop, later: ObservedStop) -> Untested | None:
    """Return why the stops prove nothing, if a timeout for slow clients cut the requests regardless of the signal."""
    if not (_repetition_of(first).lead_seconds and later.lost_suspensions and _has_only_cut_suspensions(later)):
        return None
    # A shutdown timeout runs from the signal. If requests that began earlier also end earlier, it was another timeout.
    ages = [max(each.ended - each.sent for each in stop.lost_suspensions) for stop in (first, later)]
    if abs(ages[0] - ages[1]) > WAITED_SECONDS:
        return None
    return Untested(
        f"the server drops a slow client after {ages[0]:.0f} s, whatever the signal, so no request can wait longer",
        f"Name a shorter longest request, or test the shutdown on a route that takes {first.longest_request:g} s.",
    )

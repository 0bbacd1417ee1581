"""Decides which services a rehearsal stops, and what the failures around a stop show. Pure."""

from __future__ import annotations

import http
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.rehearsal import RehearsalOutcome, RehearsedStop, StopKind
from pytest_swarm.checks.release.probes.locust.control import (
    ControlSweep,
    keeps_connection,
)
from pytest_swarm.checks.release.stages.swarm.call_graph import CallGraph
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.sweep.messages import START, Step, class_of, is_rate_limited, lacks_account
from swarm_loadgen.user_file.accepted import route_of

USERS = 12
"""The number of users who each keep one Locust task in flight."""
MAX_STOPS = 3
_CONFIRMING_STOPS = 2


class Server(NamedTuple):
    """A service whose next update is rehearsed."""

    name: str
    speaks_http: bool
    is_stop_judged: bool
    clients: tuple[str, ...]
    """The changed services that must follow it to its new tasks."""
    is_called_directly: bool
    """Whether a client uses the addresses of its tasks. Only a real replacement changes those."""

    @property
    def needs_stop(self) -> bool:
        return self.is_stop_judged or not self.is_called_directly


class StepFailure(NamedTuple):
    """The first failure of one run of a Locust task."""

    kind: tuple[str, str]
    """The task and the symptom."""
    text: str
    ended: float
    http_request_began: float | None
    """None for an exception, and for another protocol."""


def servers_to_rehearse(
    graph: CallGraph, entrance: str, changed: Collection[str], speaks_http: Callable[[str], bool], *, has_streams: bool
) -> Iterator[Server]:
    """Yield the back ends before their callers, whose copies must still run."""
    for name in reversed(graph.reached_from(entrance)):
        calls = [call for call in graph.calls_to(name) if call.caller in changed and name in graph.stateless]
        if name in changed or calls:
            is_http = speaks_http(name)
            is_stop_judged = name in changed and (has_streams or not is_http)
            clients = tuple(dict.fromkeys(call.caller for call in calls))
            if is_stop_judged or clients:
                yield Server(name, is_http, is_stop_judged, clients, any(call.is_direct for call in calls))


def stoppable_together(servers: Sequence[Server], graph: CallGraph) -> list[Server]:
    """Return the back ends that call none of the others, and of which only the clients are judged, if several are."""
    names = {server.name for server in servers}
    leaves = [server for server in servers if names.isdisjoint(graph.reached_from(server.name)[1:])]
    together = [server for server in leaves if not server.is_stop_judged]
    return together if len(together) > 1 else []


def keeps_connections_open(steps: Iterable[Step]) -> bool:
    """Whether a task is endless, reads a response as a stream, or uses another protocol than HTTP."""
    return any(step.is_cut or any(map(keeps_connection, step.records)) for step in steps)


def passing_tasks(tasks: Iterable[str], failing: Collection[str]) -> list[str]:
    """Return the tasks in which a failure can only come from a stop. A failed start spoils all tasks of its class."""
    classes = {class_of(task) for task in failing if task.endswith(f".{START}")}
    return [task for task in tasks if task not in failing and class_of(task) not in classes]


def tasks_to_repeat(steps: Iterable[Step], tasks: Collection[str]) -> list[str]:
    """Return a task for each user. The slowest come first, because a stop is most likely to cut them."""
    seconds: dict[str, float] = defaultdict(float)
    for step in steps:
        if step.task in tasks and (step.records or step.is_cut):
            seconds[step.task] = max(seconds[step.task], step.ended - step.began)
    slowest = sorted(seconds, key=lambda task: -seconds[task])
    return (slowest * USERS)[:USERS]


def failures_in(steps: Iterable[Step], control: ControlSweep) -> Iterator[StepFailure]:
    """Yield the failures that the old version did not have."""
    for step in steps:
        if lacks_account(step) or is_rate_limited(step):
            continue
        record = next(filter(control.fault_of, step.records), None)
        fault = control.fault_of(record) if record else control.fault_of_task(step)
        route = route_of(record) if record else ""
        if fault and not control.is_normal(step.task, route, fault.what):
            began = record.scheduled if record and _is_http(record) else None
            yield StepFailure((step.task, fault.what), f"{route or step.task} {fault.detail}", step.ended, began)


def caused_by_stop(
    failures: Sequence[StepFailure], server: Server, *, withdrawn: float, signalled: float
) -> list[StepFailure]:
    """Return the failures after the signal, of kinds that did not occur before it.

    An HTTP request that follows the withdrawal can only lose the race with the close of its keep-alive connection.
    Correct servers lose that race too, and the shutdown check knows how to judge it.
    """
    earlier = {failure.kind for failure in failures if failure.ended < signalled}
    caused = []
    for failure in failures:
        is_late = failure.http_request_began is not None and failure.http_request_began > withdrawn
        if failure.kind not in earlier and not (server.speaks_http and is_late):
            caused.append(failure)
    return caused


def outcome_of(stops: Sequence[RehearsedStop], *, needs_connections: bool) -> RehearsalOutcome | None:
    """Return what the stops of a service show, or None while that is not clear."""
    failed = [stop for stop in stops if stop.failed]
    # A replacement is not repeated: its failures have lasted for several sweeps.
    if len(failed) >= _CONFIRMING_STOPS or any(stop.kind is StopKind.REPLACEMENT for stop in failed):
        return RehearsalOutcome.NOT_FOLLOWED if failed[-1].failing_afterwards else RehearsalOutcome.ABANDONS
    if failed:
        return RehearsalOutcome.UNCONFIRMED if len(stops) >= MAX_STOPS else None
    if any(stop.connections or not needs_connections for stop in stops):
        return RehearsalOutcome.PASSED
    return RehearsalOutcome.UNTESTED if len(stops) >= MAX_STOPS else None


def _is_http(record: ClientRecord) -> bool:
    return record.method in http.HTTPMethod.__members__

"""The state of a service's tasks around a lost request, as input for the rules that name its cause. Pure."""

from __future__ import annotations

import dataclasses
import functools
import math
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.loss_outages import Outage, outages_of
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.upstream_errors import Failure, UpstreamError
from pytest_swarm.analysis.causes.version_skew import is_migration
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import Operation, operations_in
from pytest_swarm.analysis.responses.changes import Endpoint, endpoint_of
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS, TaskLifetime
from swarm_loadgen.record import ANSWERED, CLOSED_EARLY, HTTP_ERROR, REFUSED, RESET, TRUNCATED

EXIT_LAG_SECONDS = 0.3  # the delay until the exit of a task is observed
MAX_STARTUP_SECONDS = 30.0
_TAIL_SECONDS = 3.0  # the end of a run; the load continues longer than this after a proxy drops its stale upstreams
_LOG_LAG_SECONDS = 0.5  # between a caller's log line and the client's record of the same failure


class Gap(NamedTuple):
    """No task was in service between the withdrawal of `last` and the start of the next one."""

    last: TaskLifetime
    until: float


@dataclasses.dataclass(frozen=True)
class Circumstances:
    """What is known of one service in a whole run."""

    ledger: Ledger
    tasks: Sequence[TaskLifetime]
    facts: ServiceFacts
    skew_causes: Mapping[str, Cause]
    """What the pattern of error responses suggests, by request id."""

    @functools.cached_property
    def change_started(self) -> float:
        return min((operation.started for operation in operations_in(self.ledger.phases)), default=math.inf)

    @functools.cached_property
    def successes(self) -> list[Entry]:
        """In the order in which they were sent."""
        successes = (entry for entry in self.ledger.entries if entry.request_class == ANSWERED)
        return sorted(successes, key=_sent)

    @functools.cached_property
    def pauses(self) -> Mapping[str, float]:
        """How long a reused connection had been idle, by request id."""
        last_used: dict[object, float] = {}
        pauses = {}
        for entry in sorted(self.ledger.entries, key=_sent):
            record = entry.record
            connection = record.local_port, record.connected
            if connection in last_used:
                pauses[record.request_id] = record.scheduled - last_used[connection]
            if record.local_port:
                last_used[connection] = record.finished
        return pauses

    @functools.cached_property
    def longest_survived_pause(self) -> float:
        return max((self.pauses.get(entry.record.request_id, 0.0) for entry in self.successes), default=0.0)

    @functools.cached_property
    def first_successes(self) -> Mapping[str, float]:
        """When the first successful request of each task was sent."""
        return {task_id: _sent(entry) for entry in reversed(self.successes) for task_id in entry.task_ids}

    @functools.cached_property
    def route_successes(self) -> Mapping[Endpoint, Sequence[Entry]]:
        by_route = defaultdict(list)
        for entry in self.successes:
            by_route[endpoint_of(entry.record)].append(entry)
        return by_route

    @functools.cached_property
    def served_since(self) -> Mapping[tuple[TaskLifetime, Endpoint], float]:
        """When each task first served each route: it is known to have had the request, or no other task ran."""
        served: dict[tuple[TaskLifetime, Endpoint], float] = {}
        for entry in self.successes:
            tasks = self.tasks_of(entry) or [task for task in self.tasks if task.may_serve_at(_sent(entry))]
            if len(tasks) == 1:
                served.setdefault((tasks[0], endpoint_of(entry.record)), entry.record.finished)
        return served

    @functools.cached_property
    def outages(self) -> Mapping[str, Outage]:
        return outages_of(self.ledger.entries)

    @functools.cached_property
    def changes(self) -> list[float]:
        """When tasks started, were withdrawn or exited, after the warm-up."""
        moments = [moment for task in self.tasks for moment in (task.started, task.left_service, task.finished)]
        return [moment for moment in moments if self.untouched_until <= moment < math.inf]

    @property
    def untouched_until(self) -> float:
        """A removal, or a change by another client, is no operation, but follows the warm-up too."""
        return self.ledger.untouched_until if math.isfinite(self.ledger.untouched_until) else self.change_started

    @functools.cached_property
    def gaps(self) -> list[Gap]:
        gaps = []
        for last in self.tasks:
            left = last.left_service
            until = min((task.started for task in self.tasks if task.left_service > left), default=-math.inf)
            # One poll may see both changes. In a gradual update, they are one slot's start and the next slot's stop.
            stops_all_first = self.facts.order == "stop-first" and self.facts.is_replaced_at_once
            if until > left or (until == left and stops_all_first):
                gaps.append(Gap(last, until))
        return [gap for gap in gaps if gap.until > self.ledger.began]

    @functools.cached_property
    def independent_routes(self) -> set[Endpoint]:
        """The routes that succeeded while the service had no task."""
        return {
            endpoint_of(entry.record)
            for gap in self.gaps
            for entry in self.successes
            if gap.last.finished < _sent(entry) and entry.record.finished < gap.until - gap.last.near
        }

    @functools.cached_property
    def failing_before(self) -> set[str]:
        """The tasks that lost requests before the change."""
        return {task_id for entry in self.ledger.losses if entry.was_lost_before for task_id in entry.task_ids}

    @functools.cached_property
    def has_errors_in_service(self) -> bool:
        """Whether a task returned an error after its first success, and before it was withdrawn."""
        return any(
            self.first_successes.get(task.task, math.inf) < _sent(entry) and not task.has_left_by(entry.record.finished)
            for entry in self.ledger.losses
            if entry.request_class == HTTP_ERROR
            for task in self.tasks_of(entry)
        )

    @functools.cached_property
    def reaches_new_tasks(self) -> bool:
        """Whether a request succeeded at the end of the run, after the last old task had exited.

        Earlier responses prove nothing: for 30 seconds, other tasks respond at the address of one that has exited.
        """
        exits = [task.finished for task in self.tasks if task.finished < math.inf]
        last_sent = max(map(_sent, self.ledger.entries))
        since = max([*exits, last_sent - _TAIL_SECONDS])
        return not self.facts.has_stale_upstreams and self.next_success(since) < math.inf

    def tasks_of(self, entry: Entry) -> list[TaskLifetime]:
        """Return the tasks that are known to have had the request."""
        task_ids = entry.task_ids
        return [task for task in self.tasks if task.task in task_ids]

    def is_starting(self, task: TaskLifetime, moment: float) -> bool:
        """Whether the task is so new that it may not be listening yet."""
        predates_change = task.started < self.untouched_until <= moment
        return not predates_change and task.started - task.near <= moment <= task.started + MAX_STARTUP_SECONDS

    def next_success(self, moment: float) -> float:
        """Return when the next successful request was sent; infinity if none was."""
        index = bisect_left(self.successes, moment, key=_sent)
        return _sent(self.successes[index]) if index < len(self.successes) else math.inf


class Loss:
    """One lost request in its circumstances."""

    def __init__(self, entry: Entry, run: Circumstances) -> None:
        self.entry = entry
        self.record = entry.record
        self.run = run
        self.facts = run.facts
        self.began = entry.record.scheduled
        self.ended = entry.record.finished
        self.operations: set[Operation] = {*entry.phase.operations, *entry.ended_in.operations}
        self.faults = [operation for operation in self.operations if operation.is_fault]
        self.was_refused = entry.record.stage == "connect" or entry.request_class == REFUSED
        self.was_cut = entry.request_class in (RESET, CLOSED_EARLY, TRUNCATED)
        self.is_server_error = entry.record.status in range(500, 600)
        self.route = endpoint_of(entry.record)
        # Only the measured service's request log is read.
        self.is_logged = entry.is_logged and run.facts.is_measured
        self.was_received = self.is_logged and bool(entry.received)
        self.account = self._account()
        self.failure = self.account.failure if self.account else None
        self.lacks_route = run.facts.may_lack_route(entry.record) and self._precedes_next_poll()
        self.is_from_proxy = run.facts.is_from_proxy(entry.record) or self.lacks_route or self.account is not None
        self.skew_cause = run.skew_causes.get(entry.record.request_id)
        self.known_tasks = run.tasks_of(entry) or self._tasks_at_logged_address()
        # If the request's task is unknown, it may have been any of them.
        self.possible_tasks = self.known_tasks or run.tasks

    def _account(self) -> UpstreamError | None:
        """Return what the service's caller logged when the request failed."""
        may_be_logged = self.facts.is_from_proxy(self.record) if self.facts.proxy else self.is_server_error
        if not may_be_logged:
            return None
        errors = self.facts.upstream_errors
        index = bisect_left(errors, self.ended, key=lambda error: error.time)
        near = [
            error for error in errors[max(index - 2, 0) : index + 2] if abs(error.time - self.ended) <= _LOG_LAG_SECONDS
        ]
        return min(
            near, key=lambda error: (error.failure is Failure.UNSTATED, abs(error.time - self.ended)), default=None
        )

    def _precedes_next_poll(self) -> bool:
        """Whether the proxy may not yet know the task that ended a gap."""
        gap = self.gap
        return gap is not None and self.began <= gap.until + self.facts.routing.refresh_seconds + NEAR_SECONDS

    def _tasks_at_logged_address(self) -> list[TaskLifetime]:
        """Addresses are reused, so this is the last task that had it."""
        owners = {key for key, task in self.facts.stops.items() if self.logged_upstream in task.addresses}
        return [task for task in self.run.tasks if task.task in owners and task.started - task.near <= self.ended][-1:]

    @property
    def logged_upstream(self) -> str:
        return self.account.upstream if self.account else ""

    @property
    def outage(self) -> Outage:
        return self.run.outages[self.record.request_id]

    @property
    def seconds_from_a_change(self) -> float:
        """The time between the start of the outage and the nearest change of a task."""
        return min((abs(moment - self.outage.since) for moment in self.run.changes), default=math.inf)

    @property
    def gap(self) -> Gap | None:
        """The last time without a task in service, unless the route has succeeded since."""
        for gap in reversed(self.run.gaps):
            if gap.last.has_left_by(self.ended) and self.began < self.next_success(gap.until):
                return gap
        return None

    def next_success(self, moment: float) -> float:
        """Return when the next successful request of this route was sent; infinity if none was."""
        successes = self.run.route_successes.get(self.route, ())
        index = bisect_left(successes, moment, key=_sent)
        return _sent(successes[index]) if index < len(successes) else math.inf

    @property
    def is_migrating(self) -> bool:
        """A migration replaces no task, so no rule about starting and stopping tasks applies to it."""
        return any(map(is_migration, self.operations)) and all(map(is_migration, self.entry.phase.operations))

    @property
    def starting_tasks(self) -> list[TaskLifetime]:
        """The new tasks that had not yet served this route."""
        new = [task for task in self.possible_tasks if self.run.is_starting(task, self.ended)]
        return [task for task in new if self.began < self.run.served_since.get((task, self.route), math.inf)]

    @property
    def follows_an_exit(self) -> bool:
        return any(task.finished <= self.ended + task.near for task in self.run.tasks)

    @property
    def exits_in_flight(self) -> list[TaskLifetime]:
        """The tasks that exited while the request was in flight."""
        return [task for task in self.run.tasks if self.began < task.finished - EXIT_LAG_SECONDS <= self.ended]

    @property
    def ended_with_task(self) -> bool:
        return any(self.ended <= task.finished + EXIT_LAG_SECONDS for task in self.exits_in_flight)


def _sent(entry: Entry) -> float:
    return entry.record.scheduled

"""The state of a service's tasks around a lost request, as input for the candidate faults. Pure."""

from __future__ import annotations

import dataclasses
import functools
import math
from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.loss_outages import LossOutage
from pytest_swarm.analysis.causes.proxies import NGINX
from pytest_swarm.analysis.causes.service_facts import ServiceFacts, TaskFacts
from pytest_swarm.analysis.causes.traffic import Traffic, sent_at
from pytest_swarm.analysis.causes.upstream_errors import Failure, UpstreamError
from pytest_swarm.analysis.causes.version_skew import is_migration
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, of_kind, operations_in
from pytest_swarm.analysis.responses.changes import Endpoint, endpoint_of
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS, Gap, TaskLifetime, gaps_between
from swarm_loadgen.record import ANSWERED, CLOSED_EARLY, HTTP_ERROR, REFUSED, RESET, TRUNCATED

EXIT_LAG_SECONDS = 0.3  # the delay until the exit of a task is observed
MAX_STARTUP_SECONDS = 30.0
STALE_SECONDS = 30.0  # how long a load balancer may still route to a task that has exited
_WITHDRAWAL_SECONDS = 1.0  # a proxy with current routes sends a task nothing this long after its withdrawal
_REFUSAL_SECONDS = 1.0  # a closed port refuses sooner, and an address without a task makes the caller wait longer
_TAIL_SECONDS = 3.0  # the end of a run; the load continues longer than this after a proxy drops its stale upstreams
_LOG_LAG_SECONDS = 0.5  # between a caller's log line and the client's record of the same failure
_SERVER_ERRORS = frozenset(range(500, 600))


@dataclasses.dataclass(frozen=True)
class Circumstances:
    """What is known of one service in a whole run."""

    traffic: Traffic
    tasks: Sequence[TaskLifetime]
    facts: ServiceFacts
    skew_causes: Mapping[str, Cause]
    """What the pattern of error responses suggests, by request id."""

    @property
    def ledger(self) -> Ledger:
        return self.traffic.ledger

    @functools.cached_property
    def change_started(self) -> float:
        return min((operation.started for operation in operations_in(self.ledger.phases)), default=self.ledger.began)

    @functools.cached_property
    def change_ended(self) -> float:
        return max((operation.finished for operation in operations_in(self.ledger.phases)), default=-math.inf)

    @functools.cached_property
    def node_faults(self) -> list[Operation]:
        return [operation for operation in operations_in(self.ledger.phases) if operation.disrupted]

    @functools.cached_property
    def migrates_at_start(self) -> bool:
        """Whether the schema changed in an update that had no migration step."""
        operations = operations_in(self.ledger.phases)
        has_update = bool(of_kind(operations, OperationKind.UPDATE))
        return self.facts.has_new_schema and has_update and not any(map(is_migration, operations))

    @functools.cached_property
    def _served(self) -> list[tuple[Sequence[TaskLifetime], Entry]]:
        """The first and the last success of each route between changes, with the tasks that may have served them."""
        # `may_serve_at` changes only at these moments, so the other successes would add nothing.
        moments = [moment for task in self.tasks for moment in (task.started - task.near, task.finished)]
        return [
            (self.tasks_of(entry) or [task for task in self.tasks if task.may_serve_at(sent_at(entry))], entry)
            for entry in self.traffic.bounding_successes(moments)
        ]

    @functools.cached_property
    def served_since(self) -> Mapping[tuple[TaskLifetime, Endpoint], float]:
        """When each task is first known to have served each route."""
        known = [(tasks[0], entry.record) for tasks, entry in reversed(self._served) if len(tasks) == 1]
        return {(task, endpoint_of(record)): record.finished for task, record in known}

    @functools.cached_property
    def served_until(self) -> Mapping[tuple[TaskLifetime, Endpoint], float]:
        known = [(tasks[0], entry.record) for tasks, entry in self._served if len(tasks) == 1]
        return {(task, endpoint_of(record)): record.scheduled for task, record in known}

    @functools.cached_property
    def last_served_by_new_task(self) -> Mapping[Endpoint, float]:
        return {
            endpoint_of(entry.record): sent_at(entry)
            for tasks, entry in self._served
            if all(task.started >= self.untouched_until for task in tasks)
        }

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
        stops_all_first = self.facts.order == "stop-first" and self.facts.is_replaced_at_once
        gaps = gaps_between(self.tasks, stops_all_first=stops_all_first)
        return [gap for gap in gaps if gap.until > self.ledger.began]

    @functools.cached_property
    def independent_routes(self) -> set[Endpoint]:
        """The routes that succeeded while the service had no task."""
        return {
            route
            for gap in self.gaps
            for route in self.traffic.routes_served_between(gap.last.finished, gap.until - gap.last.near)
        }

    @functools.cached_property
    def has_errors_in_service(self) -> bool:
        """Whether a task returned an error after its first success, and before it was withdrawn."""
        return any(
            self.traffic.first_successes.get(task.task, math.inf) < sent_at(entry)
            and not task.has_left_by(entry.record.finished)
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
        last_sent = sent_at(self.traffic.entries[-1])
        since = max([*exits, last_sent - _TAIL_SECONDS])
        last = self.traffic.sent_since(since)
        if all(entry.request_class == ANSWERED for entry in last):
            return bool(last) and not self.facts.has_stale_upstreams
        # A proxy may serve other routes itself.
        proxied = {endpoint_of(entry.record) for entry in self.ledger.losses if self.facts.is_from_proxy(entry.record)}
        last = [entry for entry in last if endpoint_of(entry.record) in proxied] or last
        return not self.facts.has_stale_upstreams and any(entry.request_class == ANSWERED for entry in last)

    @functools.cached_property
    def may_keep_addresses(self) -> bool:
        """Whether a caller may hold the addresses of tasks, rather than a virtual IP or the result of a new lookup."""
        facts = self.facts
        if not facts.is_proxied:
            return False
        if facts.routing.finds_tasks or facts.has_stale_upstreams:
            return True
        if facts.routing.finds_tasks is None:
            # nginx resolves a name only once. If it still reaches the new tasks, it uses the virtual IP.
            return facts.is_dnsrr or not (facts.proxy is NGINX and self.reaches_new_tasks)
        return facts.is_dnsrr and facts.proxy is not None and not facts.proxy.resolves_each_connection

    @property
    def never_finds_new_tasks(self) -> bool:
        has_found_them = self.reaches_new_tasks or self.facts.is_reached_by_caller
        return self.may_keep_addresses and self.facts.listens and not has_found_them

    @functools.cached_property
    def errors_with_port(self) -> Sequence[UpstreamError]:
        return [error for error in self.facts.upstream_errors if error.port]

    def has_healthcheck(self, task: TaskLifetime) -> bool:
        """After a rollback, the service's own healthcheck is that of the other version."""
        own = self.facts.stops.get(task.task)
        return bool(own.healthcheck) if own else self.facts.has_healthcheck

    def ports_of(self, task: TaskLifetime) -> frozenset[int]:
        """Return the ports on which the task listened; none if that is unknown."""
        if task.finished == math.inf:
            return self.facts.ports
        return self.facts.stops.get(task.task, TaskFacts()).ports

    def ports_only_of_others(self, task: TaskLifetime) -> frozenset[int]:
        own = self.ports_of(task)
        if not own or self.facts.has_one_version:
            return frozenset()
        return frozenset(port for other in self.tasks for port in self.ports_of(other)) - own

    def tasks_of(self, entry: Entry) -> list[TaskLifetime]:
        """Return the tasks that are known to have had the request."""
        if not (entry.received or entry.led_to):
            return []
        task_ids = entry.task_ids
        return [task for task in self.tasks if task.task in task_ids]

    def is_starting(self, task: TaskLifetime, moment: float) -> bool:
        """Whether the task is so new that it may not be listening yet."""
        predates_change = task.started < self.untouched_until <= moment
        return not predates_change and task.started - task.near <= moment <= task.started + MAX_STARTUP_SECONDS

    def next_success(self, moment: float) -> float:
        """Return when the next successful request was sent; infinity if none was."""
        successes = self.traffic.successes
        index = bisect_left(successes, moment, key=sent_at)
        return sent_at(successes[index]) if index < len(successes) else math.inf


class Loss:
    """One lost request in its circumstances."""

    def __init__(self, entry: Entry, run: Circumstances) -> None:
        self.entry = entry
        self.record = entry.record
        self.run = run
        self.facts = run.facts
        self.began = entry.record.scheduled
        self.ended = entry.record.finished
        self.was_refused = entry.record.stage == "connect" or entry.request_class == REFUSED
        self.was_cut = entry.request_class in (RESET, CLOSED_EARLY, TRUNCATED)
        self.is_server_error = entry.record.status in _SERVER_ERRORS
        self.route = endpoint_of(entry.record)
        # Only the measured service's request log is read.
        self.is_logged = entry.is_logged and run.facts.is_measured
        self.was_received = self.is_logged and bool(entry.received)
        self.account = self._account() if run.facts.upstream_errors else None
        self.failure = self.account.failure if self.account else None
        self.lacks_route = run.facts.may_lack_route(entry.record) and self._precedes_next_poll()
        self.is_from_proxy = run.facts.is_from_proxy(entry.record) or self.lacks_route or self.account is not None
        self.skew_cause = None if self.lacks_route else run.skew_causes.get(entry.record.request_id)
        self.known_tasks = run.tasks_of(entry) or self._tasks_at_logged_address()
        # A match by time is too weak to prove a fault of these tasks, but it clears the others.
        self.logging_tasks = run.facts.logging_tasks(entry.record)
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
        if not self.account:
            return []
        owners = {key for key, task in self.facts.stops.items() if self.logged_upstream in task.addresses}
        return [task for task in self.run.tasks if task.task in owners and task.started - task.near <= self.ended][-1:]

    @property
    def operations(self) -> set[Operation]:
        return {*self.entry.phase.operations, *self.entry.ended_in.operations}

    @property
    def logged_upstream(self) -> str:
        return self.account.upstream if self.account else ""

    @property
    def outage(self) -> LossOutage:
        return self.run.traffic.outages[self.record.request_id]

    @property
    def port(self) -> int:
        """The port to which the caller connected. A line without a port follows one that has it."""
        errors = self.run.errors_with_port
        index = bisect_right(errors, self.account.time if self.account else self.ended, key=lambda error: error.time)
        return errors[index - 1].port if index else self.facts.target_port

    @property
    def had_no_task(self) -> bool:
        gap = self.gap
        return gap is not None and self.began <= gap.until

    @property
    def met_a_stop(self) -> bool:
        since = self.began - NEAR_SECONDS
        has_exited = any(since <= task.finished <= self.ended + task.near for task in self.possible_tasks)
        # Managers may learn of the exit late.
        return has_exited or any(task.stop_requested <= self.ended + task.near for task in self.known_tasks)

    def was_sent_after_withdrawal(self, task: TaskLifetime) -> bool:
        return min(task.left_service + _WITHDRAWAL_SECONDS, task.finished - EXIT_LAG_SECONDS) < self.began

    @property
    def gap(self) -> Gap | None:
        """The last time without a task in service, unless the route has succeeded since."""
        for gap in reversed(self.run.gaps):
            if gap.last.has_left_by(self.ended) and self.began < self.next_success(gap.until):
                return gap
        return None

    def next_success(self, moment: float) -> float:
        """Return when the next successful request of this route was sent; infinity if none was."""
        times = self.run.traffic.success_times.get(self.route, ())
        index = bisect_left(times, moment)
        return times[index] if index < len(times) else math.inf

    @property
    def is_migrating(self) -> bool:
        """Whether a migration ran, and nothing else had begun."""
        return any(map(is_migration, self.operations)) and all(map(is_migration, self.entry.phase.operations))

    @property
    def starting_tasks(self) -> list[TaskLifetime]:
        """The new tasks that had not yet served this route."""
        new = [task for task in self.possible_tasks if self.run.is_starting(task, self.ended)]
        return [task for task in new if self.began < self.run.served_since.get((task, self.route), math.inf)]

    @property
    def follows_a_node_fault(self) -> bool:
        return any(fault.may_affect(self.began, self.ended) for fault in self.run.node_faults)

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

    @property
    def waited_until_an_exit(self) -> bool:
        return self.record.seconds > EXIT_LAG_SECONDS and self.ended_with_task

    @property
    def failed_at_once(self) -> bool:
        return self.record.seconds < _REFUSAL_SECONDS and not self.waited_until_an_exit

"""The state of a service's tasks around a lost request, as input for the rules that name its cause. Pure."""

from __future__ import annotations

import dataclasses
import functools
import math
from bisect import bisect_left
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.version_skew import is_migration
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import Operation, operations_in
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.analysis.responses.changes import Endpoint, endpoint_of
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import ANSWERED, HTTP_ERROR

EXIT_LAG_SECONDS = 0.3  # the delay until the exit of a task is observed
MAX_STARTUP_SECONDS = 30.0
_TAIL_SECONDS = 3.0  # the end of a run; the load continues longer than this after a proxy drops its stale upstreams


@dataclasses.dataclass(frozen=True)
class Circumstances:
    """What is known of a whole run."""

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
    def first_successes(self) -> Mapping[str, float]:
        """When the first successful request of each task was sent."""
        return {task_id: _sent(entry) for entry in reversed(self.successes) for task_id in entry.task_ids}

    @functools.cached_property
    def last_successes(self) -> Mapping[Endpoint, float]:
        """When the last successful request of each route was sent."""
        return {endpoint_of(entry.record): _sent(entry) for entry in self.successes}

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
        predates_change = task.started < self.change_started <= moment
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
        self.was_refused = entry.record.stage == "connect"
        self.is_gateway_error = entry.record.status in GATEWAY_STATUSES
        self.is_from_proxy = run.facts.is_proxied and self.is_gateway_error
        self.skew_cause = run.skew_causes.get(entry.record.request_id)
        self.known_tasks = run.tasks_of(entry)
        # If the request's task is unknown, it may have been any of them.
        self.possible_tasks = self.known_tasks or run.tasks

    @property
    def is_migrating(self) -> bool:
        """A migration replaces no task, so no rule about starting and stopping tasks applies to it."""
        return any(map(is_migration, self.operations)) and all(map(is_migration, self.entry.phase.operations))

    @property
    def starting_tasks(self) -> list[TaskLifetime]:
        return [task for task in self.possible_tasks if self.run.is_starting(task, self.ended)]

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

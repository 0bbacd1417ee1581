"""Polls a service until it has converged, and gives up as soon as waiting cannot help."""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Sequence

from pytest_swarm.cluster.access import ServiceAccess, SwarmAccess
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services import conditions
from pytest_swarm.cluster.services.conditions import ApiObject, OperationFailed
from pytest_swarm.cluster.services.port_watch import PortWatch
from pytest_swarm.cluster.services.rejected_rules import rejected_rules
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.task_failures import (
    CannotConverge,
    is_unplaced,
    permanent_failure,
    placement_failure,
    slow_failure,
)
from pytest_swarm.cluster.services.unhealthy_exits import UnhealthyExits
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import CannotSucceed, Done, NotYet

__tracebackhide__ = is_expected
_TASK_POLL_SECONDS = 1.0  # during an update: listing the tasks more often would slow it down
_RULES_POLL_SECONDS = 1.5  # a node retries rejected rules within this time
_LONG_SECONDS = 5.0  # a shorter wait never prints its reason, so it needs no node names
_UNPLACED_SECONDS = 3.0  # the scheduler takes a moment to use a node that has become free


class Unschedulable(CannotSucceed):
    """No node can run a task."""


class PlacementWatch:
    """Ends a wait for a service as soon as one of its tasks can never be scheduled. `subject` begins the error."""

    def __init__(self, cluster: SwarmAccess, subject: str) -> None:
        self._cluster = cluster
        self._subject = subject
        self._since = math.inf

    def check(self, tasks: Sequence[ApiObject]) -> None:
        """Raises Unschedulable."""
        failure = ""
        # An existing swarm may get further nodes at any time.
        if any(map(is_unplaced, tasks)) and isinstance(self._cluster.nodes[0], Node):
            api = self._cluster.api
            failure = placement_failure(api.inspect_service(tasks[0]["ServiceID"]), api.tasks(), api.nodes())
        self._since = min(self._since, time.monotonic()) if failure else math.inf
        if time.monotonic() > self._since + _UNPLACED_SECONDS:
            raise Unschedulable(f"{self._subject}: {failure}")


class Convergence:
    """The condition of `Service.wait_converged`, which documents the arguments and the errors."""

    def __init__(
        self,
        service: ServiceAccess,
        image: str | None,
        superseded: Collection[str],
        timeout: float,
        *,
        ends: Collection[str],
        to_complete: bool,
    ) -> None:
        self._service = service
        self._image = image
        self._superseded = superseded
        self._ends = ends
        self._to_complete = to_complete
        self._last = NotYet("")
        self._next_task_poll = -math.inf
        self._began = time.monotonic()
        self._node_ids: dict[str, str] = {}
        self._failure = ""
        self._ended_earlier: set[str] | None = None
        self._placement = PlacementWatch(service.cluster, f"service {service.name} does not converge")
        self._unhealthy = UnhealthyExits(service.cluster)
        self._ports = PortWatch(service, timeout)
        self._next_rules_poll = time.monotonic() + _RULES_POLL_SECONDS
        self._rejection = ""

    def __call__(self) -> Done[None] | NotYet:
        try:
            return self._poll()
        except api_errors() as error:
            return NotYet(one_line(error))

    def _poll(self) -> Done[None] | NotYet:
        cluster = self._service.cluster
        state = self._service.inspect()
        if conditions.is_updating(state) and time.monotonic() < self._next_task_poll:
            return self._last
        tasks = self._unhealthy.as_failed(state, self._service.tasks())
        down = conditions.nodes_down(cluster.api.nodes()) if conditions.stopping_tasks(tasks) else ()
        result = conditions.service_converged(
            state, tasks, self._image, superseded=self._superseded, down=down, ends=self._ends
        )
        if self._to_complete and not conditions.has_run_once(state, tasks):
            result = NotYet(f"it has not completed; {conditions.describe_tasks(tasks)}")
        if isinstance(result, Done):
            return result
        self._refuse_rejected_rules()
        self._refuse_failing_tasks(state, tasks)
        self._placement.check(tasks)
        self._ports.check(state, tasks)
        if any(task["Status"].get("Err") for task in tasks):
            # A long wait prints its reason, and an error may quote the task's command.
            result = NotYet(OutputFilter(state["Spec"], cluster.confidential).mask_known(result.reason))
        if not self._node_ids and time.monotonic() > self._began + _LONG_SECONDS:
            self._node_ids = cluster.node_ids()
        self._last = NotYet(conditions.with_node_names(result.reason, self._node_ids))
        self._next_task_poll = time.monotonic() + _TASK_POLL_SECONDS
        return self._last

    def _refuse_rejected_rules(self) -> None:
        if time.monotonic() < self._next_rules_poll:
            return
        rejection = rejected_rules(self._service.cluster)
        if rejection and self._rejection:
            raise OperationFailed(f"service {self._service.name} does not converge: {rejection}")
        self._rejection = rejection
        self._next_rules_poll = time.monotonic() + _RULES_POLL_SECONDS

    def _refuse_failing_tasks(self, state: ApiObject, tasks: Sequence[ApiObject]) -> None:
        if self._ended_earlier is None:
            self._ended_earlier = {task["ID"] for task in tasks if not conditions.is_live(task)}
        evidence = state, tasks, self._superseded, self._ended_earlier, self._service.cluster.api.tasks
        permanent = permanent_failure(*evidence)
        failure = permanent or slow_failure(*evidence)
        # A failure must be seen twice, because the managers may be about to create another task.
        if failure and failure == self._failure:
            error = OperationFailed if permanent else CannotConverge
            raise error(f"service {self._service.name} does not converge: {failure}")
        self._failure = failure

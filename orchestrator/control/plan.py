"""The input and output types of a controller."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TypeVar

from msgspec import Struct

from orchestrator.model.node import Node
from orchestrator.model.service import Service
from orchestrator.model.session import NodeObservation
from orchestrator.model.task import Task
from orchestrator.state.actions import Action, SetPendingReason
from orchestrator.state.cluster_state import ClusterState


class Plan(Struct, frozen=True):
    """Actions to propose now, and when to call again even if nothing changes."""

    actions: tuple[Action, ...] = ()
    wake_at: float | None = None
    """Seconds since the epoch; None = only when the state changes."""
    errors: tuple[str, ...] = ()
    """Why controllers' actions were skipped, for the log. Each entry is a bug in that controller."""


EMPTY_PLAN = Plan()


class ReconcileContext(Struct, frozen=True):
    """A controller's entire input: the state, the time, an id generator, and the nodes' reports to the leader."""

    state: ClusterState
    now: float
    """Seconds since the epoch."""
    new_id: Callable[[], str]
    observations: Mapping[str, NodeObservation]
    """By node id. Nodes that have not reported to this leader yet are absent."""
    leader_since: float
    """When this manager became leader, in seconds since the epoch. No heartbeat timeout starts earlier."""
    changed_since: int | None = None
    """`ClusterState.mutations` when the state last converged; None requests a full scan."""

    @property
    def services(self) -> Iterable[Service]:
        """The services to reconcile, oldest first."""
        services = self.state.services
        if self.changed_since is None:
            return services.values()
        changed = self.state.services_changed_since(self.changed_since)
        return _oldest_first(services[service_id] for service_id in changed if service_id in services)

    @property
    def services_with_tasks(self) -> Iterable[str]:
        """Ids of the services to reconcile, including removed ones that still have tasks."""
        if self.changed_since is None:
            return self.state.services_with_tasks()
        return self.state.services_changed_since(self.changed_since)

    @property
    def nodes_with_tasks(self) -> Iterable[str]:
        """Ids of the nodes whose tasks are to be reconciled, including removed nodes that still have tasks."""
        return (
            self.state.nodes_with_tasks()
            if self.changed_since is None
            else self.state.nodes_changed_since(self.changed_since)
        )

    @property
    def nodes_to_allocate(self) -> Iterable[Node]:
        """The nodes whose network attachments may have to change, oldest first."""
        nodes = self.state.nodes
        if self.changed_since is None:
            return nodes.values()
        changed = self.state.nodes_changed_since(self.changed_since)
        return _oldest_first(nodes[node_id] for node_id in changed if node_id in nodes)


_Timestamped = TypeVar("_Timestamped", bound=Service | Node)


def _oldest_first(changed: Iterable[_Timestamped]) -> list[_Timestamped]:
    """Sort into the state's order: a decision must not depend on which object changed last."""
    items = list(changed)
    items.reverse()
    return sorted(items, key=lambda item: item.created_at)


def planned(actions: Iterable[Action]) -> Plan:
    """A plan with these actions."""
    found = tuple(actions)
    return Plan(found) if found else EMPTY_PLAN


def set_pending_reason(task: Task, error: str) -> Iterator[Action]:
    """Report why the task is pending, unless its status already has that reason."""
    if task.status.error != error:
        yield SetPendingReason(task.id, error)


Controller = Callable[[ReconcileContext], Plan]


def merged(plans: Iterable[Plan]) -> Plan:
    """One plan with the actions of all, and the earliest of their wake-up times."""
    actions: list[Action] = []
    wake_at: float | None = None
    for plan in plans:
        if plan.actions:
            actions.extend(plan.actions)
        if plan.wake_at is not None and (wake_at is None or plan.wake_at < wake_at):
            wake_at = plan.wake_at
    return Plan(tuple(actions), wake_at) if actions or wake_at is not None else EMPTY_PLAN


def earliest(times: Iterable[float | None]) -> float | None:
    """The earliest of several wake-up times. None means never."""
    known = [time for time in times if time is not None]
    return min(known, default=None)

"""The leader's side of one agent's session: the assignments it has been sent, and what it is to be sent next.

Pure: no clock, no sockets.
"""

from collections.abc import Callable
from operator import attrgetter

from msgspec import Struct, field
from msgspec.structs import fields

from orchestrator.assignments.network_configuration import tasks_for
from orchestrator.manager.catalog_rules import Catalog, CatalogService
from orchestrator.model.deltas import ServiceDelta
from orchestrator.model.session import Assignments, AssignmentsDelta
from orchestrator.model.task import Task
from orchestrator.state.cluster_state import ClusterState

_AGENT_OWNED_FIELDS = ("status", "state_since", "running_since", "updated_at", "version")
_manager_fields_of = attrgetter(*(each.name for each in fields(Task) if each.name not in _AGENT_OWNED_FIELDS))
"""Gets all fields of a task except those that result from its own agent's reports."""


class AgentSession(Struct, eq=False):
    """The agent's view of its assignments, once it has read every message sent so far."""

    node_id: str
    _version: int = 0
    """`Catalog.version` at the last update."""
    equivalent_revisions: tuple[int, int] = (-1, -1)
    """The first and last network revision in which this node's configuration equals the one last sent."""
    _services: dict[str, int] = field(default_factory=dict)
    """The version last sent, by service id."""
    _nodes_version: int = 0
    _tasks: dict[str, Task] = field(default_factory=dict)
    """The task last sent, by id."""
    _other_fields: Assignments | None = None

    def next(
        self,
        catalog: Catalog,
        state: ClusterState,
        other_fields_for: Callable[[str], Assignments],
        *,
        is_heartbeat_due: bool,
    ) -> AssignmentsDelta | None:
        """The next delta; None if nothing has changed and no heartbeat is due.

        `other_fields_for` returns the node's assignments without tasks, peers, services and other nodes' DNS names.
        """
        if not catalog.is_consistent:
            return None
        tasks: tuple[Task, ...] = ()
        removed: tuple[str, ...] = ()
        other_fields, before = None, self._other_fields
        if before is None or catalog.has_node_changed_since(self.node_id, self._version):
            tasks, removed = self._next_tasks(state)
            other_fields = other_fields_for(self.node_id)
            self._other_fields, other_fields = other_fields, None if other_fields == before else other_fields
        have_networks_changed = other_fields is not None and (
            before is None or other_fields.network.networks != before.network.networks
        )
        services = self._next_services(catalog, have_networks_changed=have_networks_changed)
        nodes = None
        if self._nodes_version != catalog.nodes.version:
            nodes, self._nodes_version = catalog.nodes.delta_since(self._nodes_version), catalog.nodes.version
        self._version = catalog.version
        since = self.equivalent_revisions[0]
        # Before it stops a task, the agent waits for the revision that withdrew it.
        is_awaited = any(task.withdrawn_revision > since for task in self._tasks.values())
        if tasks or removed or other_fields or services or nodes or is_awaited:
            self.equivalent_revisions = (catalog.revision, catalog.revision)
            return AssignmentsDelta(catalog.revision, self._checksum, services, nodes, tasks, removed, other_fields)
        self.equivalent_revisions = (since, catalog.revision)
        # A heartbeat repeats the revision that the agent has, so that it need not reprogram the kernel.
        return AssignmentsDelta(since, self._checksum) if is_heartbeat_due else None

    @property
    def _checksum(self) -> int:
        return self._nodes_version + sum(self._services.values()) + sum(task.version for task in self._tasks.values())

    def _next_tasks(self, state: ClusterState) -> tuple[tuple[Task, ...], tuple[str, ...]]:
        assigned = {task.id: task for task in tasks_for(state, self.node_id)}
        updates = {key: task for key, task in assigned.items() if not _is_up_to_date(task, self._tasks.get(key))}
        removed = tuple(task_id for task_id in self._tasks if task_id not in assigned)
        for task_id in removed:
            del self._tasks[task_id]
        self._tasks.update(updates)
        return tuple(updates.values()), removed

    def _next_services(self, catalog: Catalog, *, have_networks_changed: bool) -> tuple[ServiceDelta, ...]:
        """The service deltas. If the node's set of networks has changed, every service is checked."""
        changed = None if have_networks_changed else catalog.services_changed_since(self._version)
        if changed is None:
            changed = dict.fromkeys((*self._services, *catalog.services))
        updates = []
        for service_id in changed:
            service, known = catalog.services.get(service_id), self._services.get(service_id, 0)
            if service is not None and self._is_relevant(service):
                if service.version != known:
                    updates.append(service.delta_since(known))
                    self._services[service_id] = service.version
            elif known:
                updates.append(ServiceDelta(service_id))
                del self._services[service_id]
        return tuple(updates)

    def _is_relevant(self, service: CatalogService) -> bool:
        attached = self._other_fields.network.networks if self._other_fields else ()
        return service.is_published or any(network.network_id in service.networks for network in attached)


def _is_up_to_date(task: Task, sent: Task | None) -> bool:
    """Whether the agent's copy of the task is current, apart from changes that the agent reported itself."""
    return sent is not None and (task is sent or _manager_fields_of(task) == _manager_fields_of(sent))

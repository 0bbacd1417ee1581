"""The full cluster state: objects, change tracking, copy-on-write drafts, and transactions.

**Invariant:** only `state.apply` writes, inside `transaction()`; all other code only reads. Objects are immutable: a
change replaces the object. Iteration is in insertion order, which is the same on every manager.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Protocol, Self, TypeVar, cast

from msgspec import Struct

from orchestrator.model.cluster import Cluster
from orchestrator.model.network import Network
from orchestrator.model.node import Node
from orchestrator.model.replacing import VERSION_FIELDS, equal_except, replace
from orchestrator.model.service import Service
from orchestrator.model.task import Task
from orchestrator.state.history import HISTORY_LENGTH, EventObject, ObjectChange, digest_after, without_payload
from orchestrator.state.levels import MIN_FEATURE_LEVEL
from orchestrator.state.objects import CONDITION, DELAYED, GLOBAL, NODE, SERVICE, UPDATING, ClusterObjects, Stored
from orchestrator.state.table import DirtySet, Identified, Item, Table


class MaterializedView(Protocol):
    """A materialized view of the state, maintained incrementally.

    `ClusterState.view` creates it empty, and passes it every existing object and then every write. It is neither
    replicated nor persisted.
    """

    def __init__(self) -> None: ...

    def on_write(self, before: Identified | None, after: Identified | None) -> None:
        """Process a write or its rollback. `before` is None for a creation, `after` for a deletion."""

    def refresh(self, state: ClusterObjects) -> None:
        """Finish the work that `on_write` deferred. Called before each read."""

    def draft(self) -> Self:
        """A copy-on-write copy, valid until this view changes."""


View = TypeVar("View", bound=MaterializedView)


class ClusterState(ClusterObjects):
    """The cluster's objects, with versioning and change tracking."""

    def __init__(self, level: int = MIN_FEATURE_LEVEL) -> None:
        super().__init__()
        self.index = 0
        """Incremented by every applied batch; the `version` of the objects that the batch wrote."""
        self.network_revision = 0
        """Advanced by every change to any node's data plane."""
        self.withdrawn_revision = 0
        """The network revision of the latest endpoint withdrawal, kept even after the task is removed."""
        self.level = level
        """The feature level that all managers support: see `state/levels.py`."""
        self.digest = ""
        """A hash chain over the effects of all applied batches: equal on replicas that applied the same log.

        A level change reseeds it from the whole state, because managers of two versions may hash different fields.
        """
        self.all_services_dirty_at = 0
        """`mutations` at the last write that may affect every service: the removal of a node, or a change to a network
        that all nodes are attached to."""
        self._changed_services = DirtySet()
        self._changed_nodes = DirtySet()
        self._undo: list[Callable[[], object]] | None = None
        self._written: dict[str, tuple[Identified | None, Identified | None]] = {}
        self._cluster_before: Cluster | None = None
        self._level_before = self.level
        self._changes = 0
        self.history: deque[ObjectChange] = deque(maxlen=HISTORY_LENGTH)
        """The recent changes for `docker events`, oldest first. Not replicated."""
        self._views: dict[type, MaterializedView] = {}
        self._parent: ClusterState | None = None
        """The parent state, if this is a draft."""
        self._draft_writes: list[tuple[Identified | None, Identified | None]] = []
        """Every write to this draft, as (before, after)."""

    # Change tracking: not replicated -------------------------------------------------------------------------

    def services_changed_since(self, mutations: int) -> list[str]:
        """Ids of the services that changed after `mutations`, or whose tasks or nodes did, most recent first.

        Services that depend on more than these changes are always included: those with an update in progress, an
        unassigned task, or a task in its restart delay.
        """
        changed = dict.fromkeys(self._changed_services.since(mutations))
        changed.update((service_id, None) for service_id in self._services.ids(CONDITION, UPDATING))
        changed.update((task.service_id, None) for task in self.unassigned_tasks)
        changed.update((task.service_id, None) for task in self._tasks.find(CONDITION, DELAYED))
        return list(changed)

    def nodes_changed_since(self, mutations: int) -> list[str]:
        """Ids of the nodes that changed after `mutations`, or whose tasks did, most recent first."""
        return list(self._changed_nodes.since(mutations))

    @property
    def base(self) -> "ClusterState":
        """The committed state below a draft; `self` if this is not a draft."""
        return self if self._parent is None else self._parent.base

    def view(self, kind: type[View]) -> View:
        """The materialized view of this type, built on first use and then maintained incrementally."""
        view = self._views.get(kind)
        if view is None and self._parent is not None:
            view = self._parent.view(kind).draft()
            for before, after in self._draft_writes:
                view.on_write(before, after)
        elif view is None:
            view = kind()
            for table in (self.nodes, self.networks, self.services, self.tasks):
                for item in table.values():
                    view.on_write(None, item)
        self._views[kind] = view
        view.refresh(self)
        return cast(View, view)

    def draft(self) -> "ClusterState":
        """A copy-on-write copy for dry runs, created in constant time and valid until this state changes."""
        draft = ClusterState()
        draft.index, draft.network_revision, draft.cluster = self.index, self.network_revision, self.cluster
        draft.withdrawn_revision, draft.digest, draft.level = self.withdrawn_revision, self.digest, self.level
        draft._nodes, draft._services, draft._tasks = self._nodes.draft(), self._services.draft(), self._tasks.draft()
        draft._networks, draft._secrets = self._networks.draft(), self._secrets.draft()
        draft._configs = self._configs.draft()
        draft.mutations, draft.all_services_dirty_at = self.mutations, self.all_services_dirty_at
        draft._changed_services, draft._changed_nodes = self._changed_services.draft(), self._changed_nodes.draft()
        draft._parent = self
        return draft

    # Writes: only for `state.apply` ------------------------------------------------------------------------

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Make the block's writes atomic: an exception rolls them all back."""
        if self._undo is not None:
            raise RuntimeError("transactions do not nest")
        self._undo = []
        self._written.clear()
        index, revision, withdrawn_revision = self.index, self.network_revision, self.withdrawn_revision
        self._cluster_before, self._level_before = self.cluster, self.level
        try:
            yield
        except BaseException:
            for step in reversed(self._undo):
                step()
            self.index, self.network_revision, self.withdrawn_revision = index, revision, withdrawn_revision
            self.cluster, self.level = self._cluster_before, self._level_before
            raise
        finally:
            self._undo = None

    def record_history(self, at: float) -> None:
        """Add the last transaction's changes to the digest and, with the batch's time, to the history."""
        revisions = (self.index, self.network_revision, self.withdrawn_revision)
        cluster = None if self.cluster is self._cluster_before else self.cluster
        written = [(item_id, after) for item_id, (_, after) in self._written.items()]
        if self.level == self._level_before:
            self.digest = digest_after(self.digest, revisions, cluster, written)
        else:
            everything = ((item.id, item) for table in self._tables.values() for item in table.items.values())
            self.digest = digest_after("", revisions, self.cluster, everything)
        for before, after in self._written.values():
            if isinstance(before, EventObject) or isinstance(after, EventObject):
                self._changes += 1
                change = cast("tuple[EventObject | None, EventObject | None]", (before, after))
                self.history.append(ObjectChange(self._changes, at, *map(without_payload, change)))
        self._untrack_removed()
        self._written.clear()

    def _untrack_removed(self) -> None:
        """Stop tracking changes of removed services and nodes that have no tasks left.

        This runs after the transaction has committed, because a rollback would restore them.
        """
        for before, after in self._written.values():
            if before is None or after is not None:
                continue
            service_id = before.service_id if isinstance(before, Task) else before.id
            node_id = before.node_id if isinstance(before, Task) else before.id
            if service_id not in self.services and not self._tasks.ids(SERVICE, service_id):
                self._changed_services.discard(service_id)
            if node_id not in self.nodes and not self._tasks.ids(NODE, node_id):
                self._changed_nodes.discard(node_id)

    def put(self, item: Stored) -> None:
        """Add an object, or replace the one with its id."""
        before = self._replace(item.id, item, type(item))
        if isinstance(item, Task) and isinstance(before, Task) and before.node_id not in ("", item.node_id):
            raise RuntimeError(f"task {item.id} may not move from node {before.node_id} to {item.node_id}")
        self._mark_dirty(before, item)

    def delete(self, item: Stored) -> None:
        """Delete an object. The tasks of a service or node remain until they are reaped.

        A rollback reinserts the object last. Every manager rejects the same batch, so the order stays the same on all.
        """
        self._replace(item.id, None, type(item))
        self._mark_dirty(item, None)

    def _mark_dirty(self, before: Stored | None, after: Stored | None) -> None:
        """Mark the services and nodes that a write affects as dirty."""
        item = before if after is None else after
        if isinstance(item, Task):
            self._changed_services.mark(item.service_id, self.mutations)
            if item.node_id:
                self._changed_nodes.mark(item.node_id, self.mutations)
        elif isinstance(item, Service):
            self._changed_services.mark(item.id, self.mutations)
        elif isinstance(item, Node):
            self._changed_nodes.mark(item.id, self.mutations)
            if after is None:
                # The node's addresses are now available to any service.
                self.all_services_dirty_at = self.mutations
            elif not equal_except(before, after, "gateways", "standalone_ip_ranges", *VERSION_FIELDS):
                service_ids = (task.service_id for task in self.tasks_on_node(item.id))
                for service_id in (*service_ids, *self._services.ids(CONDITION, GLOBAL)):
                    self._changed_services.mark(service_id, self.mutations)
        elif isinstance(item, Network):
            is_on_all_nodes = item.ingress or item.attachable
            if is_on_all_nodes and not equal_except(before, after, "last_address", *VERSION_FIELDS):
                self.all_services_dirty_at = self.mutations

    def _replace(self, item_id: str, after: Stored | None, kind: type[Stored]) -> Stored | None:
        if self._undo is None:
            raise RuntimeError("the state is written inside a transaction only")
        self.mutations += 1
        table = self._tables[kind]
        before: Stored | None = self._swap(table, item_id, after)
        self._undo.append(lambda: self._swap(table, item_id, before))
        first, _ = self._written.get(item_id, (before, None))
        self._written[item_id] = (first, after)
        return before

    def _swap(self, table: Table[Item], item_id: str, after: Item | None) -> Item | None:
        before = table.replace(item_id, after)
        for view in self._views.values():
            view.on_write(before, after)
        if self._parent is not None:
            self._draft_writes.append((before, after))
        return before


class ApplyContext(Struct):
    """The context of one batch's handlers: the state to modify, and the batch's version and time."""

    state: ClusterState
    at: float
    """The batch's time, seconds since the epoch."""
    index: int
    """The version every changed object gets."""

    def put(self, item: Stored, **fields: Any) -> None:
        """Store the object with these fields, and with the batch's version and time."""
        self.state.put(replace(item, **fields, version=self.index, updated_at=self.at))

    def bump_network_revision(self) -> int:
        """Record a change to some node's data plane. Returns the revision that contains the change.

        All changes of a batch share one revision, so a node that drops the old endpoint has the new one.
        """
        self.state.network_revision = self.index
        return self.index

"""The full cluster state: objects, change tracking, drafts for trying out actions, and transactions.

**Invariant:** only `state.apply` writes here, inside `transaction()`; all other code only reads. Objects are frozen: a
change replaces the object. Iteration follows insertion, which is the same on every manager.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Protocol, Self, TypeVar, cast

from msgspec import Struct

from orchestrator.model.cluster import Cluster
from orchestrator.model.network import Network
from orchestrator.model.node import Node
from orchestrator.model.replacing import STAMPS, replace, same_but
from orchestrator.model.service import Service
from orchestrator.model.task import Task
from orchestrator.state.history import LENGTH, Changed, Followed, digest_after, without_content
from orchestrator.state.levels import FIRST_LEVEL
from orchestrator.state.objects import CASE, EVERYWHERE, NODE, RESTING, SERVICE, UPDATING, ClusterObjects, Stored
from orchestrator.state.table import Identified, Item, RecentChanges, Table


class Derived(Protocol):
    """What a reader works out from the whole state once, and every later write keeps up to date.

    It begins empty, is told of every object there is, and then of every write. It is neither replicated nor stored.

    `ClusterState.derived` makes it.
    """

    def __init__(self) -> None: ...

    def follow(self, before: Identified | None, after: Identified | None) -> None:
        """Take note of a write, also of one that undoes another. None: the object was not there, or is gone."""

    def catch_up(self, state: ClusterObjects) -> None:
        """Do what `follow` has left to do. This is called before each use."""

    def draft(self) -> Self:
        """One that goes its own way from here, and holds until this one changes."""


Kept = TypeVar("Kept", bound=Derived)


class ClusterState(ClusterObjects):
    """The objects, with their version and what has changed."""

    def __init__(self, level: int = FIRST_LEVEL) -> None:
        super().__init__()
        self.index = 0
        """Raised by every applied batch; the `version` of what that batch changed."""
        self.network_revision = 0
        """Raised by every change to any node's data plane."""
        self.withdrawn_revision = 0
        """The network revision of the latest withdrawal of an endpoint. It stays when the task is removed."""
        self.level = level
        """Which changes all managers understand: see `state/levels.py`."""
        self.digest = ""
        """A hash chain over the effects of all applied batches: equal on managers that applied the same.

        It begins anew with the whole state when the level rises: managers of two versions may hash different fields.
        """
        self.changed_for_all_services = 0
        """The latest write that may concern every service: a node was removed, or a network that all nodes carry has
        changed."""
        self._changed_services = RecentChanges()
        self._changed_nodes = RecentChanges()
        self._undo: list[Callable[[], object]] | None = None
        self._written: dict[str, tuple[Identified | None, Identified | None]] = {}
        self._cluster_before: Cluster | None = None
        self._level_before = self.level
        self._changes = 0
        self.history: deque[Changed] = deque(maxlen=LENGTH)
        """The latest changes that `docker events` shows, oldest first: this manager's own memory."""
        self._derived: dict[type, Derived] = {}
        self._below: ClusterState | None = None
        """The state that this is a draft of."""
        self._drafted: list[tuple[Identified | None, Identified | None]] = []
        """Every write to a draft: objects before and after."""

    # What has changed: this manager's own memory -------------------------------------------------------------

    def services_changed_since(self, mutations: int) -> list[str]:
        """Ids of the services that have changed since, or whose tasks or nodes have, the latest first.

        Always among them are those that something else may concern: services with a running update, with a task that
        waits for a node, or with one that rests before it starts.
        """
        changed = dict.fromkeys(self._changed_services.since(mutations))
        changed.update((service_id, None) for service_id in self._services.ids(CASE, UPDATING))
        changed.update((task.service_id, None) for task in self.waiting_tasks)
        changed.update((task.service_id, None) for task in self._tasks.under(CASE, RESTING))
        return list(changed)

    def nodes_changed_since(self, mutations: int) -> list[str]:
        """Ids of the nodes that have changed since, or whose tasks have, the latest first."""
        return list(self._changed_nodes.since(mutations))

    @property
    def base(self) -> "ClusterState":
        """The state that this is a draft of; itself when it is none."""
        return self if self._below is None else self._below.base

    def derived(self, kind: type[Kept]) -> Kept:
        """What a reader of that kind makes of this state. It is made once, and then kept up to date."""
        made = self._derived.get(kind)
        if made is None and self._below is not None:
            made = self._below.derived(kind).draft()
            for before, after in self._drafted:
                made.follow(before, after)
        elif made is None:
            made = kind()
            for table in (self.nodes, self.networks, self.services, self.tasks):
                for item in table.values():
                    made.follow(None, item)
        self._derived[kind] = made
        made.catch_up(self)
        return cast(Kept, made)

    def draft(self) -> "ClusterState":
        """A state to try actions on. Making it costs nothing, and it holds until this state changes."""
        draft = ClusterState()
        draft.index, draft.network_revision, draft.cluster = self.index, self.network_revision, self.cluster
        draft.withdrawn_revision, draft.digest, draft.level = self.withdrawn_revision, self.digest, self.level
        draft._nodes, draft._services, draft._tasks = self._nodes.draft(), self._services.draft(), self._tasks.draft()
        draft._networks, draft._secrets = self._networks.draft(), self._secrets.draft()
        draft._configs = self._configs.draft()
        draft.mutations, draft.changed_for_all_services = self.mutations, self.changed_for_all_services
        draft._changed_services, draft._changed_nodes = self._changed_services.draft(), self._changed_nodes.draft()
        draft._below = self
        return draft

    # Writing: for `state.apply` alone ----------------------------------------------------------------------

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """All writes inside take effect; none does if an exception leaves the block."""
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

    def remember(self, at: float) -> None:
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
            if isinstance(before, Followed) or isinstance(after, Followed):
                self._changes += 1
                change = cast("tuple[Followed | None, Followed | None]", (before, after))
                self.history.append(Changed(self._changes, at, *map(without_content, change)))
        self._forget_what_is_gone()
        self._written.clear()

    def _forget_what_is_gone(self) -> None:
        """A service or node that is gone with its last task needs no second look.

        This waits until the transaction has taken effect: it might have been undone.
        """
        for before, after in self._written.values():
            if before is None or after is not None:
                continue
            service_id = before.service_id if isinstance(before, Task) else before.id
            node_id = before.node_id if isinstance(before, Task) else before.id
            if service_id not in self.services and not self._tasks.ids(SERVICE, service_id):
                self._changed_services.forget(service_id)
            if node_id not in self.nodes and not self._tasks.ids(NODE, node_id):
                self._changed_nodes.forget(node_id)

    def put(self, item: Stored) -> None:
        """Add an object, or replace the one with its id."""
        before = self._replace(item.id, item, type(item))
        if isinstance(item, Task) and isinstance(before, Task) and before.node_id not in ("", item.node_id):
            raise RuntimeError(f"task {item.id} may not move from node {before.node_id} to {item.node_id}")
        self._note(before, item)

    def delete(self, item: Stored) -> None:
        """Forget an object. The tasks of a service or node stay until they are reaped.

        If this is undone, it comes back as the youngest. Every manager refuses the same batch, so all agree.
        """
        self._replace(item.id, None, type(item))
        self._note(item, None)

    def _note(self, before: Stored | None, after: Stored | None) -> None:
        """Note whom the latest write concerns."""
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
                # Its addresses are free for any service.
                self.changed_for_all_services = self.mutations
            elif not same_but(before, after, "gateways", "attachment_ranges", *STAMPS):
                on_it = (task.service_id for task in self.tasks_on_node(item.id))
                for service_id in (*on_it, *self._services.ids(CASE, EVERYWHERE)):
                    self._changed_services.mark(service_id, self.mutations)
        elif isinstance(item, Network):
            is_everywhere = item.ingress or item.attachable
            if is_everywhere and not same_but(before, after, "last_address", *STAMPS):
                self.changed_for_all_services = self.mutations

    def _replace(self, item_id: str, after: Stored | None, kind: type[Stored]) -> Stored | None:
        if self._undo is None:
            raise RuntimeError("the state is written inside a transaction only")
        self.mutations += 1
        table = self._tables[kind]
        before: Stored | None = self._exchange(table, item_id, after)
        self._undo.append(lambda: self._exchange(table, item_id, before))
        first, _ = self._written.get(item_id, (before, None))
        self._written[item_id] = (first, after)
        return before

    def _exchange(self, table: Table[Item], item_id: str, after: Item | None) -> Item | None:
        before = table.replace(item_id, after)
        for derived in self._derived.values():
            derived.follow(before, after)
        if self._below is not None:
            self._drafted.append((before, after))
        return before


class Change(Struct):
    """What the handlers of one batch share: the state to change, with the batch's version and time."""

    state: ClusterState
    at: float
    """The batch's time, seconds since the epoch."""
    index: int
    """The version every changed object gets."""

    def put(self, item: Stored, **fields: Any) -> None:
        """Store the object with these fields, and with the batch's version and time."""
        self.state.put(replace(item, **fields, version=self.index, updated_at=self.at))

    def touch_network(self) -> int:
        """Note that some node's data plane must change. Returns the revision that contains the change.

        All changes of a batch share one revision, so a node that drops the old endpoint has the new one.
        """
        self.state.network_revision = self.index
        return self.index

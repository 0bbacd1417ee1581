"""The catalog of services and nodes that agents receive, computed once for all agents.

Every service has a version here. A session that has the previous version gets the delta, which is the same object for
all sessions, so that it is encoded once. Any other session gets the full service.

Pure: no clock, no sockets.
"""

from collections.abc import Iterable
from itertools import takewhile

from msgspec import Struct, field

from orchestrator.assignments.dns_records import dns_records_of_service
from orchestrator.assignments.network_configuration import down_nodes, load_balanced_service, peers
from orchestrator.model.cluster import Cluster
from orchestrator.model.deltas import NodesDelta, Records, ServiceDelta, compute_delta, networks_of, service_records
from orchestrator.model.network import Network, Peer
from orchestrator.model.node import Node
from orchestrator.model.replacing import VERSION_FIELDS, equal_except
from orchestrator.model.service import Service
from orchestrator.model.task import Task
from orchestrator.state.cluster_state import ClusterState

CHUNK_SIZE = 300
"""Tasks processed per event loop iteration: about 10 ms of work, against an election timeout of 500 ms."""
TOMBSTONES_MAX = 1000
"""Tombstones kept for removed services, for sessions that have not received the removal yet."""


class CatalogService(Struct):
    """One service, as it is sent to nodes."""

    service_id: str
    version: int = 0
    records: Records = field(default_factory=dict)
    is_published: bool = False
    """Whether the service publishes ingress ports, and so is sent to every node."""
    networks: frozenset[str] = frozenset()
    _previous_version: int = 0
    _delta: ServiceDelta | None = None
    _full: ServiceDelta | None = None

    def update(self, records: Records, version: int, *, is_published: bool) -> None:
        """Store `records` as this version."""
        self._previous_version, self._full = self.version, None
        self._delta = (
            compute_delta(self.service_id, version, records, self.records, self.version) if self.version else None
        )
        self.version, self.records = version, records
        self.is_published, self.networks = is_published, networks_of(records)

    def delta_since(self, version: int) -> ServiceDelta:
        """The change for a session that has this version; 0 means that it has none."""
        if version and version == self._previous_version and self._delta is not None:
            return self._delta
        if self._full is None:
            self._full = compute_delta(self.service_id, self.version, self.records)
        return self._full


class CatalogNodes(Struct):
    """The peer list that every node receives."""

    version: int = 0
    peers: dict[str, Peer] = field(default_factory=dict)
    down: tuple[str, ...] = ()
    _delta: NodesDelta = field(default_factory=lambda: NodesDelta(0))
    _full: NodesDelta | None = None

    def update(self, found: dict[str, Peer], down: tuple[str, ...], version: int) -> bool:
        """Store the peers as this version if they have changed; returns whether they have."""
        if (found, down) == (self.peers, self.down) and self.version:
            return False
        updated = tuple(peer for node_id, peer in found.items() if self.peers.get(node_id) != peer)
        removed = tuple(node_id for node_id in self.peers if node_id not in found)
        self._delta, self._full = NodesDelta(version, self.version, updated, removed, down), None
        self.version, self.peers, self.down = version, found, down
        return True

    def delta_since(self, version: int) -> NodesDelta:
        if version and version == self._delta.base_version:
            return self._delta
        if self._full is None:
            self._full = NodesDelta(self.version, 0, tuple(self.peers.values()), (), self.down)
        return self._full


class Catalog:
    """The data that all nodes share, as of the last `sync` that returned True."""

    def __init__(self) -> None:
        self.revision = 0
        """The catalog is at least as recent as this network revision."""
        self.services: dict[str, CatalogService] = {}
        self.nodes = CatalogNodes()
        self._is_synced = False
        self._settings_version = 0
        """The version at which the settings last changed that all nodes get in `AssignmentsDelta.other_fields`."""
        self._node_versions: dict[str, int] = {}
        """By node id: the version of the last change to the node or one of its tasks."""
        self.version = 0
        """The highest version issued."""
        self._state: ClusterState | None = None
        self._mutations = -1
        self._cached_services: dict[str, tuple[Service | None, list[Task]]] = {}
        """Each service and its tasks, as of its last computation."""
        self._dirty: dict[str, bool] = {}
        """Ids of the services to check. True forces recomputation even if the service and its tasks are unchanged."""
        self._compacted_version = 0
        """The version of the most recently discarded tombstone."""
        self._changed: dict[str, int] = {}
        """Version by service id, including tombstones, most recent last."""
        self._cached_nodes: dict[str, Node] = {}
        self._cached_networks: dict[str, Network] = {}
        self._cached_settings: tuple[Cluster | None, tuple[str, ...]] = (None, ())

    @property
    def is_consistent(self) -> bool:
        """Whether the catalog is consistent and may be sent.

        It is not between two chunks of `sync`: an agent would receive a service's change with the preceding revision.
        Having acknowledged that revision, it would seem to have applied the change already.
        """
        return self._is_synced and not self._dirty

    def services_changed_since(self, version: int) -> Iterable[str] | None:
        """Ids of the services with a later version, including removed ones; None if the tombstones were discarded."""
        if version < self._compacted_version:
            return None
        return takewhile(lambda service_id: self._changed[service_id] > version, reversed(self._changed))

    def has_node_changed_since(self, node_id: str, version: int) -> bool:
        """Whether the node, one of its tasks or the shared settings have changed after `version`.

        The result is as of the last `sync`: otherwise a change could be sent with an already acknowledged revision.
        """
        return max(self._node_versions.get(node_id, 0), self._settings_version) > version

    def sync(self, state: ClusterState) -> bool:
        """Process one chunk of state changes. Returns True when caught up; otherwise call it again soon."""
        if state is not self._state:
            self._reset(state)
        if state.mutations != self._mutations or state.cluster is not self._cached_settings[0]:
            # Writes to the cluster object do not count in `mutations`.
            self._find_changes(state)
        done = 0
        while self._dirty and done < CHUNK_SIZE:
            service_id = next(iter(self._dirty))
            done += 1 + self._recompute(state, service_id, is_forced=self._dirty.pop(service_id))
        if self._dirty:
            return False
        self.revision, self._is_synced = state.network_revision, True
        return True

    def _reset(self, state: ClusterState) -> None:
        self._state, self._mutations, self._is_synced = state, -1, False
        self._cached_nodes, self._cached_networks, self._cached_settings = {}, {}, (None, ())
        self._dirty = dict.fromkeys((*self._cached_services, *state.services, *state.services_with_tasks()), True)

    def _find_changes(self, state: ClusterState) -> None:
        """Mark the entries that must be recomputed."""
        self.version += 1
        for service_id in state.services_changed_since(self._mutations):
            self._dirty.setdefault(service_id, False)
        self._node_versions.update(dict.fromkeys(state.nodes_changed_since(self._mutations), self.version))
        if len(self._node_versions) > 2 * len(state.nodes):
            self._node_versions = {key: version for key, version in self._node_versions.items() if key in state.nodes}
        # The state stops tracking a removed service once its last task is removed.
        self._dirty.update((key, True) for key in self._cached_services if key not in state.services)
        self._find_node_changes(state)
        self._find_network_changes(state)
        settings = (state.cluster, tuple(node.management_address for node in state.managers))
        if settings != self._cached_settings:
            self._settings_version = self.version
        self._cached_settings = settings
        self._mutations = state.mutations

    def _find_node_changes(self, state: ClusterState) -> None:
        known, self._cached_nodes = self._cached_nodes, dict(state.nodes)
        both = ((node_id, known.get(node_id), state.nodes.get(node_id)) for node_id in {**known, **state.nodes})
        changed = [
            node_id
            for node_id, before, after in both
            if before is not after and _shared_fields(before) != _shared_fields(after)
        ]
        for node_id in changed:
            self._dirty.update((task.service_id, True) for task in state.tasks_on_node(node_id))
        if changed:
            found = {peer.node_id: peer for peer in peers(state)}
            self.version += self.nodes.update(found, down_nodes(state), self.version + 1)

    def _find_network_changes(self, state: ClusterState) -> None:
        known, self._cached_networks = self._cached_networks, dict(state.networks)
        both = ((network, state.networks.get(key)) for key, network in known.items())
        changed = [before for before, after in both if not equal_except(before, after, "last_address", *VERSION_FIELDS)]
        if changed:
            self._settings_version = self.version
        fresh = [network for key, network in state.networks.items() if key not in known]
        if any(network.ingress for network in (*changed, *fresh)):
            self._dirty.update(dict.fromkeys((*state.services, *state.services_with_tasks()), True))

    def _recompute(self, state: ClusterState, service_id: str, *, is_forced: bool) -> int:
        """Recompute the service's entry; returns the number of tasks processed."""
        service, tasks = state.services.get(service_id), state.tasks_of_service(service_id)
        if self._cached_services.get(service_id, (None, [])) == (service, tasks) and not is_forced:
            return 0
        self._cached_services[service_id] = (service, tasks)
        if service is None and not tasks:
            del self._cached_services[service_id]
        balanced = load_balanced_service(state, service_id)
        records = service_records(balanced, *dns_records_of_service(state, service_id))
        shared = self.services.get(service_id) or CatalogService(service_id)
        if records != shared.records:
            self.version += 1
            self._changed.pop(service_id, None)
            self._changed[service_id] = self.version
            self.services[service_id] = shared
            shared.update(records, self.version, is_published=balanced is not None and bool(balanced.ports))
            if not records:
                del self.services[service_id]
                self._compact_tombstones()
        return len(tasks)

    def _compact_tombstones(self) -> None:
        if len(self._changed) > len(self.services) + TOMBSTONES_MAX:
            oldest = next(service_id for service_id in self._changed if service_id not in self.services)
            self._compacted_version = self._changed.pop(oldest)


def _shared_fields(node: Node | None) -> tuple[object, ...] | None:
    """The node's fields that affect other nodes, through the peer list or through its tasks' services."""
    if node is None:
        return None
    return node.state, node.is_leaving, node.address, node.description, node.standalone_ip_ranges

"""The catalog of services and nodes that agents receive, computed once for all agents.

Every service has a version here. A session that has the previous version gets the delta, which is the same object for
all sessions, so that it is encoded once. Any other session gets the full service.

Pure: no clock, no sockets.
"""

from collections.abc import Iterable
from itertools import takewhile

from msgspec import Struct, field

from orchestrator.assignments.names import names_of_service
from orchestrator.assignments.network_configuration import balanced_service, down_nodes, peers
from orchestrator.model.cluster import Cluster
from orchestrator.model.differences import Facts, NodesChange, ServiceChange, difference, facts_of, networks_of
from orchestrator.model.network import Network, Peer
from orchestrator.model.node import Node
from orchestrator.model.replacing import STAMPS, same_but
from orchestrator.model.service import Service
from orchestrator.model.task import Task
from orchestrator.state.cluster_state import ClusterState

PORTION = 300
"""Tasks whose services are worked out at once: some 10 ms of work. An election begins after 500."""
GONE_MAX = 1000
"""Removed services that are remembered, for sessions that have yet to hear of it."""


class CatalogService(Struct):
    """One service as nodes are told of it."""

    service_id: str
    version: int = 0
    facts: Facts = field(default_factory=dict)
    is_published: bool = False
    """Whether every node is told: its ports are open on all of them."""
    networks: frozenset[str] = frozenset()
    _before: int = 0
    _change: ServiceChange | None = None
    _whole: ServiceChange | None = None

    def become(self, facts: Facts, version: int, *, is_published: bool) -> None:
        """Take over the facts as that version."""
        self._before, self._whole = self.version, None
        self._change = difference(self.service_id, version, facts, self.facts, self.version) if self.version else None
        self.version, self.facts = version, facts
        self.is_published, self.networks = is_published, networks_of(facts)

    def change_since(self, version: int) -> ServiceChange:
        """What a session is to be told that has this version; 0: none."""
        if version and version == self._before and self._change is not None:
            return self._change
        if self._whole is None:
            self._whole = difference(self.service_id, self.version, self.facts)
        return self._whole


class CatalogNodes(Struct):
    """The nodes, as all of them are told."""

    version: int = 0
    peers: dict[str, Peer] = field(default_factory=dict)
    down: tuple[str, ...] = ()
    _change: NodesChange = field(default_factory=lambda: NodesChange(0))
    _whole: NodesChange | None = None

    def become(self, found: dict[str, Peer], down: tuple[str, ...], version: int) -> bool:
        """Take over what is true now, as that version if it is news; returns whether it is."""
        if (found, down) == (self.peers, self.down) and self.version:
            return False
        news = tuple(peer for node_id, peer in found.items() if self.peers.get(node_id) != peer)
        gone = tuple(node_id for node_id in self.peers if node_id not in found)
        self._change, self._whole = NodesChange(version, self.version, news, gone, down), None
        self.version, self.peers, self.down = version, found, down
        return True

    def change_since(self, version: int) -> NodesChange:
        if version and version == self._change.since:
            return self._change
        if self._whole is None:
            self._whole = NodesChange(self.version, 0, tuple(self.peers.values()), (), self.down)
        return self._whole


class Catalog:
    """What nodes are told alike, as of the last `follow` that returned true."""

    def __init__(self) -> None:
        self.revision = 0
        """The network revision that all of it has at least."""
        self.services: dict[str, CatalogService] = {}
        self.nodes = CatalogNodes()
        self._is_known = False
        self._settings_version = 0
        """When something has changed that every node is told in `Difference.rest`."""
        self._node_versions: dict[str, int] = {}
        """By node id: when the node or one of its tasks has last changed."""
        self.version = 0
        """The latest of all versions."""
        self._state: ClusterState | None = None
        self._mutations = -1
        self._known: dict[str, tuple[Service | None, list[Task]]] = {}
        """Every service with its tasks, as they were when it was worked out."""
        self._due: dict[str, bool] = {}
        """Ids of the services to look at. True: work them out anew, even if neither they nor their tasks changed."""
        self._forgotten = 0
        """The latest version of a removed service that is no longer remembered."""
        self._changed: dict[str, int] = {}
        """Version by id of every service that nodes are told of or were, the latest last."""
        self._known_nodes: dict[str, Node] = {}
        self._known_networks: dict[str, Network] = {}
        self._known_settings: tuple[Cluster | None, tuple[str, ...]] = (None, ())

    @property
    def is_known(self) -> bool:
        """Whether anything can be told now.

        Not between two parts of `follow`: an agent would get a service's change with the revision before it. It would
        then seem to know of the change already, because it has acknowledged that revision.
        """
        return self._is_known and not self._due

    def services_changed_since(self, version: int) -> Iterable[str] | None:
        """Ids of the services with a later version, those that are gone included. None: nobody remembers."""
        if version < self._forgotten:
            return None
        return takewhile(lambda service_id: self._changed[service_id] > version, reversed(self._changed))

    def has_node_changed_since(self, node_id: str, version: int) -> bool:
        """Whether the node, one of its tasks or what every node is told has changed since.

        As of `follow`, not of now: the agent would get the change with a revision that it may have acknowledged.
        """
        return max(self._node_versions.get(node_id, 0), self._settings_version) > version

    def follow(self, state: ClusterState) -> bool:
        """Take note of what has changed. Returns whether that was all: if not, call again soon."""
        if state is not self._state:
            self._begin(state)
        if state.mutations != self._mutations or state.cluster is not self._known_settings[0]:
            # A write to the cluster's record is no mutation.
            self._look(state)
        done = 0
        while self._due and done < PORTION:
            service_id = next(iter(self._due))
            done += 1 + self._renew(state, service_id, is_forced=self._due.pop(service_id))
        if self._due:
            return False
        self.revision, self._is_known = state.network_revision, True
        return True

    def _begin(self, state: ClusterState) -> None:
        self._state, self._mutations, self._is_known = state, -1, False
        self._known_nodes, self._known_networks, self._known_settings = {}, {}, (None, ())
        self._due = dict.fromkeys((*self._known, *state.services, *state.services_with_tasks()), True)

    def _look(self, state: ClusterState) -> None:
        """Find out what is to be worked out anew."""
        self.version += 1
        for service_id in state.services_changed_since(self._mutations):
            self._due.setdefault(service_id, False)
        self._node_versions.update(dict.fromkeys(state.nodes_changed_since(self._mutations), self.version))
        if len(self._node_versions) > 2 * len(state.nodes):
            self._node_versions = {key: version for key, version in self._node_versions.items() if key in state.nodes}
        # The state forgets a service that is gone with its last task.
        self._due.update((key, True) for key in self._known if key not in state.services)
        self._look_at_nodes(state)
        self._look_at_networks(state)
        settings = (state.cluster, tuple(node.management_address for node in state.managers))
        if settings != self._known_settings:
            self._settings_version = self.version
        self._known_settings = settings
        self._mutations = state.mutations

    def _look_at_nodes(self, state: ClusterState) -> None:
        known, self._known_nodes = self._known_nodes, dict(state.nodes)
        both = ((node_id, known.get(node_id), state.nodes.get(node_id)) for node_id in {**known, **state.nodes})
        seen = [node_id for node_id, before, after in both if before is not after and _seen(before) != _seen(after)]
        for node_id in seen:
            self._due.update((task.service_id, True) for task in state.tasks_on_node(node_id))
        if seen:
            found = {peer.node_id: peer for peer in peers(state)}
            self.version += self.nodes.become(found, down_nodes(state), self.version + 1)

    def _look_at_networks(self, state: ClusterState) -> None:
        known, self._known_networks = self._known_networks, dict(state.networks)
        both = ((network, state.networks.get(key)) for key, network in known.items())
        changed = [before for before, after in both if not same_but(before, after, "last_address", *STAMPS)]
        if changed:
            self._settings_version = self.version
        fresh = [network for key, network in state.networks.items() if key not in known]
        if any(network.ingress for network in (*changed, *fresh)):
            self._due.update(dict.fromkeys((*state.services, *state.services_with_tasks()), True))

    def _renew(self, state: ClusterState, service_id: str, *, is_forced: bool) -> int:
        """Work out the service; returns how many tasks had to be looked at."""
        service, tasks = state.services.get(service_id), state.tasks_of_service(service_id)
        if self._known.get(service_id, (None, [])) == (service, tasks) and not is_forced:
            return 0
        self._known[service_id] = (service, tasks)
        if service is None and not tasks:
            del self._known[service_id]
        balanced = balanced_service(state, service_id)
        facts = facts_of(balanced, *names_of_service(state, service_id))
        shared = self.services.get(service_id) or CatalogService(service_id)
        if facts != shared.facts:
            self.version += 1
            self._changed.pop(service_id, None)
            self._changed[service_id] = self.version
            self.services[service_id] = shared
            shared.become(facts, self.version, is_published=balanced is not None and bool(balanced.ports))
            if not facts:
                del self.services[service_id]
                self._forget_long_gone()
        return len(tasks)

    def _forget_long_gone(self) -> None:
        if len(self._changed) > len(self.services) + GONE_MAX:
            oldest = next(service_id for service_id in self._changed if service_id not in self.services)
            self._forgotten = self._changed.pop(oldest)


def _seen(node: Node | None) -> tuple[object, ...] | None:
    """What of a node others are told, by itself or with the services of its tasks."""
    return None if node is None else (node.state, node.is_leaving, node.address, node.description)

"""Reassembles a node's assignments from the leader's deltas.

Each agent reassembles the deltas that it receives. The leader does so on behalf of agents without delta support.
"""

from collections.abc import Mapping

from msgspec import Struct, field

from orchestrator.model.deltas import NAME, TASK, NodesChange, Records, ServiceChange, apply_delta, balanced_service_of
from orchestrator.model.names import DnsZone, ServiceRecords, TaskRecords
from orchestrator.model.network import BalancedService, NetworkConfiguration, Peer, other_peers
from orchestrator.model.replacing import replace
from orchestrator.model.session import Assignments, Difference
from orchestrator.model.task import Task


class MissedDelta(Exception):
    """The agent has missed a delta that the leader sent."""


class _Names(Struct):
    """The DNS records of one service on one network."""

    services: list[ServiceRecords] = field(default_factory=list)
    tasks: list[tuple[str, TaskRecords]] = field(default_factory=list)
    """(task id, DNS record) pairs."""


class _Service(Struct):
    version: int
    records: Records
    balanced: BalancedService | None
    names: Mapping[str, _Names]
    """Keyed by network id."""


class AssignmentAssembler(Struct, eq=False):
    """The assignments that one agent has accumulated during a session."""

    node_id: str
    address: str
    _services: dict[str, _Service] = field(default_factory=dict)
    _nodes: int = 0
    _peers: dict[str, Peer] = field(default_factory=dict)
    _others: tuple[Peer, ...] = ()
    _down: tuple[str, ...] = ()
    _tasks: dict[str, Task] = field(default_factory=dict)
    _names: dict[str, DnsZone] = field(default_factory=dict)
    """Cache of DNS zones by network id, without clients. An entry is invalidated when one of its services changes."""
    _rest: Assignments | None = None

    def apply(self, difference: Difference) -> Assignments:
        """Apply a delta and return the complete assignments. Raises `MissedDelta`, which requires a new session."""
        for change in difference.services:
            self._apply_service(change)
        if difference.nodes is not None:
            self._apply_nodes(difference.nodes)
        for task_id in difference.gone_tasks:
            self._tasks.pop(task_id, None)
        self._tasks.update((task.id, task) for task in difference.tasks)
        self._rest = difference.rest or self._rest
        if self._rest is None or self._checksum != difference.checksum:
            raise MissedDelta(f"the assignments of revision {difference.revision} are incomplete")
        return replace(
            self._rest,
            tasks=tuple(self._tasks.values()),
            network=self._network(difference.revision, self._rest.network),
            term=difference.term,
        )

    @property
    def _checksum(self) -> int:
        services = sum(service.version for service in self._services.values())
        return self._nodes + services + sum(task.version for task in self._tasks.values())

    def _apply_service(self, change: ServiceChange) -> None:
        known = self._services.pop(change.service_id, None)
        if change.since and (known is None or known.version != change.since):
            raise MissedDelta(f"an earlier change of service {change.service_id} is missing")
        names: Mapping[str, _Names] = {}
        if change.version:
            records = apply_delta(change, known.records if known else {})
            names = _names_in(records)
            self._services[change.service_id] = _Service(change.version, records, balanced_service_of(records), names)
        for network_id in (*names, *(known.names if known else ())):
            self._names.pop(network_id, None)

    def _apply_nodes(self, change: NodesChange) -> None:
        if change.since not in (0, self._nodes):
            raise MissedDelta("an earlier change of the nodes is missing")
        if not change.since:
            self._peers.clear()
        for node_id in change.gone:
            self._peers.pop(node_id, None)
        self._peers.update((peer.node_id, peer) for peer in change.peers)
        self._nodes, self._down = change.version, change.down
        ordered = sorted(self._peers.values(), key=lambda peer: peer.node_id)
        self._others = other_peers(ordered, self.node_id, self.address)

    def _network(self, revision: int, own: NetworkConfiguration) -> NetworkConfiguration:
        balanced = [service.balanced for _, service in sorted(self._services.items())]
        return replace(
            own,
            revision=revision,
            peers=self._others,
            services=tuple(service for service in balanced if service is not None),
            names=tuple(replace(self._zone_of(names), clients=names.clients) for names in own.names),
            down=self._down,
        )

    def _zone_of(self, names: DnsZone) -> DnsZone:
        if names.network_id not in self._names:
            on_network = [found for each in self._services.values() if (found := each.names.get(names.network_id))]
            services = [named for found in on_network for named in found.services]
            tasks = [item for found in on_network for item in found.tasks]
            self._names[names.network_id] = replace(
                names,
                services=tuple(sorted(services, key=lambda named: named.name)),
                tasks=tuple(named for _, named in sorted(tasks, key=lambda item: item[0])),
                clients=(),
            )
        return self._names[names.network_id]


def _names_in(records: Records) -> dict[str, _Names]:
    found: dict[str, _Names] = {}
    for key, fact in records.items():
        if key[0] == NAME and isinstance(fact, ServiceRecords):
            found.setdefault(key[1], _Names()).services.append(fact)
        elif key[0] == TASK and isinstance(fact, TaskRecords):
            found.setdefault(key[1], _Names()).tasks.append((key[2], fact))
    return found

"""Reassembles a node's assignments from the leader's deltas.

Each agent reassembles the deltas that it receives. The leader does so on behalf of agents without delta support.
"""

from collections.abc import Mapping

from msgspec import Struct, field

from orchestrator.model.deltas import (
    SERVICE_DNS,
    TASK_DNS,
    NodesDelta,
    Records,
    ServiceDelta,
    apply_delta,
    load_balanced_service_of,
)
from orchestrator.model.dns_records import DnsZone, ServiceRecords, TaskRecords
from orchestrator.model.network import LoadBalancedService, NetworkConfiguration, Peer, other_peers
from orchestrator.model.replacing import replace
from orchestrator.model.session import Assignments, AssignmentsDelta
from orchestrator.model.task import Task


class MissedDelta(Exception):
    """The agent has missed a delta that the leader sent."""


class _DnsRecords(Struct):
    """The DNS records of one service on one network."""

    services: list[ServiceRecords] = field(default_factory=list)
    tasks: list[tuple[str, TaskRecords]] = field(default_factory=list)
    """(task id, DNS record) pairs."""


class _Service(Struct):
    version: int
    records: Records
    balanced: LoadBalancedService | None
    dns_records: Mapping[str, _DnsRecords]
    """Keyed by network id."""


class AssignmentAssembler(Struct, eq=False):
    """The assignments that one agent has accumulated during a session."""

    node_id: str
    address: str
    _services: dict[str, _Service] = field(default_factory=dict)
    _nodes_version: int = 0
    _peers: dict[str, Peer] = field(default_factory=dict)
    _others: tuple[Peer, ...] = ()
    _down: tuple[str, ...] = ()
    _tasks: dict[str, Task] = field(default_factory=dict)
    _zones: dict[str, DnsZone] = field(default_factory=dict)
    """Cache of DNS zones by network id, without clients. An entry is invalidated when one of its services changes."""
    _other_fields: Assignments | None = None

    def apply(self, delta: AssignmentsDelta) -> Assignments:
        """Apply a delta and return the complete assignments. Raises `MissedDelta`, which requires a new session."""
        for service_delta in delta.services:
            self._apply_service(service_delta)
        if delta.nodes is not None:
            self._apply_nodes(delta.nodes)
        for task_id in delta.removed_tasks:
            self._tasks.pop(task_id, None)
        self._tasks.update((task.id, task) for task in delta.tasks)
        self._other_fields = delta.other_fields or self._other_fields
        if self._other_fields is None or self._checksum != delta.checksum:
            raise MissedDelta(f"the assignments of revision {delta.revision} are incomplete")
        return replace(
            self._other_fields,
            tasks=tuple(self._tasks.values()),
            network=self._network(delta.revision, self._other_fields.network),
            term=delta.term,
        )

    @property
    def _checksum(self) -> int:
        services = sum(service.version for service in self._services.values())
        return self._nodes_version + services + sum(task.version for task in self._tasks.values())

    def _apply_service(self, delta: ServiceDelta) -> None:
        known = self._services.pop(delta.service_id, None)
        if delta.base_version and (known is None or known.version != delta.base_version):
            raise MissedDelta(f"an earlier change of service {delta.service_id} is missing")
        dns_records: Mapping[str, _DnsRecords] = {}
        if delta.version:
            records = apply_delta(delta, known.records if known else {})
            dns_records = _dns_records_in(records)
            self._services[delta.service_id] = _Service(
                delta.version, records, load_balanced_service_of(records), dns_records
            )
        for network_id in (*dns_records, *(known.dns_records if known else ())):
            self._zones.pop(network_id, None)

    def _apply_nodes(self, delta: NodesDelta) -> None:
        if delta.base_version not in (0, self._nodes_version):
            raise MissedDelta("an earlier change of the nodes is missing")
        if not delta.base_version:
            self._peers.clear()
        for node_id in delta.removed:
            self._peers.pop(node_id, None)
        self._peers.update((peer.node_id, peer) for peer in delta.peers)
        self._nodes_version, self._down = delta.version, delta.down
        ordered = sorted(self._peers.values(), key=lambda peer: peer.node_id)
        self._others = other_peers(ordered, self.node_id, self.address)

    def _network(self, revision: int, own: NetworkConfiguration) -> NetworkConfiguration:
        balanced = [service.balanced for _, service in sorted(self._services.items())]
        return replace(
            own,
            revision=revision,
            peers=self._others,
            services=tuple(service for service in balanced if service is not None),
            dns_zones=tuple(replace(self._zone_of(zone), clients=zone.clients) for zone in own.dns_zones),
            down=self._down,
        )

    def _zone_of(self, zone: DnsZone) -> DnsZone:
        if zone.network_id not in self._zones:
            on_network = [found for each in self._services.values() if (found := each.dns_records.get(zone.network_id))]
            services = [dns_record for found in on_network for dns_record in found.services]
            tasks = [item for found in on_network for item in found.tasks]
            self._zones[zone.network_id] = replace(
                zone,
                services=tuple(sorted(services, key=lambda dns_record: dns_record.name)),
                tasks=tuple(dns_record for _, dns_record in sorted(tasks, key=lambda item: item[0])),
                clients=(),
            )
        return self._zones[zone.network_id]


def _dns_records_in(records: Records) -> dict[str, _DnsRecords]:
    found: dict[str, _DnsRecords] = {}
    for key, record in records.items():
        if key[0] == SERVICE_DNS and isinstance(record, ServiceRecords):
            found.setdefault(key[1], _DnsRecords()).services.append(record)
        elif key[0] == TASK_DNS and isinstance(record, TaskRecords):
            found.setdefault(key[1], _DnsRecords()).tasks.append((key[2], record))
    return found

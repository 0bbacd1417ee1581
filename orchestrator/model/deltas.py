"""Deltas of the service and node information that agents receive.

The leader computes each service's delta once for all nodes, and agents apply it: `apply_delta` is the inverse of
`compute_delta`.
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct, field

from orchestrator.model.dns_records import ServiceRecords, TaskRecords
from orchestrator.model.network import Endpoint, LoadBalancedService, Peer
from orchestrator.model.replacing import replace

Key = tuple[str, ...]
Record = LoadBalancedService | Endpoint | ServiceRecords | TaskRecords
Records = Mapping[Key, Record]
"""The records that nodes receive about one service, by key:

- ("service",): the load-balanced service, without its endpoints
- (one of `ENDPOINT_FIELDS`, task id): an endpoint
- ("name", network id): the service's DNS record on that network
- ("task", network id, task id): a task's DNS record on that network
"""

SERVICE, SERVICE_DNS, TASK_DNS = "service", "name", "task"
ENDPOINT_FIELDS = ("endpoints", "draining", "lingering")
"""The serialized names of `LoadBalancedService.endpoints`, `draining` and `terminating`."""


class ServiceDelta(Struct, frozen=True):
    """A delta of one service's records."""

    service_id: str
    version: int = 0
    """The version of the records after this delta. 0: the service is no longer relevant to the node."""
    base_version: int = field(default=0, name="since")
    """The base version that this delta applies to. 0: the delta is a full snapshot."""
    service: LoadBalancedService | None = None
    """This field and the next three hold new or changed records. Records that are absent are unchanged."""
    endpoints: tuple[tuple[str, Endpoint], ...] = ()
    dns_records: tuple[tuple[str, ServiceRecords], ...] = field(default=(), name="names")
    tasks: tuple[tuple[str, str, TaskRecords], ...] = ()
    removed: tuple[Key, ...] = field(default=(), name="gone")


class NodesDelta(Struct, frozen=True):
    """A delta of the node list."""

    version: int
    base_version: int = field(default=0, name="since")
    """The base version, as in `ServiceDelta`."""
    peers: tuple[Peer, ...] = ()
    """New and changed peers, including the receiving node."""
    removed: tuple[str, ...] = field(default=(), name="gone")
    """Ids of nodes that are no longer peers."""
    down: tuple[str, ...] = ()
    """Sorted ids of all nodes that are down."""


def service_records(
    service: LoadBalancedService | None,
    dns_records: Iterable[tuple[str, ServiceRecords]],
    tasks: Iterable[tuple[str, str, TaskRecords]],
) -> Records:
    """Build a service's records. `service` is None if no load balancer needs it."""
    records: dict[Key, Record] = {}
    if service is not None:
        records[(SERVICE,)] = replace(service, endpoints=(), draining=(), terminating=())
        groups = (service.endpoints, service.draining, service.terminating)
        for kind, endpoints in zip(ENDPOINT_FIELDS, groups, strict=True):
            records.update(((kind, endpoint.task_id), endpoint) for endpoint in endpoints)
    records.update(((SERVICE_DNS, network_id), dns_record) for network_id, dns_record in dns_records)
    records.update(((TASK_DNS, network_id, task_id), dns_record) for network_id, task_id, dns_record in tasks)
    return records


def networks_of(records: Records) -> frozenset[str]:
    """Ids of the networks on which the service or one of its tasks is reachable."""
    found: dict[str, None] = {}
    for key, record in records.items():
        if isinstance(record, LoadBalancedService):
            found.update((network_id, None) for network_id, _ in record.virtual_ips)
        elif isinstance(record, Endpoint):
            found.update((network_id, None) for network_id, _ in record.addresses)
        else:
            found[key[1]] = None
    return frozenset(found)


def compute_delta(
    service_id: str, version: int, after: Records, before: Records | None = None, base_version: int = 0
) -> ServiceDelta:
    """The delta from `before` (at `base_version`) to `after`; without `before`, a full snapshot of `after`."""
    known = before or {}
    changed = {key: record for key, record in after.items() if known.get(key) != record}
    service = changed.get((SERVICE,))
    return ServiceDelta(
        service_id,
        version,
        base_version,
        service if isinstance(service, LoadBalancedService) else None,
        tuple((key[0], record) for key, record in changed.items() if isinstance(record, Endpoint)),
        tuple((key[1], record) for key, record in changed.items() if isinstance(record, ServiceRecords)),
        tuple((key[1], key[2], record) for key, record in changed.items() if isinstance(record, TaskRecords)),
        tuple(key for key in known if key not in after),
    )


def apply_delta(delta: ServiceDelta, before: Records) -> Records:
    """Apply a delta and return the resulting records."""
    records = {key: record for key, record in before.items() if key not in delta.removed} if delta.base_version else {}
    if delta.service is not None:
        records[(SERVICE,)] = delta.service
    records.update(((kind, endpoint.task_id), endpoint) for kind, endpoint in delta.endpoints)
    records.update(((SERVICE_DNS, network_id), dns_record) for network_id, dns_record in delta.dns_records)
    records.update(((TASK_DNS, network_id, task_id), dns_record) for network_id, task_id, dns_record in delta.tasks)
    return records


def load_balanced_service_of(records: Records) -> LoadBalancedService | None:
    """Rebuild the load-balanced service from its records, with its endpoints sorted by task id."""
    service = records.get((SERVICE,))
    if not isinstance(service, LoadBalancedService):
        return None
    found: dict[str, list[Endpoint]] = {kind: [] for kind in ENDPOINT_FIELDS}
    for key, record in records.items():
        if isinstance(record, Endpoint):
            found[key[0]].append(record)
    serving, draining, terminating = (
        tuple(sorted(found[kind], key=lambda each: each.task_id)) for kind in ENDPOINT_FIELDS
    )
    return replace(service, endpoints=serving, draining=draining, terminating=terminating)

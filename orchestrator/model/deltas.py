"""Deltas of the service and node information that agents receive.

The leader computes each service's delta once for all nodes, and agents apply it: `apply_delta` is the inverse of
`compute_delta`.
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from orchestrator.model.names import ServiceRecords, TaskRecords
from orchestrator.model.network import BalancedService, Endpoint, Peer
from orchestrator.model.replacing import replace

Key = tuple[str, ...]
Record = BalancedService | Endpoint | ServiceRecords | TaskRecords
Records = Mapping[Key, Record]
"""The records that nodes receive about one service, by key:

- ("service",): the load-balanced service, without its endpoints
- (one of `ENDPOINT_FIELDS`, task id): an endpoint
- ("name", network id): the service's DNS record on that network
- ("task", network id, task id): a task's DNS record on that network
"""

SERVICE, NAME, TASK = "service", "name", "task"
ENDPOINT_FIELDS = ("endpoints", "draining", "lingering")
"""The fields of `BalancedService` that hold endpoints."""


class ServiceChange(Struct, frozen=True):
    """A delta of one service's records."""

    service_id: str
    version: int = 0
    """The version of the records after this delta. 0: the service is no longer relevant to the node."""
    since: int = 0
    """The base version that this delta applies to. 0: the delta is a full snapshot."""
    service: BalancedService | None = None
    """This field and the next three hold new or changed records. Records that are absent are unchanged."""
    endpoints: tuple[tuple[str, Endpoint], ...] = ()
    names: tuple[tuple[str, ServiceRecords], ...] = ()
    tasks: tuple[tuple[str, str, TaskRecords], ...] = ()
    gone: tuple[Key, ...] = ()


class NodesChange(Struct, frozen=True):
    """A delta of the node list."""

    version: int
    since: int = 0
    """The base version, as in `ServiceChange`."""
    peers: tuple[Peer, ...] = ()
    """New and changed peers, including the receiving node."""
    gone: tuple[str, ...] = ()
    """Ids of nodes that are no longer peers."""
    down: tuple[str, ...] = ()
    """Sorted ids of all nodes that are down."""


def service_records(
    service: BalancedService | None,
    names: Iterable[tuple[str, ServiceRecords]],
    tasks: Iterable[tuple[str, str, TaskRecords]],
) -> Records:
    """Build a service's records. `service` is None if no load balancer needs it."""
    records: dict[Key, Record] = {}
    if service is not None:
        records[(SERVICE,)] = replace(service, endpoints=(), draining=(), lingering=())
        for field in ENDPOINT_FIELDS:
            records.update(((field, endpoint.task_id), endpoint) for endpoint in getattr(service, field))
    records.update(((NAME, network_id), named) for network_id, named in names)
    records.update(((TASK, network_id, task_id), named) for network_id, task_id, named in tasks)
    return records


def networks_of(records: Records) -> frozenset[str]:
    """Ids of the networks on which the service or one of its tasks is reachable."""
    found: dict[str, None] = {}
    for key, fact in records.items():
        if isinstance(fact, BalancedService):
            found.update((network_id, None) for network_id, _ in fact.virtual_addresses)
        elif isinstance(fact, Endpoint):
            found.update((network_id, None) for network_id, _ in fact.addresses)
        else:
            found[key[1]] = None
    return frozenset(found)


def compute_delta(
    service_id: str, version: int, after: Records, before: Records | None = None, since: int = 0
) -> ServiceChange:
    """The delta from `before` (at version `since`) to `after`; without `before`, a full snapshot of `after`."""
    known = before or {}
    changed = {key: fact for key, fact in after.items() if known.get(key) != fact}
    service = changed.get((SERVICE,))
    return ServiceChange(
        service_id,
        version,
        since,
        service if isinstance(service, BalancedService) else None,
        tuple((key[0], fact) for key, fact in changed.items() if isinstance(fact, Endpoint)),
        tuple((key[1], fact) for key, fact in changed.items() if isinstance(fact, ServiceRecords)),
        tuple((key[1], key[2], fact) for key, fact in changed.items() if isinstance(fact, TaskRecords)),
        tuple(key for key in known if key not in after),
    )


def apply_delta(change: ServiceChange, before: Records) -> Records:
    """Apply a delta and return the resulting records."""
    records = {key: fact for key, fact in before.items() if key not in change.gone} if change.since else {}
    if change.service is not None:
        records[(SERVICE,)] = change.service
    records.update(((field, endpoint.task_id), endpoint) for field, endpoint in change.endpoints)
    records.update(((NAME, network_id), named) for network_id, named in change.names)
    records.update(((TASK, network_id, task_id), named) for network_id, task_id, named in change.tasks)
    return records


def balanced_service_of(records: Records) -> BalancedService | None:
    """Rebuild the load-balanced service from its records, with its endpoints sorted by task id."""
    service = records.get((SERVICE,))
    if not isinstance(service, BalancedService):
        return None
    found: dict[str, list[Endpoint]] = {field: [] for field in ENDPOINT_FIELDS}
    for key, fact in records.items():
        if isinstance(fact, Endpoint):
            found[key[0]].append(fact)
    serving, draining, lingering = (
        tuple(sorted(found[field], key=lambda each: each.task_id)) for field in ENDPOINT_FIELDS
    )
    return replace(service, endpoints=serving, draining=draining, lingering=lingering)

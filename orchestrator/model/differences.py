"""Deltas of the service and node information that agents receive.

The leader computes each service's delta once for all nodes, and agents apply it: `applied` is the inverse of
`difference`.
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from orchestrator.model.names import NamedService, NamedTask
from orchestrator.model.network import BalancedService, Endpoint, Peer
from orchestrator.model.replacing import replace

Key = tuple[str, ...]
Fact = BalancedService | Endpoint | NamedService | NamedTask
Facts = Mapping[Key, Fact]
"""All that nodes are told of one service:

- ("service",): the service for balancers, without its endpoints
- (one of `PLACES`, task id): an endpoint
- ("name", network id): what the service's name means on that network
- ("task", network id, task id): the names of a task on that network
"""

SERVICE, NAME, TASK = "service", "name", "task"
PLACES = ("endpoints", "draining", "lingering")
"""The fields of `BalancedService` that have endpoints."""


class ServiceChange(Struct, frozen=True):
    """What has changed in the facts of one service."""

    service_id: str
    version: int = 0
    """Of the facts with this change. 0: the service no longer concerns the node."""
    since: int = 0
    """The version that this builds upon. 0: these are all facts."""
    service: BalancedService | None = None
    """These four are new or changed facts; None and absent ones are as before."""
    endpoints: tuple[tuple[str, Endpoint], ...] = ()
    names: tuple[tuple[str, NamedService], ...] = ()
    tasks: tuple[tuple[str, str, NamedTask], ...] = ()
    gone: tuple[Key, ...] = ()


class NodesChange(Struct, frozen=True):
    """What has changed among the nodes."""

    version: int
    since: int = 0
    """As in `ServiceChange`."""
    peers: tuple[Peer, ...] = ()
    """New and changed ones. The node itself is among them."""
    gone: tuple[str, ...] = ()
    """Ids of nodes that are no peers any more."""
    down: tuple[str, ...] = ()
    """Ids of all nodes that are down, in order."""


def facts_of(
    service: BalancedService | None,
    names: Iterable[tuple[str, NamedService]],
    tasks: Iterable[tuple[str, str, NamedTask]],
) -> Facts:
    """The facts of a service. `service` is None if no balancer needs it."""
    facts: dict[Key, Fact] = {}
    if service is not None:
        facts[(SERVICE,)] = replace(service, endpoints=(), draining=(), lingering=())
        for place in PLACES:
            facts.update(((place, endpoint.task_id), endpoint) for endpoint in getattr(service, place))
    facts.update(((NAME, network_id), named) for network_id, named in names)
    facts.update(((TASK, network_id, task_id), named) for network_id, task_id, named in tasks)
    return facts


def networks_of(facts: Facts) -> frozenset[str]:
    """Ids of the networks on which the service or a task of it is reached."""
    found: dict[str, None] = {}
    for key, fact in facts.items():
        if isinstance(fact, BalancedService):
            found.update((network_id, None) for network_id, _ in fact.virtual_addresses)
        elif isinstance(fact, Endpoint):
            found.update((network_id, None) for network_id, _ in fact.addresses)
        else:
            found[key[1]] = None
    return frozenset(found)


def difference(
    service_id: str, version: int, after: Facts, before: Facts | None = None, since: int = 0
) -> ServiceChange:
    """What leads from `before` (of the version `since`) to `after`. Without `before`: all of `after`."""
    known = before or {}
    news = {key: fact for key, fact in after.items() if known.get(key) != fact}
    service = news.get((SERVICE,))
    return ServiceChange(
        service_id,
        version,
        since,
        service if isinstance(service, BalancedService) else None,
        tuple((key[0], fact) for key, fact in news.items() if isinstance(fact, Endpoint)),
        tuple((key[1], fact) for key, fact in news.items() if isinstance(fact, NamedService)),
        tuple((key[1], key[2], fact) for key, fact in news.items() if isinstance(fact, NamedTask)),
        tuple(key for key in known if key not in after),
    )


def applied(change: ServiceChange, before: Facts) -> Facts:
    """The facts after the change."""
    facts = {key: fact for key, fact in before.items() if key not in change.gone} if change.since else {}
    if change.service is not None:
        facts[(SERVICE,)] = change.service
    facts.update(((place, endpoint.task_id), endpoint) for place, endpoint in change.endpoints)
    facts.update(((NAME, network_id), named) for network_id, named in change.names)
    facts.update(((TASK, network_id, task_id), named) for network_id, task_id, named in change.tasks)
    return facts


def balanced_in(facts: Facts) -> BalancedService | None:
    """The service with its endpoints in order, as balancers need it."""
    service = facts.get((SERVICE,))
    if not isinstance(service, BalancedService):
        return None
    found: dict[str, list[Endpoint]] = {place: [] for place in PLACES}
    for key, fact in facts.items():
        if isinstance(fact, Endpoint):
            found[key[0]].append(fact)
    serving, draining, lingering = (tuple(sorted(found[place], key=lambda each: each.task_id)) for place in PLACES)
    return replace(service, endpoints=serving, draining=draining, lingering=lingering)

"""Normalizes the unordered lists of a service spec, so that reordering one is not a change. Pure.

Clients do not agree on the order: `docker service update` sorts the mounts, `docker stack deploy` sends them in file
order. The state compares templates literally, so a new spec takes the order of the current one.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable
from typing import TypeVar

from orchestrator.model.container import ContainerSpec
from orchestrator.model.replacing import replace
from orchestrator.model.service import EndpointSpec, NetworkReference, Placement, ServiceSpec, TaskSpec

_Item = TypeVar("_Item", bound=Hashable)


def with_existing_order(spec: ServiceSpec, *existing: ServiceSpec | None) -> ServiceSpec:
    """A copy of the spec in which each list that is a permutation of one in `existing` has that list's order."""
    others = [other for other in existing if other is not None]
    task = replace(
        spec.task,
        container=_container(spec.task.container, [other.task.container for other in others]),
        networks=_in_matching_order(spec.task.networks, (other.task.networks for other in others), _network_key),
        placement=_placement(spec.task, [other.task for other in others]),
    )
    return replace(spec, task=task, endpoint=_endpoint(spec, others))


def _container(container: ContainerSpec, others: list[ContainerSpec]) -> ContainerSpec:
    return replace(
        container,
        mounts=_in_matching_order(container.mounts, (other.mounts for other in others)),
        env=_in_matching_order(container.env, (other.env for other in others), name=_variable_name),
        hosts=_in_matching_order(container.hosts, (other.hosts for other in others), name=_host_names),
        groups=_in_matching_order(container.groups, (other.groups for other in others)),
        secrets=_in_matching_order(container.secrets, (other.secrets for other in others)),
        configs=_in_matching_order(container.configs, (other.configs for other in others)),
        capability_add=_in_matching_order(container.capability_add, (other.capability_add for other in others)),
        capability_drop=_in_matching_order(container.capability_drop, (other.capability_drop for other in others)),
        ulimits=_in_matching_order(
            container.ulimits, (other.ulimits for other in others), name=lambda limit: (limit.name,)
        ),
    )


def _placement(task: TaskSpec, others: list[TaskSpec]) -> Placement | None:
    """Reorder constraints and platforms. Preferences keep their order, because the first is the outermost."""
    if task.placement is None:
        return None
    existing = [other.placement for other in others if other.placement is not None]
    return replace(
        task.placement,
        constraints=_in_matching_order(task.placement.constraints, (other.constraints for other in existing)),
        platforms=_in_matching_order(task.placement.platforms, (other.platforms for other in existing)),
    )


def _endpoint(spec: ServiceSpec, others: list[ServiceSpec]) -> EndpointSpec | None:
    if spec.endpoint is None:
        return None
    return replace(spec.endpoint, ports=_in_matching_order(spec.endpoint.ports, (other.ports for other in others)))


def _in_matching_order(
    items: tuple[_Item, ...],
    others: Iterable[tuple[_Item, ...]],
    key: Callable[[_Item], Hashable] = lambda item: item,
    *,
    name: Callable[[_Item], tuple[str, ...]] | None = None,
) -> tuple[_Item, ...]:
    """The first of `others` that is a permutation of `items`; otherwise `items`.

    If two items share a `name`, their position decides which takes precedence, so the order is preserved.
    """
    names = [text for item in items for text in name(item)] if name else []
    if len(names) != len(set(names)):
        return items
    for other in others:
        if Counter(map(key, other)) == Counter(map(key, items)):
            return other
    return items


def _network_key(reference: NetworkReference) -> Hashable:
    return reference.network_id, frozenset(reference.aliases), reference.driver_options


def _variable_name(variable: str) -> tuple[str, ...]:
    return (variable.partition("=")[0],)


def _host_names(entry: str) -> tuple[str, ...]:
    return tuple(entry.split()[1:])

"""Fits a stack that was written for production's machines to the nodes of a test cluster. Pure."""

from __future__ import annotations

import dataclasses
import itertools
import math
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from pytest_swarm.cluster.compose.translation import Body, note
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.nested import lookup

_CONSTRAINT = re.compile(r"\s*([\w./-]+)\s*(==|!=)\s*(.+?)\s*")
_ON_MANAGER = ("node.role==manager", "node.role!=worker")
_Node = Mapping[str, str]
Label = tuple[str, str]
"""The name and the value of a node's label."""


@dataclasses.dataclass(frozen=True)
class Capacity:
    """What a cluster offers. Each node has all the CPUs and all the memory of the engine."""

    nodes: int
    managers: int
    cpus: float = math.inf
    memory: float = math.inf
    has_entrance: bool = False
    """Whether a service that already runs there publishes a port, as the proxy of another stack does."""


def replicas_of(body: Body) -> int:
    return int((body.get("deploy") or {}).get("replicas", 1))


def is_global(body: Body) -> bool:
    return str(lookup(body, "deploy.mode")).startswith("global")


def starts_first(body: Body) -> bool:
    return bool(lookup(body, "deploy.update_config.order") == "start-first")


def labels_of_node(index: int, required: Iterable[Label], homes: Mapping[Label, int]) -> dict[str, str]:
    """A label with a home marks only that node. The other values of a label are spread, the managers first."""
    values: dict[str, list[str]] = {}
    for name, value in required:
        if (name, value) not in homes:
            values.setdefault(name, []).append(value)
    spread = {name: choices[index % len(choices)] for name, choices in values.items()}
    return spread | {name: value for (name, value), home in homes.items() if home == index}


def homes_of_labels(
    services: Mapping[str, Body],
    labels: Sequence[Label],
    stateful: Collection[str],
    capacity: Capacity,
    earlier: Mapping[Label, int],
) -> dict[Label, int]:
    """Choose one node for each label that pins a `stateful` service, unless a service needs it on several nodes.

    The workers come last, and data on a worker survives a test that kills the leader. The `earlier` homes stay.
    """
    users = {label: [name for name, body in services.items() if _requires(body, label)] for label in labels}
    pins = [
        label
        for label, names in users.items()
        if any(name in stateful for name in names) and all(_fits_one_node(services[name]) for name in names)
    ]
    homes = {label: home for label, home in earlier.items() if label in pins}
    for label in pins:
        if label in homes:
            continue
        placed = [other for other in labels if other in homes or other not in pins]
        taken = {home for (name, _), home in homes.items() if name == label[0]}
        bodies = [services[name] for name in users[label]]
        nodes = {index: _node(index, placed, homes | {label: index}, capacity) for index in range(capacity.nodes)}
        ranks = [(_suits(node, bodies), index) for index, node in nodes.items() if index not in taken]
        if ranks:
            homes[label] = max(ranks)[1]
    return homes


def _requires(body: Body, label: Label) -> bool:
    matches = map(_CONSTRAINT.fullmatch, _constraints_of(body))
    return any(match and match.groups() == (f"node.labels.{label[0]}", "==", label[1]) for match in matches)


def _fits_one_node(body: Body) -> bool:
    return not is_global(body) and replicas_of(body) <= 1 and nodes_needed(body, in_update=True) <= 1


def _suits(node: _Node, bodies: Iterable[Body]) -> bool:
    is_manager = node["node.role"] == "manager"
    return all(
        (is_manager or not mounts_engine_socket(body))
        and all(_may_satisfy(node, constraint) for constraint in _constraints_of(body))
        for body in bodies
    )


def _constraints_of(body: Body) -> list[str]:
    return lookup(body, "deploy.placement.constraints") or []


def homes_of_machines(
    machines: Sequence[str], on_workers: Collection[str], managers: Sequence[str], workers: Sequence[str]
) -> dict[str, str]:
    """Choose the node for each machine. Data on a worker survives a test that kills the leader."""
    for_workers = [name for name in machines if name in on_workers and workers]
    for_managers = [name for name in machines if name not in for_workers]
    homes = dict(zip(for_managers, itertools.cycle(managers), strict=False))
    return homes | dict(zip(for_workers, itertools.cycle(workers), strict=False))


def nodes_needed(body: Body, *, in_update: bool) -> int:
    tasks = replicas_of(body) + (in_update and starts_first(body))
    limit = 1 if _has_host_port(body) else lookup(body, "deploy.placement.max_replicas_per_node")
    is_lasting = lookup(body, "deploy.mode") in (None, "replicated")
    return math.ceil(tasks / limit) if limit and is_lasting else 1


def _has_host_port(body: Body) -> bool:
    return any(port.get("mode") == "host" and port.get("published") for port in body.get("ports") or ())


def lift_constraints(
    services: Mapping[str, Body], labels: Sequence[Label], homes: Mapping[Label, int], capacity: Capacity
) -> list[str]:
    """Remove the constraints that leave a service too few nodes, and return a note. The nodes will get the `labels`."""
    nodes = [_node(index, labels, homes, capacity) for index in range(capacity.nodes)]
    lifted = []
    for name, body in services.items():
        constraints = _constraints_of(body)
        eligible = nodes[: capacity.managers] if needs_manager(body) else nodes
        needed = min(nodes_needed(body, in_update=True), len(eligible))
        for constraint in list(constraints):
            if is_global(body) and "node.platform." in constraint:
                continue  # each platform may have its own such service
            matching = [node for node in eligible if _may_satisfy(node, constraint)]
            if len(matching) >= needed:
                eligible = matching
            else:
                constraints.remove(constraint)
                lifted.append(f"{constraint} ({name})")
    return note("these constraints are lifted, to fit this cluster's nodes: {}", lifted)


def _node(index: int, labels: Sequence[Label], homes: Mapping[Label, int], capacity: Capacity) -> _Node:
    return {
        "node.role": "manager" if index < capacity.managers else "worker",
        "node.platform.arch": "",  # whichever runs the local images
        **{f"node.labels.{name}": "" for name, _ in labels},
        **{f"node.labels.{name}": value for name, value in labels_of_node(index, labels, homes).items()},
    }


def _may_satisfy(node: _Node, constraint: str) -> bool:
    match = _CONSTRAINT.fullmatch(constraint)
    if match is None or match[1] not in node:
        return True
    key, operator, value = match.groups()
    return (node[key].lower() == value.lower()) == (operator == "==")


def needs_manager(body: Body) -> bool:
    """Return whether the service is constrained to managers. It may call the swarm's API, so no worker can stand in."""
    return any(constraint.replace(" ", "") in _ON_MANAGER for constraint in _constraints_of(body))


def mounts_engine_socket(body: Body) -> bool:
    """Return whether the service mounts Docker's socket. It may then call the API that only a manager serves."""
    sources = [str(volume.get("source")).rstrip("/") for volume in body.get("volumes") or ()]
    return any(source.endswith("/docker.sock") or source in ("/run", "/var/run") for source in sources)


def scarce_resources(services: Mapping[str, Body], capacity: Capacity) -> tuple[str, ...]:
    """Return the resources of which an update reserves more than the engine has."""

    def reserved(body: Body, resource: str) -> float:
        tasks = replicas_of(body) + starts_first(body)
        return tasks * float(lookup(body, f"deploy.resources.reservations.{resource}") or 0)

    available = {"cpus": capacity.cpus, "memory": capacity.memory}
    return tuple(
        name for name in available if sum(reserved(body, name) for body in services.values()) > available[name]
    )


def lift_reservations(services: Mapping[str, Body], resources: Sequence[str]) -> list[str]:
    for body in services.values():
        for resource in resources:
            (lookup(body, "deploy.resources.reservations") or {}).pop(resource, None)
    return note(
        "the stack reserves more {} than this machine has, so those reservations are lifted", resources, " and "
    )


def node_shortages(services: Mapping[str, Body], capacity: Capacity, *, in_update: bool) -> Iterator[Message]:
    """Yield a message for each service that cannot start or, with `in_update`, that starts but cannot be updated."""
    for name, body in services.items():
        available = capacity.managers if needs_manager(body) else capacity.nodes
        needed = nodes_needed(body, in_update=True)
        can_start = nodes_needed(body, in_update=False) <= available
        if needed > available and can_start == in_update:
            remedy = "{option.nodes}={nodes}" + (" {option.managers}={needed}" if needs_manager(body) else "")
            yield Message(
                "{subject} needs {needed} {kind}, because of its {reason}: run with " + remedy,
                subject=f"the start-first update of {name}" if in_update else name,
                needed=needed,
                nodes=max(needed, capacity.nodes),
                kind="managers" if needs_manager(body) else "nodes",
                reason="port in host mode" if _has_host_port(body) else "max_replicas_per_node",
            )


def port_conflicts(services: Mapping[str, Body]) -> Iterator[Message]:
    """In host mode, services on different nodes may share a port."""
    owners: dict[tuple[int, str], str] = {}
    for name, body in services.items():
        for port in body.get("ports") or ():
            if port.get("published") and port.get("mode") != "host":
                first = owners.setdefault((port["published"], port.get("protocol", "tcp")), name)
                if first != name:
                    template = "{first} and {second} both publish port {port}: leave one out with {use.without}"
                    yield Message(template, first=first, second=name, port=port["published"])

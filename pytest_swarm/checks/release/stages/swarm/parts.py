"""Finds the parts of a stack that keep state, and the services that a private stack needs."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.release.experiments import Part, PartKind
from pytest_swarm.analysis.single_instances import STORE_PORTS
from pytest_swarm.analysis.tool_services import is_stand_in
from pytest_swarm.checks.release.stages.swarm.call_graph import Call, CallGraph
from pytest_swarm.cluster.services.callers import RecentConnections
from pytest_swarm.cluster.services.conditions import has_run_once, is_running, parse_timestamp
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import Spec, mounts_of, pinned_image_of
from pytest_swarm.cluster.services.task_ports import listens
from pytest_swarm.cluster.services.task_scripts import run_script
from pytest_swarm.stack.members import running_roles
from pytest_swarm.stack.release import Release, new_spec_of

_DERIVED_PORTS = frozenset({5672, 6379, 11211})
"""Caches and brokers, which usually work when they are empty. This decides only the order of the experiments."""
_WRITTEN = 'timeout 5 find "$2" -newermt "@$3" -print -quit | sed s/.*/written/; echo .'


@dataclasses.dataclass(frozen=True, eq=False)
class StackParts:
    """The new version of a stack. The services are by their names in it."""

    servers: Sequence[str]
    """The services that a request may pass, beginning with the entrance."""
    helpers: Sequence[str]
    """The workers, and the services that share a volume with a server."""
    one_shots: Sequence[str]
    """In the order of their first deploy."""
    store_ports: Mapping[str, Collection[int]]
    inner_stores: Collection[str]
    """The stores that another store calls, as a connection pooler does."""
    sources: Mapping[Part, Collection[str]]
    """The parts in the order of the experiments, each with the sources of its mounts."""


def find_parts(
    release: Release, graph: CallGraph, entrance: str, workers: Collection[str], with_schema: Collection[str]
) -> StackParts:
    """`with_schema` are the services that have a database. Raises RuntimeError and the engine's errors."""
    services = release.services
    details = {name: service.inspect() for name, service in services.items()}
    specs = {name: details[name]["Spec"] for name in services}
    specs |= {name: new_spec_of(release, name) for name in (*release.changes, *release.added) if name in services}
    running = [name for name, service in services.items() if any(map(is_running, service.tasks()))]
    one_shots = [name for name, service in services.items() if has_run_once(details[name], service.tasks())]
    one_shots.sort(key=lambda name: parse_timestamp(details[name]["CreatedAt"]))
    own = release.swarm.stack_facts[services[release.main].deployment.stack].own_services
    graph = with_unknown_stores(graph, {entrance, *own, *release.changes, *release.added})
    stores = sorted(set(running).intersection(graph.stores))
    servers = graph.reached_from(entrance)
    state = {name: dict(_state_of(release, services[name], specs[name])) for name in (*running, *servers)}

    used = {source for name in servers for source in state[name]}
    others = [name for name in running if name in graph.copyable and name not in servers]
    helpers = [name for name in others if name in workers or not used.isdisjoint(state[name])]
    connections = RecentConnections(release.swarm)
    ports = {name: connections.ports_of(services[name]) for name in stores}
    store_ids = {services[name].id for name in stores}
    inner = [
        name
        for name in stores
        if any(task["ServiceID"] in store_ids - {services[name].id} for task in connections.callers_of(services[name]))
    ]

    sources: dict[Part, Collection[str]] = {Part(PartKind.TASKS): ()}
    for name in stores:
        is_database = _DERIVED_PORTS.isdisjoint(ports[name]) and bool(state[name] or ports[name] & STORE_PORTS)
        sources[Part(PartKind.STORE, name, is_database or name in with_schema)] = list(state[name])
    filling = [specs[name] for name in (*one_shots, *with_schema) if name in specs]
    filling += [migration.spec for migration in release.migrations if not migration.is_command]
    filled = {mount.get("Source") for spec in filling for mount in mounts_of(spec)}
    of_stores = {source for name in stores for source in state[name]}
    volumes = {source: shown for name in (*servers, *helpers) for source, shown in state[name].items()}
    for source in sorted(volumes.keys() - of_stores):
        sources[Part(PartKind.VOLUME, volumes[source], source in filled)] = [source]
    ordered = {part: sources[part] for part in sorted(sources, key=lambda part: part.needs_setup)}
    return StackParts(servers, helpers, one_shots, ports, inner, ordered)


def with_possible_calls(release: Release, graph: CallGraph, entrance: str, workers: Collection[str]) -> CallGraph:
    """Add a call to each further service that listens: a link may lead to one that the load has not used."""
    tools = {name: release.services[name].inspect()["Spec"] for name in running_roles(release.services).tools}
    never_called = [name for name, spec in tools.items() if not is_stand_in(name, pinned_image_of(spec))]
    unused = release.services.keys() - {entrance, *workers, *never_called}
    unused -= {*graph.reached_from(entrance), *graph.stores}
    calls = [Call(entrance, name, 0) for name in sorted(unused) if listens(release.swarm, release.services[name])]
    return dataclasses.replace(graph, calls=[*graph.calls, *calls])


def with_unknown_stores(graph: CallGraph, applications: Collection[str]) -> CallGraph:
    """Count any program of others as a store if the stack calls it, unless it only passes the requests on."""
    callers = {call.caller for call in graph.calls}
    foreign = {call.callee for call in graph.calls}.difference(applications)
    stores = {*graph.stores, *(name for name in foreign if name not in callers or name not in graph.copyable)}
    return dataclasses.replace(graph, stores=stores, copyable={*graph.copyable, *applications} - stores)


def _state_of(release: Release, service: Service, spec: Spec) -> Iterator[tuple[str, str]]:
    """Yield the source and the name of each named volume, and of each bind mount in which the stack has written."""
    for mount in mounts_of(spec):
        source = mount.get("Source") or ""
        if mount.get("Type") == "volume" and source:
            yield source, source.removeprefix(f"{service.deployment.stack}_")
        elif mount.get("Type") == "bind" and not mount.get("ReadOnly") and _was_written(release, service, source):
            yield source, f"at {mount['Target']} of {service.name.removeprefix(f'{service.deployment.stack}_')}"


def _was_written(release: Release, service: Service, path: str) -> bool:
    """An unreadable mount counts as written, so that no copy of a store can open the stack's own files."""
    task = next(filter(is_running, service.tasks()), None)
    created = parse_timestamp(service.inspect()["CreatedAt"])
    return task is None or run_script(release.swarm, task, _WRITTEN, path, str(created)).strip() != "."

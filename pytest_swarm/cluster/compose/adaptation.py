"""Adapts a stack to an isolated cluster, which has no external storage, devices or networks. Pure.

The `adapt_` functions modify the configuration in place and return notes that describe the changes.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from pytest_swarm.cluster.compose.capacity import is_global, nodes_needed, replicas_of
from pytest_swarm.cluster.compose.traefik import on_one_engine
from pytest_swarm.cluster.compose.translation import note
from pytest_swarm.runtime.messages import Detail
from pytest_swarm.runtime.nested import lookup

VOLUME_PIN = "the-machine-with-"
"""Part of each constraint that keeps a service on the node with its volumes."""
_LOCAL_LOG_DRIVERS = ("", "json-file", "local", "none")
_LOCAL_VOLUME_TYPES = ("", "none", "tmpfs", "bind")
_HOST = re.compile(r"(?:(?:host|hostname|server|addr|address)=|://(?:[^\s/@]*@)?)(?:tasks\.)?([\w.-]+)", re.IGNORECASE)
_ENGINE_LABEL = re.compile(r"^\s*engine\.labels\.")
_LABEL = re.compile(r"\s*node\.labels\.([\w./-]+)\s*==\s*(.+?)\s*")
_MACHINE = re.compile(r"\s*node\.(?:hostname|id|ip)\s*==\s*(.+?)\s*")


def adapt_networks(configuration: Mapping[str, Any]) -> tuple[tuple[str, ...], list[str]]:
    """Return the external networks that must be created, and notes."""
    external = []
    changed = []
    detached = []
    for key, network in list((configuration.get("networks") or {}).items()):
        if not network:
            continue
        driver = str(network.get("driver") or "")
        name = str(network.get("name") or key) if network.get("external") else driver
        # Not every engine runs services on a node's predefined networks.
        if name in ("host", "none") or (network.get("external") and name == "bridge"):
            detached += _remove_network(configuration, key)
        elif network.get("external"):
            external.append(name)
        elif driver not in ("", "overlay", "default"):
            network["driver"] = "overlay"
            network.pop("driver_opts", None)
            changed.append(f"{key} ({driver})")
    networks = tuple(dict.fromkeys(external))
    notes = [f"the external network {name} is created for this test" for name in networks]
    notes += note("swarm services need overlay networks, so these were converted: {}", changed)
    return networks, notes + note("moved from a node's network to the stack's networks: {}", detached)


def _remove_network(configuration: Mapping[str, Any], network: str) -> list[str]:
    """Remove a network and return its services. A service without another network joins the default one."""
    del configuration["networks"][network]
    detached = []
    for service, body in configuration["services"].items():
        if network in (body.get("networks") or {}):
            del body["networks"][network]
            detached.append(service)
            if not body["networks"]:
                del body["networks"]
    return detached


def adapt_full_names(stack: str, services: Mapping[str, Any]) -> list[str]:
    """A variable may address a service as STACK_SERVICE, with the name under which the team deploys the stack."""
    variables = [f"{key}={value}" for body in services.values() for key, value in body.get("environment", {}).items()]
    hosts = {host for variable in variables for host in _HOST.findall(variable)}
    known = {name for service in services for name in (service, f"{stack}_{service}")}
    for body in services.values():
        known.update(alias for how in body.get("networks", {}).values() for alias in (how or {}).get("aliases", ()))
    aliased = []
    for host in sorted(hosts - known):
        if service := max((name for name in services if host.endswith(f"_{name}")), key=len, default=""):
            for network in services[service].setdefault("networks", {"default": {}}).values():
                network.setdefault("aliases", []).append(host)
            aliased.append(service)
    return note(
        f"the stack is called {stack} here, so {{}} also gets the full name that a variable uses", aliased, " and "
    )


def adapt_volumes(configuration: Mapping[str, Any]) -> list[str]:
    """Replace remote volumes, and those that need a plugin, with empty local ones."""
    changed = []
    for key, volume in (configuration.get("volumes") or {}).items():
        driver = str(lookup(volume, "driver") or "local")
        kind = str(lookup(volume, "driver_opts.type") or "")
        if driver != "local" or kind not in _LOCAL_VOLUME_TYPES:
            changed.append(f"{key} ({kind if driver == 'local' else driver})")
            volume.pop("driver", None)
            volume.pop("driver_opts", None)
    return note("replaced with empty local volumes: {}", changed)


def adapt_tasks(services: Mapping[str, Any]) -> list[str]:
    """Remove remote log drivers and ulimits, either of which would prevent a task from starting."""
    changed = []
    limited = []
    for service, body in services.items():
        if body.pop("ulimits", None):
            limited.append(service)
        if (driver := str(lookup(body, "logging.driver") or "")) not in _LOCAL_LOG_DRIVERS:
            del body["logging"]
            changed.append(f"{service} ({driver})")
    notes = note("these services log to their nodes: {}", changed)
    return notes + note("nodes are containers and cannot raise ulimits, so those of {} are ignored", limited)


class Colocation(NamedTuple):
    machine_of: dict[str, str]
    spread: tuple[str, ...]
    """The services that should stay on one node, but whose tasks need several."""
    notes: list[str]


def colocate_services(
    configuration: Mapping[str, Any], folders: Collection[str], updated: Collection[str]
) -> Colocation:
    """Choose a machine name for each service that must stay on one node.

    Compose files assume one machine, where other services and the next version see what a service writes to a volume.
    In a swarm, each node has its own volumes. `folders` are the bind mounts that may hold data. An `updated` service
    is pinned even if no other service uses its volumes, unless it has several replicas: those never shared data.
    """
    services = configuration["services"]
    machines: dict[str, str] = {}
    pinned = []
    spread = []
    for members, sources in _sharing_groups(services, folders):
        names = [name for name in services if name in members]
        if len(names) == 1 and (names[0] not in updated or replicas_of(services[names[0]]) > 1):
            continue
        spread += [name for name in names if nodes_needed(services[name], in_update=True) > 1]
        names = [name for name in names if name not in spread]
        if len(names) > 1 or any(name in updated for name in names):
            machines |= dict.fromkeys(names, f"{VOLUME_PIN}{sources[0].strip('/')}")
            *others, last = names
            listed = f"{', '.join(others)} and {last}" if others else last
            pinned.append(f"{listed} ({', '.join(sources)})")
    notes = note("each swarm node has its own volumes, so these are pinned to one node: {}", pinned, "; ")
    risks = note("{} cannot stay on one node, and may miss data on another node", spread, " and ")
    return Colocation(machines, tuple(spread), [*map(Detail, notes), *risks])


def _sharing_groups(services: Mapping[str, Any], folders: Collection[str]) -> list[tuple[set[str], list[str]]]:
    """Group the services that are connected by writable volumes; return each group with its volumes."""
    users: dict[str, set[str]] = {}
    writable = set()
    for name, body in services.items():
        if is_global(body):
            continue  # a global service sees the volumes of every node
        for volume in body.get("volumes") or ():
            source = str(volume.get("source") or "")
            if source and (volume["type"] == "volume" or source in folders):
                users.setdefault(source, set()).add(name)
                if not volume.get("read_only"):
                    writable.add(source)
    if neighbours := on_one_engine(services):
        users["docker.sock"] = neighbours
        writable.add("docker.sock")
    groups: list[tuple[set[str], list[str]]] = []
    for source in [volume for volume in users if volume in writable]:
        members = users[source]
        sources = [source]
        for others, volumes in list(groups):
            if others & users[source]:
                groups.remove((others, volumes))
                members = members | others
                sources = volumes + sources
        groups.append((members, sources))
    return groups


class Placement(NamedTuple):
    node_labels: tuple[tuple[str, str], ...]
    machines: tuple[str, ...]
    notes: list[str]


def adapt_placement(services: Mapping[str, Any], machine_of: Mapping[str, str]) -> Placement:
    """Return the node labels that constraints need, the labels that each identify one node, and notes.

    Each machine in a constraint maps to one node, so that a service finds its volumes again after an update.
    `machine_of` assigns machines to services without such a constraint.
    """
    labels: dict[tuple[str, str], None] = {}
    machines: dict[str, str] = {}
    unreserved = []
    # Engine labels must be set before the engine starts; node labels can be set at any time.
    constraints = {
        service: [
            _ENGINE_LABEL.sub("node.labels.", constraint)
            for constraint in lookup(body, "deploy.placement.constraints") or ()
        ]
        for service, body in services.items()
    }
    named_by = {
        service: [match[1] for match in map(_MACHINE.fullmatch, constraints[service]) if match] for service in services
    }
    shared = {machine_of[service]: named for service, named in named_by.items() if named and service in machine_of}
    for service, body in services.items():
        named = named_by[service]
        required = constraints[service]
        if not named and service in machine_of:
            named = shared.get(machine_of[service], [machine_of[service]])
        if named:
            # The other constraints are assumed to hold on that machine.
            machines |= {name: re.sub(r"[^\w.-]", "-", f"stands-in-for-{name}", flags=re.ASCII) for name in named}
            required = [f"node.labels.{machines[name]} == true" for name in named]
        else:
            labels |= {(match[1], match[2]): None for match in map(_LABEL.fullmatch, required) if match}
        if required:
            body.setdefault("deploy", {}).setdefault("placement", {})["constraints"] = required
        if (lookup(body, "deploy.resources.reservations") or {}).pop("generic_resources", None):
            unreserved.append(service)
    notes = note(
        "nodes of this cluster stand in for {}", [machine for machine in machines if machine not in machine_of.values()]
    )
    notes += note("nodes have no generic resources, so none are reserved for {}", unreserved)
    return Placement(tuple(labels), tuple(machines.values()), notes)

"""Adapts a stack to an isolated cluster, which has no external storage, devices or networks. Pure.

The `adapt_` functions modify the configuration in place and return notes that describe the changes.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from pytest_swarm.cluster.compose.capacity import mounts_engine_socket, needs_manager
from pytest_swarm.cluster.compose.translation import note
from pytest_swarm.cluster.services.pins import VOLUME_PIN, constraint_on, label_for
from pytest_swarm.runtime.nested import lookup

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


def remote_volumes(configuration: Mapping[str, Any]) -> dict[str, str]:
    """Return the type or the driver of each volume that is remote or needs a plugin."""
    remote = {}
    for key, volume in (configuration.get("volumes") or {}).items():
        driver = str(lookup(volume, "driver") or "local")
        kind = str(lookup(volume, "driver_opts.type") or "")
        if driver != "local" or kind not in _LOCAL_VOLUME_TYPES:
            remote[key] = kind if driver == "local" else driver
    return remote


def adapt_volumes(configuration: Mapping[str, Any]) -> list[str]:
    """Replace the remote volumes with empty local ones."""
    remote = remote_volumes(configuration)
    for key in remote:
        configuration["volumes"][key].pop("driver", None)
        configuration["volumes"][key].pop("driver_opts", None)
    return note("replaced with empty local volumes: {}", [f"{key} ({kind})" for key, kind in remote.items()])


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


class Placement(NamedTuple):
    node_labels: tuple[tuple[str, str], ...]
    machines: tuple[str, ...]
    on_workers: frozenset[str]
    """The machines for which a worker can stand in."""
    notes: list[str]


def adapt_placement(services: Mapping[str, Any], machine_of: Mapping[str, str]) -> Placement:
    """Return the node labels that constraints need, the labels that each identify one node, and notes.

    Each machine in a constraint maps to one node, so that a service finds its volumes again after an update.
    `machine_of` assigns machines to services without such a constraint.
    """
    labels: dict[tuple[str, str], None] = {}
    machines: dict[str, str] = {}
    on_managers = set()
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
            machines |= {name: label_for(name) for name in named}
            required = [constraint_on(machines[name]) for name in named]
            if needs_manager(body) or mounts_engine_socket(body):
                on_managers.update(named)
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
    # The hosts that a file names stay apart, on the managers: a cluster usually has more of those.
    on_workers = [label for name, label in machines.items() if VOLUME_PIN in name and name not in on_managers]
    return Placement(tuple(labels), tuple(machines.values()), frozenset(on_workers), notes)

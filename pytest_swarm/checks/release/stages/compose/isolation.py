"""Rewrites Compose's model so that it shares nothing with the user's own project. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.compose.translation import Body, note, word_set
from pytest_swarm.runtime.nested import lookup

_NAMESPACES = word_set("cgroup ipc network_mode pid userns_mode uts")
_PRIVILEGES = word_set("device_cgroup_rules devices gpus privileged provider use_api_socket volumes_from")
_DROPPED = word_set(
    "build configs container_name depends_on deploy develop external_links label_file labels links logging mac_address "
    "models network_mode ports post_start pre_stop profiles pull_policy restart scale secrets volumes"
)
"""The keys that the check sets itself, or that would collide with the user's project."""
_CLOSED_NETWORK = {"internal": True, "driver_opts": {"com.docker.network.bridge.inhibit_ipv4": "true"}}
"""A network with no bridge address, which would expose the host: before Docker 25, at all of the host's addresses."""


def shared_with_machine(body: Mapping[str, Any]) -> list[str]:
    """Return the settings with which a service would reach beyond its own containers."""
    shared = [f"{key}: {body[key]}" for key in sorted(_NAMESPACES) if _is_shared(body.get(key))]
    return [*shared, *(key for key in sorted(_PRIVILEGES) if body.get(key))]


def _is_shared(mode: object) -> bool:
    return str(mode) == "host" or str(mode).startswith(("container:", "service:"))


def networks_of(body: Mapping[str, Any]) -> list[str]:
    return list(body.get("networks") or ["default"])


def aliases_of(name: str, services: Mapping[str, Body]) -> tuple[str, ...]:
    """Return the names under which other services find this one, with Compose or in a swarm."""
    body = services[name]
    declared = (alias for how in (body.get("networks") or {}).values() for alias in (how or {}).get("aliases") or ())
    links = (link.partition(":") for other in services.values() for link in other.get("links") or ())
    linked = (alias for service, _, alias in links if service == name)
    own = name, f"tasks.{name}", body.get("container_name"), body.get("hostname")
    # A swarm expands templates in a host name.
    return tuple(dict.fromkeys(alias for alias in (*own, *declared, *linked) if alias and "{{" not in alias))


def isolated(
    body: Mapping[str, Any], volumes: list[Body], labels: Mapping[str, str], files: Sequence[str] = ()
) -> Body:
    """Return a service that publishes nothing, and has only these volumes. `files` will be copied into it."""
    kept = {key: value for key, value in body.items() if key not in _DROPPED and not key.startswith("x-")}
    if files:
        kept.pop("read_only", None)
        mounts = [kept["tmpfs"]] if isinstance(kept.get("tmpfs"), str) else kept.get("tmpfs") or ()
        kept["tmpfs"] = [
            mount for mount in mounts if not any(file.startswith(f"{mount.partition(':')[0]}/") for file in files)
        ]
    limits = lookup(body, "deploy.resources.limits")
    return {
        **kept,
        **({"deploy": {"resources": {"limits": limits}}} if limits else {}),
        "extra_hosts": [host for host in body.get("extra_hosts") or () if "host-gateway" not in host],
        "labels": dict(labels),
        "logging": {"driver": "json-file"},
        "networks": networks_of(body),
        "pull_policy": "never",
        "volumes": volumes,
    }


def project(services: Mapping[str, Body], labels: Mapping[str, str]) -> Body:
    """Return a model whose networks and volumes are new, whatever the file declares. No network has a route out."""
    networks = {network for body in services.values() for network in body["networks"]}
    mounts = (volume for body in services.values() for volume in body["volumes"])
    volumes = {mount["source"] for mount in mounts if mount["type"] == "volume" and mount.get("source")}
    return {
        "services": dict(services),
        "networks": {name: {**_CLOSED_NETWORK, "labels": dict(labels)} for name in sorted(networks)},
        "volumes": {name: {"labels": dict(labels)} for name in sorted(volumes)},
    }


def differences(model: Mapping[str, Any]) -> Iterator[str]:
    """Yield notes on what the isolated project does not reproduce."""
    services: Mapping[str, Body] = model.get("services") or {}

    def having(*keys: str) -> list[str]:
        return [name for name, body in services.items() if any(map(body.get, keys))]

    volumes = model.get("volumes") or {}
    foreign = [name for name, body in volumes.items() if body and (body.get("external") or body.get("driver_opts"))]
    yield from note("these volumes are replaced by empty ones: {}", foreign)
    yield from note("post_start and pre_stop do not run: {}", having("post_start", "pre_stop"))
    fixed = [name for name in services if "_address" in str(services[name].get("networks"))]
    yield from note("fixed addresses are not kept: {}", fixed)
    hosts = [name for name in services if "host-gateway" in str(services[name].get("extra_hosts"))]
    yield from note("this machine cannot be reached from: {}", [*hosts, *having("external_links")])

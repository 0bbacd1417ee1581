"""Chooses the network of a DNS watch. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pytest_swarm.runtime.values import invalid


def names_by_key(declared: Mapping[str, Any]) -> dict[str, str]:
    """Return the `name:` of each network that has one, from the section `networks` of a stack's file."""
    return {key: network["name"] for key, network in declared.items() if network and network.get("name")}


def choose_network(
    given: str, service: str, networks: Mapping[str, str], stack: str = "", others: Mapping[str, str] | None = None
) -> str:
    """Return the full name of a network. `networks` are the service's, as names by ID. Raises BadArgument.

    `given` is a name in the stack's file, a full name or an ID. It may be empty if the service has only one network.
    It may also be one of the swarm's `others`, to check that the service's name does not resolve there.
    """
    prefix = f"{stack}_" if stack else ""
    if not given and len(networks) == 1:
        return next(iter(networks.values()))
    for candidates in (networks, others or {}) if given else ():
        by_id = (name for network_id, name in candidates.items() if network_id.startswith(given))
        for name in (given, prefix + given, *by_id):
            if name in candidates.values():
                return name
    if not networks:
        problem = "must be one of the networks of {service}, which has none: deploy it with networks="
        raise invalid("network", problem, service=service)
    choices = ", ".join(name.removeprefix(prefix) for name in sorted(networks.values()))
    if not given:
        raise invalid("network", "is needed, because {service} has several: {all}", service=service, all=choices)
    problem = "must be one of the networks of {service} ({all}), not {given}"
    raise invalid("network", problem, service=service, all=choices, given=repr(given))

"""Chooses the network of a DNS watch. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_swarm.runtime.values import invalid


def choose_network(given: str, service: str, networks: Mapping[str, str], stack: str = "") -> str:
    """Return the full name of one of a service's `networks`, which are names by ID. Raises BadArgument.

    `given` is a name in the stack's file, a full name or an ID. It may be empty if the service has only one network.
    """
    names = sorted(networks.values())
    if not names:
        problem = "must be one of the networks of {service}, which has none: deploy it with networks="
        raise invalid("network", problem, service=service)
    prefix = f"{stack}_" if stack else ""
    choices = ", ".join(name.removeprefix(prefix) for name in names)
    if not given:
        if len(names) > 1:
            raise invalid("network", "is needed, because {service} has several: {all}", service=service, all=choices)
        return names[0]
    by_id = (name for network_id, name in networks.items() if network_id.startswith(given))
    for name in (given, prefix + given, *by_id):
        if name in names:
            return name
    problem = "must be one of the networks of {service} ({all}), not {given}"
    raise invalid("network", problem, service=service, all=choices, given=repr(given))

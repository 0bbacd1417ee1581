"""The network of a test container, in which the entrance's names lead back to this process."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.checks.release.stages.compose.containers import Template
from pytest_swarm.runtime.signals import defer_interrupts

NETWORK_CONFIG = ("Hostname", "Domainname", "ExposedPorts", "MacAddress")
NETWORK_HOST_CONFIG = ("ExtraHosts", "Dns", "DnsOptions", "DnsSearch", "Sysctls")
"""The settings that a container cannot have if it shares another container's network."""


def start_gateway(template: Template, relay: str, local_names: Sequence[str]) -> str:
    """Start a BusyBox container with a service's network settings, and return its name. The project owns it."""
    api = template.engine.client.api
    name = template.new_name()
    first, *others = template.details["NetworkSettings"]["Networks"]
    host = {key: template.details["HostConfig"].get(key) for key in NETWORK_HOST_CONFIG}
    host["ExtraHosts"] = [*(f"{name}:127.0.0.1" for name in local_names), *(host["ExtraHosts"] or ())]
    config = {
        "Image": api.inspect_container(relay)["Image"],
        "Cmd": ["sh", "-c", "sleep 86400; exit"],  # the shell reaps orphans
        "Labels": template.engine.labels,
        "HostConfig": {**host, "NetworkMode": first},
    }
    with defer_interrupts():  # an interrupted request would create the container after the cleanup
        api.create_container_from_config(config, name)
    for network in others:
        api.connect_container_to_network(name, network)
    api.start(name)
    return name

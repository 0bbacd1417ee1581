"""Repeatedly creates and removes a network and a service with the same names: every round works and nothing leaks.

The article's author: "making and erasing the service, the network, the name can not be closed". CHURN_ROUNDS sets the
number of rounds.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.dns import probe as dns_probe
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import LIVE_STATES
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import command, read
from tests.cluster.conftest import COMMAND, IMAGE

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.weekly,
]

ROUNDS = int(os.environ.get("CHURN_ROUNDS", "2"))
NETWORK, SERVICE, PORT = "churn-net", "churn", 8080
ROUND_S = 60.0
DNS_TIMEOUT_S = 10.0
"""The time that a node may take to learn of the last task."""
POLL_INTERVAL_S = 0.5
"""Each poll starts a Python process in the nodes."""
BUILT_IN_NETWORKS = {"bridge", "host", "none", "ingress"}
_HTTP_GET = (
    "import urllib.request as r,sys;[r.urlopen('http://%s:%s/'%(a,sys.argv[1]),timeout=4).read() for a in sys.argv[2:]]"
)
# Names are passed as bytes, because the sample image's Python has no IDNA codec.
_RESOLVE = (
    "import socket as s,sys;print(*{a[4][0] for a in s.getaddrinfo(sys.argv[1].encode(),0,s.AF_INET,s.SOCK_STREAM)})"
)
_KERNEL_STATE = "ip -brief link && ip -brief -4 address && nft --stateless list ruleset"

_LOOK_UP = """
import json, sys
probe = {"__name__": "probe"}
exec(sys.argv[1], probe)
print(json.dumps([probe["ask"](sys.argv[2], number, name) for number, name in enumerate(sys.argv[3:])]))
"""
_NXDOMAIN, _NO_SERVER = 3, -1


def test_network_and_service_churn_leaks_nothing(swarm: Cluster) -> None:
    before = {node.name: _kernel_state(node) for node in swarm.nodes}
    started = time.monotonic()
    subnets = set()
    for number in range(ROUNDS):
        subnets.add(_round(swarm, attach_on=swarm.nodes[number % len(swarm.nodes)]))
    seconds = time.monotonic() - started
    print(f"{ROUNDS} rounds in {seconds:.0f} s on {len(swarm.nodes)} nodes, subnets {sorted(subnets)}")  # noqa: T201
    for node in swarm.nodes:
        attempt = partial(_is_clean, node, before[node.name])
        wait_until(attempt, what=f"{node.name} to be clean", timeout=ROUND_S, interval=POLL_INTERVAL_S)
    assert len(subnets) <= 2, f"address pools leak: {sorted(subnets)}"
    assert _no_live_tasks(swarm)


def _round(swarm: Cluster, *, attach_on: Node) -> str:
    """Create the network and the service, use them from every node and remove them; return the subnet."""
    network = swarm.nodes[0].client.networks.create(NETWORK, driver="overlay", attachable=True)
    service = swarm.deploy(
        f"{IMAGE}:1", name=SERVICE, command=COMMAND, publish={}, env={"BLOCK_SECONDS": "0"}, networks=[NETWORK]
    )
    shown = swarm.api.inspect_network(network.id, verbose=True)
    members = shown["Services"][SERVICE]
    addresses = [members["VIP"], *(task["EndpointIP"] for task in members["Tasks"])]
    assert len(addresses) == 4
    for node in swarm.nodes:
        node.run_command(["python3", "-c", _HTTP_GET, str(PORT), *addresses])
    servers = {node.name: _name_server(node, network.id) for node in swarm.nodes}
    wait_until(
        lambda: _dns_is_correct(swarm, servers, addresses),
        what="DNS to be correct on all nodes",
        timeout=DNS_TIMEOUT_S,
        interval=POLL_INTERVAL_S,
    )
    _check_standalone_container(attach_on, addresses, manager=swarm.nodes[0])
    swarm.api.remove_service(service.id)
    swarm.forget(service)
    network.remove()
    assert NETWORK not in {each["Name"] for each in swarm.api.networks()}
    wait_until(
        lambda: _dns_is_removed(swarm, servers),
        what="the DNS records to be removed",
        timeout=ROUND_S,
        interval=POLL_INTERVAL_S,
    )
    return str(shown["IPAM"]["Config"][0]["Subnet"])


def _check_standalone_container(node: Node, addresses: list[str], *, manager: Node) -> None:
    """A standalone container attaches to the network by name, and reaches and resolves the same as a task.

    While it runs, no manager lets the network be removed.
    """

    def start() -> Done[Any] | NotYet:
        from docker.errors import APIError

        try:
            return Done(node.client.containers.run(f"{IMAGE}:1", COMMAND, network=NETWORK, detach=True))
        except APIError as error:
            # The previous network of this name may still have a stopping task on this node.
            return NotYet(str(error.explanation))

    container = wait_until(start, what=f"a container to join {NETWORK} on {node.name}", timeout=ROUND_S)
    try:
        container.reload()
        process_id = str(container.attrs["State"]["Pid"])
        node.run_command(["nsenter", "-t", process_id, "-n", "python3", "-c", _HTTP_GET, str(PORT), *addresses])
        for name, expected in ((SERVICE, addresses[:1]), (f"tasks.{SERVICE}", addresses[1:])):
            found = read(node, "docker", "exec", container.id, "python3", "-c", _RESOLVE, name).split()
            assert set(found) == set(expected), f"{name}: {found}"
        refused = command(manager, "docker", "network", "rm", NETWORK)
        assert f"is in use by container {container.name} on node {node.name}" in refused.error
    finally:
        container.remove(force=True)


def _name_server(node: Node, network_id: str) -> str:
    """The node's address on the network, where its DNS server listens."""
    shown = read(node, "ip", "-brief", "-4", "address", "show", "dev", f"sw-{network_id[:12]}")
    # The bridge also has the virtual IPs, as /32 addresses.
    (address,) = [word for word in shown.split()[2:] if not word.endswith("/32")]
    return address.partition("/")[0]


def _look_up(node: Node, server: str, *names: str) -> list[tuple[int, list[str]]]:
    """(DNS response code, addresses) of each name, queried from the node."""
    source = Path(dns_probe.__file__).read_text("utf-8")
    results = json.loads(read(node, "python3", "-c", _LOOK_UP, source, server, *names))
    return [(code, sorted(addresses)) for code, _, addresses in results]


def _dns_is_correct(swarm: Cluster, servers: Mapping[str, str], addresses: Sequence[str]) -> Done[None] | NotYet:
    """Every node resolves the service name to the virtual IP, `addresses[0]`, and `tasks.` to the other addresses.

    A node that returns a subset is only lagging. Any other address, such as one from the last round, is an error.
    """
    virtual, tasks = [addresses[0]], sorted(addresses[1:])
    expected = {SERVICE: virtual, f"{SERVICE}.{NETWORK}": virtual, f"tasks.{SERVICE}": tasks}
    for node in swarm.nodes:
        results = _look_up(node, servers[node.name], *expected)
        for (code, found), (name, expected_addresses) in zip(results, expected.items(), strict=True):
            assert set(found) <= set(expected_addresses), (
                f"{node.name} returns {found} for {name}, expected {expected_addresses}"
            )
            if (code, found) != (0, expected_addresses):
                return NotYet(f"{node.name} returns {code} {found} for {name}")
    return Done(None)


def _dns_is_removed(swarm: Cluster, servers: Mapping[str, str]) -> Done[None] | NotYet:
    """No node resolves the names any more: its server returns NXDOMAIN or no longer listens there."""
    for node in swarm.nodes:
        results = _look_up(node, servers[node.name], SERVICE, f"tasks.{SERVICE}")
        if any(code not in (_NXDOMAIN, _NO_SERVER) or addresses for code, addresses in results):
            return NotYet(f"{node.name} returns {results}")
    return Done(None)


def _kernel_state(node: Node) -> list[str]:
    """The node's links, addresses and nftables rules."""
    lines = read(node, "sh", "-c", _KERNEL_STATE).splitlines()
    # The veth devices of containers change independently.
    return sorted(line.split("@")[0].strip() for line in lines if "veth" not in line)


def _is_clean(node: Node, before: list[str]) -> Done[None] | NotYet:
    left = [line for line in _kernel_state(node) if line not in before]
    networks = [each.name for each in node.client.networks.list() if each.name not in BUILT_IN_NETWORKS]
    every = node.client.containers.list(all=True, ignore_removed=True)
    containers = [each.name for each in every if each.name.startswith(f"{SERVICE}.")]
    if left or networks or containers:
        return NotYet(f"remaining: {left[:5]}, networks {networks}, containers {containers}")
    return Done(None)


def _no_live_tasks(swarm: Cluster) -> bool:
    return not any(task["Status"]["State"] in LIVE_STATES for task in swarm.api.tasks())

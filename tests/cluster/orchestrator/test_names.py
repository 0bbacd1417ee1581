"""DNS as seen by a task on every node: DNSRR services, aliases, task names and removed services."""

from __future__ import annotations

import ast
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.dns import probe as dns_probe
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import IMAGE, command, containers_of, read, remove_services, succeed, tasks_of

pytestmark = pytest.mark.cluster

NETWORK, INTERNAL_NETWORK, SETTLE_SECONDS = "named-net", "internal-net", 40.0
NXDOMAIN = 3
CREATE = ("service", "create", "--no-resolve-image", "--quiet", "--stop-grace-period", "1s")
_LOOK_UP = """
import sys
probe = {"__name__": "probe"}
exec(sys.argv[1], probe)
server = sys.argv[2] or probe["nameserver"]()
print([probe["ask"](server, number, name) for number, name in enumerate(sys.argv[3:])])
"""
DOCKERS_RESOLVER = "127.0.0.11"
"""Programs such as nginx are configured with this address."""
LISTEN_CHECK_SECONDS = 11.0
"""If a task did not listen at first, its node checks again every ten seconds."""
DNS_REMOVAL_SECONDS = 5.0
"""Failure detection, about a second, plus a round of queries. Missed heartbeats take ten seconds or more."""
DnsResults = list[tuple[int, list[str]]]


@pytest.fixture
def manager(swarm: Cluster) -> Iterator[Node]:
    """A manager of a cluster with an overlay network, on which the service `client` has a task on every node."""
    node = swarm.nodes[0]
    succeed(node, "network", "create", "-d", "overlay", NETWORK)
    succeed(node, *CREATE, "--name", "client", "--mode", "global", "--network", NETWORK, IMAGE, "/bin/sleep", "600")
    yield node
    remove_services(node)
    succeed(node, "network", "rm", NETWORK)


@pytest.fixture
def confined(manager: Node) -> Iterator[str]:
    """A global service that is attached only to an internal network."""
    succeed(manager, "network", "create", "-d", "overlay", "--internal", INTERNAL_NETWORK)
    options = ("--name", "confined", "--mode", "global", "--network", INTERNAL_NETWORK)
    succeed(manager, *CREATE, *options, IMAGE, "/bin/sleep", "600")
    yield "confined"
    remove_services(manager)
    succeed(manager, "network", "rm", INTERNAL_NETWORK)


def look_up(node: Node, *names: str, client: str = "client") -> DnsResults:
    """(DNS response code, addresses) of each name, as resolved by the node's task of the client service."""
    (container,) = containers_of([node], client)
    return look_up_in(node, container.id, *names)


def look_up_in(node: Node, container: str, *names: str, server: str = "") -> DnsResults:
    """Resolve the names in a container of the node, with `server` or the one in its resolv.conf."""
    source = Path(dns_probe.__file__).read_text("utf-8")
    results = ast.literal_eval(
        read(node, "docker", "exec", container, "python3", "-c", _LOOK_UP, source, server, *names)
    )
    return [(code, sorted(addresses)) for code, _, addresses in results]


def wait_for_dns(
    nodes: Sequence[Node], names: tuple[str, ...], expected: DnsResults, *, client: str = "client"
) -> None:
    """Wait until the client task on every node gets these results."""

    def attempt() -> Done[None] | NotYet:
        for node in nodes:
            if (results := look_up(node, *names, client=client)) != expected:
                return NotYet(f"{node.name}: {results}")
        return Done(None)

    wait_until(attempt, what=f"DNS results {expected}", timeout=SETTLE_SECONDS)


def test_every_name_of_a_dnsrr_service_resolves_to_its_tasks(swarm: Cluster, manager: Node) -> None:
    network = f"name={NETWORK},alias=www"
    options = ("--name", "rr", "--replicas", "2", "--endpoint-mode", "dnsrr", "--network", network)
    succeed(manager, *CREATE, *options, IMAGE, "/bin/sleep", "600")
    ids = succeed(manager, "service", "ps", "--quiet", "--no-trunc", "rr").split()
    template = "{{.Slot}} {{index (index .NetworksAttachments 0).Addresses 0}}"
    placed = {task_id: succeed(manager, "inspect", "--format", template, task_id).split() for task_id in ids}
    both = sorted(address.partition("/")[0] for _, address in placed.values())
    assert len(both) == 2

    names = ("rr", "RR", "www", f"rr.{NETWORK}", "tasks.rr", "tasks.www")
    wait_for_dns(swarm.nodes, names, [(0, both)] * len(names))
    for task_id, (slot, address) in placed.items():
        wait_for_dns(swarm.nodes, (f"rr.{slot}.{task_id}",), [(0, [address.partition("/")[0]])])
    assert look_up(manager, "missing", "tasks.missing", "web") == [(NXDOMAIN, [])] * 3

    succeed(manager, "service", "rm", "rr")
    wait_for_dns(swarm.nodes, names, [(NXDOMAIN, [])] * len(names))


def test_shared_alias_resolves_to_both_services(swarm: Cluster, manager: Node) -> None:
    for name in ("one", "two"):
        network = f"name={NETWORK},alias=either"
        succeed(manager, *CREATE, "--name", name, "--network", network, IMAGE, "/bin/sleep", "600")
        assert len(tasks_of(manager, name)) == 1
    template = "{{(index .Endpoint.VirtualIPs 0).Addr}}"
    virtual = [
        succeed(manager, "service", "inspect", "--format", template, name).partition("/")[0] for name in ("one", "two")
    ]
    wait_for_dns(swarm.nodes, ("one", "two", "either"), [(0, [virtual[0]]), (0, [virtual[1]]), (0, sorted(virtual))])


def test_container_hostnames_resolve_before_the_tasks_are_healthy(swarm: Cluster, manager: Node) -> None:
    """Members of a database cluster need this, because they become healthy only after finding each other."""
    replicas = 2
    options = ("--detach", "--name", "db", "--replicas", str(replicas), "--network", NETWORK)
    hostname = ("--hostname", "db-{{.Task.Slot}}")
    unhealthy = ("--health-cmd", "false", "--health-interval", "1s", "--health-retries", "600")
    succeed(manager, *CREATE, *options, *hostname, *unhealthy, IMAGE, "/bin/sleep", "600")

    def started() -> Done[list[Any]] | NotYet:
        found = containers_of(swarm.nodes, "db")
        return Done(found) if len(found) == replicas else NotYet(f"{len(found)} containers")

    names: list[str] = []
    results: DnsResults = []
    for container in wait_until(started, what="containers", timeout=SETTLE_SECONDS):
        task_id = container.labels["com.docker.swarm.task.id"]
        template = "db-{{.Slot}} {{index (index .NetworksAttachments 0).Addresses 0}}"
        given, address = succeed(manager, "inspect", "--format", template, task_id).split()
        names += [given, f"{given}.{NETWORK}", container.short_id]
        results += [(0, [address.partition("/")[0]])] * 3
    both = sorted({address for _, found in results for address in found})
    wait_for_dns(swarm.nodes, ("tasks.db", *names), [(0, both), *results])

    succeed(manager, "service", "rm", "db")
    wait_for_dns(swarm.nodes, tuple(names), [(NXDOMAIN, [])] * len(names))


def test_dockers_embedded_resolver_resolves_cluster_names(swarm: Cluster, manager: Node, confined: str) -> None:
    attachable = "by-hand"
    succeed(manager, "network", "create", "-d", "overlay", "--attachable", attachable)
    try:
        networks = ("--network", NETWORK, "--network", INTERNAL_NETWORK, "--network", attachable)
        succeed(manager, *CREATE, "--name", "web", *networks, IMAGE, "/bin/sleep", "600")
        options = ("--detach", "--rm", "--network", attachable, "--entrypoint", "/bin/sleep")
        standalone = succeed(manager, "run", *options, IMAGE, "600")
        clients = [containers_of([manager], name)[0].id for name in ("client", confined)]
        for container in (*clients, standalone):
            usual = look_up_in(manager, container, "web", "tasks.web", "missing")
            assert [code for code, _ in usual] == [0, 0, NXDOMAIN]
            assert all(addresses for _, addresses in usual[:2])
            resolved = look_up_in(manager, container, "web", "tasks.web", "missing", server=DOCKERS_RESOLVER)
            assert resolved == usual
        _check_description(manager, standalone, attachable)
        succeed(manager, "kill", standalone)
    finally:
        succeed(manager, "service", "rm", "web")
        succeed(manager, "network", "rm", attachable)


def test_behind_a_proxy_a_slow_task_gets_requests_only_when_it_listens(swarm: Cluster, manager: Node) -> None:
    """The managers have learned from the previous tasks on which port this service listens."""
    slow = (
        "import socket, time\ntime.sleep(16)\nserver = socket.create_server(('', 8000))\n"
        "while True:\n    server.accept()[0].close()"
    )
    connect_script = "import socket; socket.create_connection((b'slow', 8000), 3)"
    options = ("--name", "slow", "--network", NETWORK, "--entrypoint", "python3")
    succeed(manager, *CREATE, *options, IMAGE, "-c", slow)
    (client,) = containers_of([manager], "client")

    def connects() -> Done[None] | NotYet:
        result = command(manager, "docker", "exec", client.id, "python3", "-c", connect_script)
        return Done(None) if result.status == 0 else NotYet(result.error[-200:])

    wait_until(connects, what="the first connection", timeout=SETTLE_SECONDS)
    time.sleep(LISTEN_CHECK_SECONDS)
    succeed(manager, "service", "update", "--quiet", "--force", "--no-resolve-image", "slow")
    assert isinstance(connects(), Done)


def _check_description(node: Node, container: str, network: str) -> None:
    """The container shows the overlay network, matches a filter on it, and has no additional mounts."""
    network_id = succeed(node, "network", "inspect", "--format", "{{.Id}}", network)
    template = f'{{{{(index .NetworkSettings.Networks "{network}").NetworkID}}}} {{{{len .Mounts}}}}'
    assert succeed(node, "inspect", "--format", template, container) == f"{network_id} 0"
    assert container in succeed(node, "ps", "--quiet", "--no-trunc", "--filter", f"network={network_id}").split()


def test_external_names_are_forwarded_unless_the_network_is_internal(
    swarm: Cluster, manager: Node, confined: str
) -> None:
    """The external network here is the nodes' network, whose DNS server resolves `<node>.<network>`."""
    (network,) = manager.container.attrs["NetworkSettings"]["Networks"]
    outside = [f"{node.container_name}.{network}" for node in swarm.nodes]
    addresses: DnsResults = [(0, [node.address]) for node in swarm.nodes]
    wait_for_dns(swarm.nodes, tuple(outside), addresses)

    template = "{{(index .Endpoint.VirtualIPs 0).Addr}}"
    own = succeed(manager, "service", "inspect", "--format", template, confined).partition("/")[0]
    wait_for_dns(swarm.nodes, (confined,), [(0, [own])], client=confined)
    for node in swarm.nodes:
        resolved = look_up(node, *outside, client=confined)
        assert all(code != 0 and not found for code, found in resolved), resolved


def test_dead_node_is_removed_from_dns_before_it_is_marked_down(swarm: Cluster, manager: Node) -> None:
    dying, living = swarm.nodes[-1], swarm.nodes[:-1]
    succeed(manager, *CREATE, "--name", "all", "--mode", "global", "--network", NETWORK, IMAGE, "/bin/sleep", "600")
    ((_, before),) = look_up(manager, "tasks.all")
    assert len(before) == len(swarm.nodes)
    template = "{{.NodeID}} {{(index .NetworksAttachments 0).Addresses}}"
    dying_id = swarm.node_ids()[dying.name]
    ids = succeed(manager, "service", "ps", "--quiet", "--no-trunc", "all").split()
    placed = dict(succeed(manager, "inspect", "--format", template, task_id).split() for task_id in ids)
    rest = [address for address in before if address != placed[dying_id].strip("[]").partition("/")[0]]
    assert len(rest) == len(before) - 1

    with swarm.kill(dying):
        began = time.monotonic()
        wait_for_dns(living, ("tasks.all",), [(0, rest)])
        took = time.monotonic() - began
        status = succeed(manager, "node", "inspect", "--format", "{{.Status.State}}", dying.name)

    print(f"removed from the DNS of {len(living)} nodes after {took:.1f} s, the node still {status}")  # noqa: T201
    if swarm.engine.name == "orchestrator":
        assert took < DNS_REMOVAL_SECONDS
        assert status == "ready"

    def everywhere() -> Done[None] | NotYet:
        ((_, found),) = look_up(manager, "tasks.all")
        return Done(None) if set(rest) < set(found) and len(found) == len(before) else NotYet(str(found))

    # The node has a new container by now, so its task has a different address.
    wait_until(everywhere, what="the node to be in DNS again", timeout=SETTLE_SECONDS)

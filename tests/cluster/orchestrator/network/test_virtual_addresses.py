"""Several overlay networks on a real kernel: virtual IPs and isolation."""

import collections
import contextlib
import itertools
import json
import socket
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyroute2.netns import setns

from orchestrator.model.network import AttachedNetwork, Endpoint, LoadBalancedService, NetworkConfiguration, Peer
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.network.overlay.overlay_rules import bridge_name
from tests.cluster.orchestrator.network.clients import Clients
from tests.cluster.orchestrator.network.namespaces import in_namespace, ip, run
from tests.cluster.orchestrator.network.rig import Node, Rig, missing_for_rig, read_all, rig
from tests.cluster.orchestrator.network.task_server import TARGET_PORT, TaskServer

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)

FRONT, BACK, CLOSED = "rigfront0000x", "rigback00000x", "rigclosed000x"
SUBNETS = {FRONT: "10.0.4", BACK: "10.0.5", CLOSED: "10.0.6"}
VIPS = {network_id: f"{prefix}.200" for network_id, prefix in SUBNETS.items()}
CONNECT_S = 2.0
UNREACHABLE_TIMEOUT_S = 0.7
"""The time without a response after which an address counts as unreachable."""
UDP_SOURCE_PORTS = itertools.count(20_000)
"""The kernel's random ports can repeat. Such a query continues the earlier flow, and is not balanced again."""


class Networks:
    """Three nodes with three networks, each with one task per node behind a virtual IP."""

    def __init__(self, rig: Rig) -> None:
        self.rig = rig
        self.revision = 1000
        self.members: dict[str, list[TaskServer]] = {}
        for node in rig.nodes:
            node.apply(self.configuration(node, {}))
        for network_id, prefix in SUBNETS.items():
            self.members[network_id] = [
                rig.add_member(
                    f"{network_id[3:6]}{number}", node, f"{prefix}.{10 + number}", network_id, f"{prefix}.{number + 2}"
                )
                for number, node in enumerate(rig.nodes)
            ]

    def configuration(
        self,
        node: Node,
        serving: Mapping[str, Sequence[TaskServer]],
        draining: Mapping[str, Sequence[TaskServer]] | None = None,
    ) -> NetworkConfiguration:
        self.revision += 1
        number = self.rig.nodes.index(node)
        return NetworkConfiguration(
            revision=self.revision,
            networks=tuple(
                AttachedNetwork(
                    network_id,
                    network_id,
                    f"{prefix}.0/24",
                    5000 + position,
                    f"{prefix}.{number + 2}",
                    internal=network_id == CLOSED,
                )
                for position, (network_id, prefix) in enumerate(SUBNETS.items())
            ),
            peers=tuple(Peer(other.name, other.address) for other in self.rig.nodes if other is not node),
            services=tuple(
                LoadBalancedService(
                    f"service-{network_id}",
                    network_id,
                    (),
                    tuple(endpoint(task, network_id) for task in serving.get(network_id, ())),
                    tuple(endpoint(task, network_id) for task in (draining or {}).get(network_id, ())),
                    ((network_id, VIPS[network_id]),),
                )
                for network_id in SUBNETS
            ),
        )

    def serve_all(self) -> None:
        for node in self.rig.nodes:
            node.apply(self.configuration(node, dict(self.members)))


def endpoint(task: TaskServer, network_id: str) -> Endpoint:
    known = task.endpoint
    return Endpoint(known.task_id, known.task_name, known.node_id, "", ((network_id, known.address),))


@pytest.fixture(scope="module")
def networks() -> Iterator[Networks]:
    with rig() as built:
        yield Networks(built)


@pytest.fixture(autouse=True)
def _all_serving(networks: Networks) -> None:
    networks.serve_all()
    for tasks in networks.members.values():
        for task in tasks:
            task.release.clear()


def within(namespace: str, call: Callable[[], collections.Counter[str]]) -> collections.Counter[str]:
    with ThreadPoolExecutor(1, initializer=setns, initargs=(namespace,)) as executor:
        return executor.submit(call).result(30)


def query_tcp(address: str, port: int = TARGET_PORT, timeout: float = CONNECT_S) -> str:
    with socket.create_connection((address, port), timeout) as client:
        client.sendall(b"who")
        return client.recv(64).decode()


def query_udp(address: str) -> str:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.bind(("", next(UDP_SOURCE_PORTS)))
        client.settimeout(CONNECT_S)
        client.sendto(b"who", (address, TARGET_PORT))
        response, sender = client.recvfrom(64)
        assert sender == (address, TARGET_PORT)
        return response.decode()


@pytest.mark.parametrize("query", [query_tcp, query_udp])
@pytest.mark.parametrize("number", [0, 1, 2])
def test_every_task_reaches_all_tasks_including_itself_by_the_vip(
    networks: Networks, number: int, query: Callable[[str], str]
) -> None:
    client = networks.members[FRONT][number].namespace
    responses = within(client, lambda: collections.Counter(query(VIPS[FRONT]) for _ in range(12)))
    assert responses == {"fro0": 4, "fro1": 4, "fro2": 4}


@pytest.mark.parametrize("query", [query_tcp, query_udp])
@pytest.mark.parametrize("number", [0, 1, 2])
def test_every_node_reaches_all_tasks_by_the_vip(networks: Networks, number: int, query: Callable[[str], str]) -> None:
    node = networks.rig.nodes[number].name
    responses = within(node, lambda: collections.Counter(query(VIPS[BACK]) for _ in range(12)))
    assert responses == {"bac0": 4, "bac1": 4, "bac2": 4}


def test_members_of_an_internal_network_reach_each_other(networks: Networks) -> None:
    client = networks.members[CLOSED][0]
    responses = within(client.namespace, lambda: collections.Counter(query_tcp(VIPS[CLOSED]) for _ in range(6)))
    assert responses == {"clo0": 2, "clo1": 2, "clo2": 2}
    assert in_namespace(client.namespace, lambda: query_tcp("10.0.6.12")) == "clo2"


def test_internal_network_has_no_external_connectivity(networks: Networks) -> None:
    outside, inside = networks.rig.client, networks.members[CLOSED][0].namespace
    ip("-n", outside, "route", "add", "10.0.0.0/8", "via", networks.rig.nodes[0].address)
    try:
        with in_namespace(outside, lambda: socket.create_server(("", 81))):
            assert in_namespace(networks.members[FRONT][0].namespace, lambda: is_unreachable("10.99.0.100", 81))
            for node in networks.rig.nodes:
                run("ip", "netns", "exec", node.name, "iptables", "-I", "DOCKER-USER", "-j", "ACCEPT")
            assert not in_namespace(networks.members[FRONT][0].namespace, lambda: is_unreachable("10.99.0.100", 81))
            assert in_namespace(inside, lambda: is_unreachable("10.99.0.100", 81))
            assert in_namespace(outside, lambda: is_unreachable("10.0.6.10", TARGET_PORT))
    finally:
        ip("-n", outside, "route", "del", "10.0.0.0/8")
        for node in networks.rig.nodes:
            with contextlib.suppress(subprocess.CalledProcessError):
                run("ip", "netns", "exec", node.name, "iptables", "-D", "DOCKER-USER", "-j", "ACCEPT")


def is_unreachable(address: str, port: int) -> bool:
    try:
        socket.create_connection((address, port), UNREACHABLE_TIMEOUT_S).close()
    except OSError:
        return True
    return False


@pytest.mark.parametrize("address", ["10.0.5.10", "10.0.5.11", "10.0.5.200", "10.0.5.2", "10.0.6.10", "10.0.6.200"])
def test_networks_are_isolated_even_with_an_open_firewall(networks: Networks, address: str) -> None:
    node = networks.rig.nodes[0].name
    run("ip", "netns", "exec", node, "iptables", "-I", "DOCKER-USER", "-j", "ACCEPT")
    try:
        with in_namespace(node, lambda: socket.create_server(("", 81))):
            client = networks.members[FRONT][0].namespace
            assert in_namespace(client, lambda: is_unreachable(address, TARGET_PORT))
            assert in_namespace(client, lambda: is_unreachable(address, 81))
    finally:
        run("ip", "netns", "exec", node, "iptables", "-D", "DOCKER-USER", "-j", "ACCEPT")


def test_vip_never_reaches_a_port_of_the_node(networks: Networks) -> None:
    node, client = networks.rig.nodes[0], networks.members[FRONT][0].namespace
    with in_namespace(node.name, lambda: socket.create_server(("", 81))):
        for serving in (dict(networks.members), {}):
            node.apply(networks.configuration(node, serving))
            for namespace in (client, node.name):
                with pytest.raises(ConnectionRefusedError):
                    in_namespace(namespace, lambda: query_tcp(VIPS[FRONT], 81))


def test_vip_does_not_expose_another_services_published_port(networks: Networks) -> None:
    node, client = networks.rig.nodes[0], networks.members[FRONT][0].namespace

    def serve(members: dict[str, list[TaskServer]]) -> None:
        configuration = networks.configuration(node, members)
        front, back, *others = configuration.services
        on_mesh = tuple(replace(each, address=each.address_on(BACK) or "") for each in back.endpoints)
        published = replace(back, ports=(PortConfig(TARGET_PORT, TARGET_PORT),), endpoints=on_mesh)
        node.apply(replace(configuration, services=(front, published, *others)))

    for namespace in (client, node.name):
        serve(dict(networks.members))
        assert in_namespace(namespace, lambda: query_tcp(node.address)).startswith("bac")
        assert in_namespace(namespace, lambda: query_tcp(VIPS[FRONT])).startswith("fro")
        serve({BACK: networks.members[BACK]})
        with pytest.raises(ConnectionRefusedError):
            in_namespace(namespace, lambda: query_tcp(VIPS[FRONT]))


def test_vip_does_not_expose_a_host_mode_port(networks: Networks) -> None:
    """For a port published with mode=host, the engine applies DNAT on every local address."""
    node, client = networks.rig.nodes[0], networks.members[FRONT][0].namespace
    rule = f"PREROUTING -t nat -m addrtype --dst-type LOCAL -p tcp --dport 81 -j DNAT --to 10.0.5.10:{TARGET_PORT}"
    run("ip", "netns", "exec", node.name, "iptables", "-A", *rule.split())
    try:
        for serving in (dict(networks.members), {}):
            node.apply(networks.configuration(node, serving))
            with pytest.raises(ConnectionRefusedError):
                in_namespace(client, lambda: query_tcp(VIPS[FRONT], 81))
    finally:
        run("ip", "netns", "exec", node.name, "iptables", "-D", *rule.split())


def test_only_the_local_node_replies_to_arp_for_a_vip(networks: Networks) -> None:
    client = networks.members[FRONT][1].namespace
    ip("-n", client, "neighbour", "flush", "all")
    for _ in range(5):
        assert in_namespace(client, lambda: query_tcp(VIPS[FRONT])).startswith("fro")
    neighbour = ip("-n", client, "neighbour", "show", VIPS[FRONT]).split()
    bridge = ip("-n", networks.rig.nodes[1].name, "-brief", "link", "show", bridge_name(FRONT)).split()[2]
    assert bridge in neighbour


def test_no_icmp_redirects_are_sent(networks: Networks) -> None:
    client = networks.members[FRONT][0].namespace
    for _ in range(6):
        in_namespace(client, lambda: query_tcp(VIPS[FRONT]))
    assert "redirect" not in ip("-n", client, "route", "show", "cache")
    icmp = run("ip", "netns", "exec", client, "cat", "/proc/net/snmp").splitlines()
    names, values = [line.split() for line in icmp if line.startswith("Icmp:")]
    assert dict(zip(names, values, strict=True))["InRedirects"] == "0"


def test_connection_through_the_vip_survives_withdrawal_and_is_counted(networks: Networks) -> None:
    node, (old, new, _) = networks.rig.nodes[1], networks.members[FRONT]
    client = networks.members[FRONT][1].namespace
    node.apply(networks.configuration(node, {FRONT: [old]}))
    with in_namespace(client, lambda: socket.create_connection((VIPS[FRONT], TARGET_PORT), CONNECT_S)) as held:
        held.sendall(b"hold")
        withdrawn = networks.configuration(node, {FRONT: [new]}, {FRONT: [old]})
        node.apply(withdrawn)
        assert node.flows(withdrawn) == {"fro0": 1}
        assert in_namespace(client, lambda: query_tcp(VIPS[FRONT])) == "fro1"
        # The service is removed while its last task still has a client.
        node.apply(networks.configuration(node, {}, {FRONT: [old]}))
        ip("-n", client, "neighbour", "flush", "all")
        old.release.set()
        assert read_all(held) == "fro0"
    assert node.flows(withdrawn) == {}


def test_connection_to_an_exited_task_is_reset_on_use(networks: Networks) -> None:
    """The reset is sent although the next task has an older connection with the same ports in TIME_WAIT."""
    node, (old, _, new) = networks.rig.nodes[1], networks.members[FRONT]
    client = networks.members[FRONT][1].namespace

    def connect() -> socket.socket:
        return socket.create_connection((VIPS[FRONT], TARGET_PORT), CONNECT_S, source_address=("", 24000))

    node.apply(networks.configuration(node, {FRONT: [new]}))
    with in_namespace(client, connect) as before:
        before.sendall(b"who")
        assert (before.recv(16), before.recv(16)) == (b"fro2", b"")
    assert ":24000" in run("ip", "netns", "exec", new.namespace, "ss", "-Htan", "state", "time-wait")
    node.apply(networks.configuration(node, {FRONT: [old]}))
    with in_namespace(client, connect) as held, networks.rig.unplugged(old.namespace):
        node.apply(networks.configuration(node, {FRONT: [new]}))
        held.sendall(b"who")
        with pytest.raises(ConnectionResetError):
            held.recv(16)


def test_udp_flow_moves_to_a_live_task(networks: Networks) -> None:
    node, (old, new, _) = networks.rig.nodes[2], networks.members[FRONT]
    namespace = networks.members[FRONT][2].namespace
    node.apply(networks.configuration(node, {FRONT: [old]}))
    with in_namespace(namespace, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as client:
        client.settimeout(CONNECT_S)
        for serving, draining, response in (([old], [], b"fro0"), ([new], [old], b"fro1")):
            node.apply(networks.configuration(node, {FRONT: serving}, {FRONT: draining}))
            client.sendto(b"who", (VIPS[FRONT], TARGET_PORT))
            assert client.recv(16) == response


def test_swapping_tasks_under_load_loses_no_connection(networks: Networks) -> None:
    node, (first, second, _) = networks.rig.nodes[0], networks.members[FRONT]
    node.apply(networks.configuration(node, {FRONT: [first]}, {FRONT: [second]}))
    with Clients(first.namespace, VIPS[FRONT], TARGET_PORT) as clients:
        for swap in range(30):
            serving, idle = ([first], [second]) if swap % 2 else ([second], [first])
            node.apply(networks.configuration(node, {FRONT: serving}, {FRONT: idle}))
    assert clients.outcomes.total() >= 200, "too few connections for a meaningful test"
    assert set(clients.outcomes) == {"fro0", "fro1"}


def test_an_upgraded_node_lists_the_gateway_before_the_vip_again(networks: Networks) -> None:
    """A starting engine takes a bridge's first address for its gateway."""
    node = networks.rig.nodes[0]
    bridge = bridge_name(FRONT)
    gateway = f"{SUBNETS[FRONT]}.2"
    vip = VIPS[FRONT]

    def addresses() -> list[str]:
        (link,) = json.loads(ip("-n", node.name, "-4", "-json", "address", "show", "dev", bridge))
        return [each["local"] for each in link["addr_info"] if each["local"] in (gateway, vip)]

    # Earlier versions added it with the host's scope.
    ip("-n", node.name, "address", "delete", f"{vip}/32", "dev", bridge)
    ip("-n", node.name, "address", "add", f"{vip}/32", "dev", bridge, "scope", "host")
    assert addresses() == [vip, gateway]

    node.restart()
    networks.serve_all()

    assert addresses() == [gateway, vip]
    assert in_namespace(networks.members[FRONT][0].namespace, lambda: query_tcp(vip)).startswith("fro")


def test_removed_vip_leaves_no_address_or_rule(networks: Networks) -> None:
    node = networks.rig.nodes[0]
    bare = networks.configuration(node, {})
    node.apply(NetworkConfiguration(bare.revision, bare.networks, bare.peers))
    assert "/32" not in ip("-n", node.name, "-4", "-brief", "address")
    assert ".200" not in run("ip", "netns", "exec", node.name, "nft", "list", "ruleset")

"""A node takes no published port from a program or container that had it first."""

import asyncio
import socket

import pytest

from orchestrator.model.http_ingress import HttpPort
from orchestrator.model.network import AttachedNetwork, BalancedService, NetworkConfiguration
from orchestrator.model.service import PortConfig
from orchestrator.network import sock_diag
from orchestrator.network.balancing import port_claims
from orchestrator.network.balancing.connections_rules import SocketState
from orchestrator.network.balancing.port_claims import PortClaims
from orchestrator.network.balancing.port_rules import Listener, Port, balanced_in, taken, without_ports

NOBODY_LISTS = 253
"""A protocol's number that is kept free for experiments."""
WEB = BalancedService("s", "web", (PortConfig(80, 8080), PortConfig(53, 53, "udp")), (), http_ports=(HttpPort(8080),))
MESH = AttachedNetwork("mesh", "ingress", "10.0.0.0/24", 4096, "10.0.0.2")
CONFIGURATION = NetworkConfiguration(networks=(MESH,), services=(WEB,))


@pytest.mark.parametrize(
    ("listener", "is_taken"),
    [
        (Listener("tcp", 8080, "0.0.0.0"), True),
        (Listener("tcp", 8080, "192.168.1.5"), True),
        (Listener("tcp", 8080, "127.0.0.1"), False),
        (Listener("udp", 53, "10.0.0.2"), False),
        (Listener("udp", 40000, "0.0.0.0"), False),
        (Listener("tcp", 7947, "0.0.0.0"), False),
    ],
    ids=["a server", "at one address", "on the loopback", "our name server", "a client's socket", "our haproxy"],
)
def test_a_port_is_taken_by_servers_that_others_reach(listener: Listener, is_taken: bool) -> None:
    assert taken(CONFIGURATION, [listener]) == ({(listener.protocol, listener.port)} if is_taken else frozenset())


def test_a_port_that_is_left_out_is_left_out_of_the_http_ingress_too() -> None:
    [service] = without_ports(CONFIGURATION, {("tcp", 8080)}).services
    assert (service.ports, service.http_ports) == ((PortConfig(53, 53, "udp"),), ())


def test_what_an_earlier_daemon_balances_is_read_from_its_rules() -> None:
    rules = "chain services {\n\ttcp dport 8080 tcp flags & syn == syn jump {\n\t}\n\tudp dport 53 jump {\n}"
    assert balanced_in(rules) == {("tcp", 8080), ("udp", 53)}


def test_an_engine_that_hangs_holds_nothing_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(port_claims, "listeners", lambda protocol: {Listener(protocol, 8080, "0.0.0.0")})
    monkeypatch.setattr(port_claims, "ENGINE_DEADLINE_S", 0.01)
    asked = []

    async def hang() -> frozenset[Port]:
        asked.append(1)
        await asyncio.Event().wait()
        return frozenset()

    async def scenario() -> None:
        claims = PortClaims(hang)
        claims._held = frozenset()
        for _ in range(2):
            await claims.permitted(CONFIGURATION)
        assert (claims.refused, asked) == ({("tcp", 8080): "web"}, [1])

    asyncio.run(scenario())


def test_a_kernel_that_does_not_list_udp_servers_is_named_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Asked for the servers of a protocol that no kernel lists, it answers as one that was built without the option."""
    waiting = {"tcp": sock_diag._WAITING["tcp"], "udp": (NOBODY_LISTS, SocketState.CLOSE)}
    monkeypatch.setattr(sock_diag, "_WAITING", waiting)

    async def scenario() -> None:
        with socket.create_server(("0.0.0.0", 0)) as server:
            port = server.getsockname()[1]
            web = BalancedService("s", "web", (PortConfig(80, port), PortConfig(53, 53, "udp")), ())
            claims = PortClaims()
            claims._held = frozenset()
            for _ in range(2):
                (served,) = (await claims.permitted(NetworkConfiguration(networks=(MESH,), services=(web,)))).services
                assert served.ports == (PortConfig(53, 53, "udp"),)
                claims._held = frozenset()
        (of_port, of_kernel) = claims.warnings
        assert f"port {port}/tcp" in of_port
        assert of_kernel.startswith(
            "this kernel lacks CONFIG_INET_UDP_DIAG, so services take their published udp ports"
        )
        assert caplog.messages.count(of_kernel) == 1

    asyncio.run(scenario())

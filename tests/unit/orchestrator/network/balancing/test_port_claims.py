"""A node does not claim a published port that a program or container already uses."""

import asyncio
import socket

import pytest

from orchestrator.model.http_ingress import HttpPort
from orchestrator.model.network import AttachedNetwork, LoadBalancedService, NetworkConfiguration
from orchestrator.model.service import PortConfig
from orchestrator.network import sock_diag
from orchestrator.network.balancing import port_claims
from orchestrator.network.balancing.connections_rules import SocketState
from orchestrator.network.balancing.port_claims import PortClaims
from orchestrator.network.balancing.port_rules import Listener, Port, balanced_in, ports_in_use, without_ports

UNSUPPORTED_PROTOCOL = 253
"""An IP protocol number that is reserved for experiments."""
WEB = LoadBalancedService(
    "s", "web", (PortConfig(80, 8080), PortConfig(53, 53, "udp")), (), http_ports=(HttpPort(8080),)
)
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
def test_port_is_in_use_by_externally_reachable_listeners(listener: Listener, is_taken: bool) -> None:
    assert ports_in_use(CONFIGURATION, [listener]) == (
        {(listener.protocol, listener.port)} if is_taken else frozenset()
    )


def test_omitted_port_is_also_omitted_from_the_http_ingress() -> None:
    [service] = without_ports(CONFIGURATION, {("tcp", 8080)}).services
    assert (service.ports, service.http_ports) == ((PortConfig(53, 53, "udp"),), ())


def test_ports_of_an_earlier_daemon_are_read_from_its_rules() -> None:
    rules = "chain services {\n\ttcp dport 8080 tcp flags & syn == syn jump {\n\t}\n\tudp dport 53 jump {\n}"
    assert balanced_in(rules) == {("tcp", 8080), ("udp", 53)}


def test_hung_engine_does_not_block_port_claims(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(port_claims, "listeners", lambda protocol: {Listener(protocol, 8080, "0.0.0.0")})
    monkeypatch.setattr(port_claims, "ENGINE_TIMEOUT_S", 0.01)
    calls = []

    async def hang() -> frozenset[Port]:
        calls.append(1)
        await asyncio.Event().wait()
        return frozenset()

    async def scenario() -> None:
        claims = PortClaims(hang)
        claims._claimed = frozenset()
        for _ in range(2):
            await claims.permitted(CONFIGURATION)
        assert (claims.conflicts, calls) == ({("tcp", 8080): "web"}, [1])

    asyncio.run(scenario())


@pytest.mark.integration
def test_kernel_without_udp_diag_is_reported_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """For an unsupported protocol the kernel responds as if it were built without the option."""
    states = {"tcp": sock_diag._LISTENER_STATES["tcp"], "udp": (UNSUPPORTED_PROTOCOL, SocketState.CLOSE)}
    monkeypatch.setattr(sock_diag, "_LISTENER_STATES", states)

    async def scenario() -> None:
        with socket.create_server(("0.0.0.0", 0)) as server:
            port = server.getsockname()[1]
            web = LoadBalancedService("s", "web", (PortConfig(80, port), PortConfig(53, 53, "udp")), ())
            claims = PortClaims()
            claims._claimed = frozenset()
            for _ in range(2):
                (served,) = (await claims.permitted(NetworkConfiguration(networks=(MESH,), services=(web,)))).services
                assert served.ports == (PortConfig(53, 53, "udp"),)
                claims._claimed = frozenset()
        (port_warning, kernel_warning) = claims.warnings
        assert f"port {port}/tcp" in port_warning
        assert kernel_warning.startswith(
            "this kernel lacks CONFIG_INET_UDP_DIAG, so services take their published udp ports"
        )
        assert caplog.messages.count(kernel_warning) == 1

    asyncio.run(scenario())

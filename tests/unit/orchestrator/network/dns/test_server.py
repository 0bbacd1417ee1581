"""What the DNS server resolves itself, and where it listens."""

import asyncio
import socket
from typing import Any

import dns.flags
import dns.rcode
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from orchestrator.model.container import ContainerSpec
from orchestrator.model.dns_records import TTL_S
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.service import TaskSpec
from orchestrator.model.task import NetworkAttachment, Task
from orchestrator.network.dns.forwarding import Forwarder
from orchestrator.network.dns.messages import Malformed, parse_query
from orchestrator.network.dns.server import NameServer
from tests.support.until import until
from tests.unit.orchestrator.network.dns.name_server import GATEWAY, MANY, Rig, addresses, configuration, run


@pytest.mark.integration
def test_responds_over_udp_and_tcp() -> None:
    async def test(rig: Rig) -> None:
        for reply in (await rig.udp("web"), await rig.tcp("web")):
            assert addresses(reply) == ["10.0.1.100"]
            assert reply.answer[0].ttl == TTL_S
            assert reply.flags & dns.flags.RA
        assert (await rig.udp("6.1.0.10.in-addr.arpa", "PTR")).answer[0].to_text().endswith("web.1.task.webnet.")

    run(test)


@pytest.mark.integration
def test_an_unknown_name_and_an_unknown_type() -> None:
    async def test(rig: Rig) -> None:
        assert (await rig.udp("nobody")).rcode() == dns.rcode.NXDOMAIN
        reply = await rig.udp("web", "AAAA")
        assert (reply.rcode(), reply.answer) == (dns.rcode.NOERROR, [])
        assert rig.upstream.queries == []

    run(test)


@pytest.mark.integration
def test_addresses_are_shuffled() -> None:
    async def test(rig: Rig) -> None:
        firsts = [addresses(await rig.udp("tasks.web"))[0] for _ in range(60)]
        # By chance alone one of them would be missing once in 2 ** 59 runs.
        assert sorted(set(firsts)) == ["10.0.1.5", "10.0.1.6"]

    run(test)


@pytest.mark.integration
def test_applied_configuration_takes_effect_immediately() -> None:
    async def test(rig: Rig) -> None:
        await rig.server.apply(configuration(2, web=("10.0.1.7",)))
        assert addresses(await rig.udp("tasks.web")) == ["10.0.1.7"]
        assert addresses(await rig.tcp("tasks.web")) == ["10.0.1.7"]

    run(test)


@pytest.mark.integration
def test_a_network_that_is_gone_is_not_listened_on() -> None:
    async def test(rig: Rig) -> None:
        await rig.server.apply(NetworkConfiguration(2))
        with pytest.raises(OSError, match=r"refused|Connect call failed"):
            await rig.tcp("web")
        await rig.server.apply(configuration(3))
        assert addresses(await rig.udp("web")) == ["10.0.1.100"]

    run(test)


@pytest.mark.integration
@pytest.mark.parametrize(("payload", "most"), [(None, 512), (1232, 1232), (4096, 1232)])
def test_long_response_is_truncated_over_udp_and_complete_over_tcp(payload: int | None, most: int) -> None:
    async def test(rig: Rig) -> None:
        options: dict[str, Any] = {} if payload is None else {"use_edns": 0, "payload": payload}
        reply = await rig.udp("many", **options)
        assert reply.flags & dns.flags.TC
        assert most - 16 < len(reply.to_wire()) <= most, "as many as fit"
        assert set(addresses(reply)) < set(MANY)
        assert (reply.edns >= 0) is (payload is not None)
        assert sorted(addresses(await rig.tcp("many"))) == sorted(MANY)

    run(test)


@pytest.mark.integration
def test_unknown_edns_version_gets_badvers() -> None:
    async def test(rig: Rig) -> None:
        assert (await rig.udp("web", use_edns=1)).rcode() == dns.rcode.BADVERS

    run(test)


@pytest.mark.integration
def test_one_client_has_a_limit_of_its_own() -> None:
    async def test(rig: Rig) -> None:
        writers = []
        for _ in range(2):
            reader, writer = await asyncio.open_connection(GATEWAY, rig.port, local_addr=("127.0.0.2", 0))
            writers.append(writer)
        assert await reader.read() == b""
        assert addresses(await rig.tcp("web")) == ["10.0.1.100"]
        for writer in writers:
            writer.close()

    run(test, MAX_CONNECTIONS_PER_CLIENT=1)


@pytest.mark.integration
def test_idle_and_surplus_connections_are_closed() -> None:
    async def test(rig: Rig) -> None:
        first = await asyncio.open_connection(GATEWAY, rig.port)
        second = await asyncio.open_connection(GATEWAY, rig.port)
        assert await second[0].read() == b""
        assert await first[0].read() == b""
        for _, writer in (first, second):
            writer.close()

    run(test, MAX_CONNECTIONS=1, IDLE_TIMEOUT_S=0)


@pytest.mark.integration
@pytest.mark.parametrize("data", [b"", b"x", b"\xff\xff" + bytes(20), b"\x00\x0cabc"])
def test_garbage_on_a_connection_ends_it_and_nothing_else(data: bytes) -> None:
    async def test(rig: Rig) -> None:
        reader, writer = await asyncio.open_connection(GATEWAY, rig.port)
        writer.write(data)
        writer.write_eof()
        await reader.read()
        writer.close()
        assert addresses(await rig.tcp("web")) == ["10.0.1.100"]

    run(test)


@pytest.mark.integration
def test_garbage_in_datagrams_is_refused_or_dropped() -> None:
    async def test(rig: Rig) -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            for data in (b"", b"\x00" * 11, b"\x00" * 12, b"\xff" * 600, b"\x12\x34\x81" + bytes(30)):
                client.sendto(data, (GATEWAY, rig.port))
            assert addresses(await rig.udp("web")) == ["10.0.1.100"]

    run(test)


@pytest.mark.integration
@settings(max_examples=300, deadline=None)
@given(st.binary(max_size=80) | st.binary(max_size=60).map(lambda tail: b"\x12\x34\x01\x00\x00\x01" + bytes(6) + tail))
def test_reading_garbage_ends_in_a_question_or_malformed(data: bytes) -> None:
    reply: bytes | None = None
    try:
        parse_query(data)
    except Malformed as malformed:
        reply = malformed.reply
    if reply is not None:
        assert reply[:2] == data[:2]
        assert reply[2] & 0x80


@pytest.mark.integration
def test_task_nameservers_are_the_gateways_of_its_networks() -> None:
    async def test(rig: Rig) -> None:
        attachments = (NetworkAttachment("mesh", "10.0.0.9"), NetworkAttachment("net1", "10.0.1.9"))
        task = Task("t", "s", "web", 1, TaskSpec(ContainerSpec("x")), 1, attachments=attachments)
        assert rig.server.nameservers_of(task) == (GATEWAY,)

    run(test)


@pytest.mark.integration
def test_port_in_use_does_not_block_apply(caplog: pytest.LogCaptureFixture) -> None:
    async def test(rig: Rig) -> None:
        second = NameServer(Forwarder(tuple))
        await second.apply(configuration(web=("10.0.1.7",)))
        assert f"the DNS server cannot listen on {GATEWAY}" in caplog.text
        await rig.server.close()
        await until(lambda: second._listeners)
        assert addresses(await rig.udp("tasks.web")) == ["10.0.1.7"]
        await second.close()

    run(test)


@pytest.mark.integration
def test_closing_the_server_closes_connections_without_logging(caplog: pytest.LogCaptureFixture) -> None:
    async def test(rig: Rig) -> None:
        reader, writer = await asyncio.open_connection(GATEWAY, rig.port)
        await until(lambda: rig.server._connections.tasks)
        await rig.server.close()
        assert await reader.read() == b""
        writer.close()

    run(test)
    assert caplog.messages == []


@pytest.mark.integration
def test_server_does_not_listen_on_an_unavailable_network() -> None:
    async def test(rig: Rig) -> None:
        await rig.server.apply(configuration(), unavailable={"net1"})
        with pytest.raises(ConnectionRefusedError):
            await rig.tcp("web")
        await rig.server.apply(configuration())
        assert addresses(await rig.tcp("web")) == ["10.0.1.100"]

    run(test)

"""The DNS server on the loopback, queried with dnspython, and a local fake upstream resolver."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager
from typing import Any
from unittest import mock

import dns.asyncquery
import dns.message
import dns.rcode
import dns.rrset

from orchestrator.model.dns_records import DnsClient, DnsZone, ServiceRecords, TaskRecords
from orchestrator.model.network import AttachedNetwork, NetworkConfiguration
from orchestrator.network.dns import forwarding
from orchestrator.network.dns import server as names_server
from orchestrator.network.dns.forwarding import Forwarder
from orchestrator.network.dns.server import NameServer
from tests.support.reserved_port import reserved_port

GATEWAY = "127.0.0.8"
INNER_GATEWAY = "127.0.0.3"
CONFINED = "127.0.0.4"
RESOLVER = "127.0.0.9"
UNRESPONSIVE = "127.0.0.10"
DEADLINE_S = 20.0
MANY = tuple(f"10.0.1.{number}" for number in range(1, 121))


def configuration(revision: int = 1, *, web: tuple[str, ...] = ("10.0.1.5", "10.0.1.6")) -> NetworkConfiguration:
    inner = DnsZone(
        "net2",
        "inner",
        (ServiceRecords("vault", "10.0.2.100", ()),),
        clients=(DnsClient("t2", CONFINED, is_internal_only=True),),
    )
    names = DnsZone(
        "net1",
        "webnet",
        (ServiceRecords("many", "", MANY), ServiceRecords("web", "10.0.1.100", web)),
        tuple(TaskRecords(f"web.{n}.task", address) for n, address in enumerate(web)),
        (DnsClient("t1", "127.0.0.2", (RESOLVER,)),),
    )
    networks = (
        AttachedNetwork("net1", "webnet", "10.0.1.0/24", 4097, GATEWAY),
        AttachedNetwork("net2", "inner", "10.0.2.0/24", 4098, INNER_GATEWAY, internal=True),
    )
    return NetworkConfiguration(revision, networks=networks, dns_zones=(names, inner))


class Upstream(asyncio.DatagramProtocol):
    """An upstream resolver that responds with the given rcode, or not at all."""

    def __init__(self, code: dns.rcode.Rcode | None = dns.rcode.NOERROR) -> None:
        self.code = code
        self.queries: list[str] = []

    def connection_made(self, transport: asyncio.DatagramTransport) -> None:  # type: ignore[override]
        self.transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        reply = self.reply(data)
        if reply:
            self.transport.sendto(b"not a DNS response", addr)
            self.transport.sendto(reply, addr)

    def reply(self, data: bytes) -> bytes:
        query = dns.message.from_wire(data)
        self.queries.append(query.question[0].name.to_text())
        if self.code is None:
            return b""
        reply = dns.message.make_response(query)
        reply.set_rcode(self.code)
        if self.code == dns.rcode.NOERROR:
            reply.answer.append(dns.rrset.from_text(query.question[0].name, 60, "IN", "A", "192.0.2.1"))
        return reply.to_wire()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        data = await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
        reply = self.reply(data)
        writer.write(len(reply).to_bytes(2, "big") + reply)
        await writer.drain()
        writer.close()


class Rig:
    """A server under test, its port and its upstream resolver."""

    def __init__(self, server: NameServer, port: int, upstream: Upstream) -> None:
        self.server, self.port, self.upstream = server, port, upstream

    async def udp(
        self, name: str, kind: str = "A", *, source: str = "", at: str = GATEWAY, **options: Any
    ) -> dns.message.Message:
        query = dns.message.make_query(name, kind, **options)
        return await dns.asyncquery.udp(query, at, DEADLINE_S, self.port, source=source or None)

    async def tcp(self, name: str, kind: str = "A", *, at: str = GATEWAY) -> dns.message.Message:
        return await dns.asyncquery.tcp(dns.message.make_query(name, kind), at, DEADLINE_S, self.port)


@asynccontextmanager
async def serving(upstream: Upstream | None = None, **limits: float) -> AsyncIterator[Rig]:
    """Run a server that has applied `configuration()`, and an upstream resolver on another address and the same port.

    `limits` override constants in the server's modules.
    """
    upstream = upstream or Upstream()
    loop = asyncio.get_running_loop()
    with ExitStack() as stack:
        port = stack.enter_context(reserved_port())
        transport, _ = await loop.create_datagram_endpoint(lambda: upstream, local_addr=(RESOLVER, port))
        streams = await asyncio.start_server(upstream.serve, RESOLVER, port)
        defaults = {"RESOLVER_TIMEOUT_S": 0.2, "MAX_PENDING": 8, "MAX_PENDING_PER_CLIENT": 2, "RETRY_INTERVAL_S": 0.01}
        constants = {"DNS_PORT": port, **defaults, **limits}
        for module in (names_server, forwarding):
            own = {name: value for name, value in constants.items() if hasattr(module, name)}
            stack.enter_context(mock.patch.multiple(module, **own))
        server = NameServer(Forwarder(lambda: (GATEWAY, RESOLVER)))
        await server.apply(configuration())
        try:
            yield Rig(server, port, upstream)
        finally:
            await server.close()
            transport.close()
            streams.close()


def run(test: Callable[[Rig], Awaitable[None]], upstream: Upstream | None = None, **limits: int) -> None:
    async def body() -> None:
        async with asyncio.timeout(2 * DEADLINE_S), serving(upstream, **limits) as rig:
            await test(rig)

    asyncio.run(body())


def addresses(reply: dns.message.Message) -> list[str]:
    return [record.to_text() for rrset in reply.answer for record in rrset]

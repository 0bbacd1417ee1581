"""The node's DNS server: listens on this node's address on every network and serves the containers there.

Each configuration replaces all names at once, so no response mixes revisions, and after `apply` none uses an older one.
No input from a client can stop the server: malformed input is rejected or dropped, and connections, pending queries,
sizes and waits have limits.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial

from msgspec import Struct

from orchestrator import clock
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.task import Task
from orchestrator.network.dns import messages
from orchestrator.network.dns.dns_rules import Outcome, RecentResponses, ZoneTable
from orchestrator.network.dns.forwarding import DNS_PORT, ConcurrencyLimiter, Forwarder
from orchestrator.supervision import cancel_and_wait

logger = logging.getLogger(__name__)

MAX_CONNECTIONS = 128
MAX_CONNECTIONS_PER_CLIENT = 16
"""TCP connections per client. A client may keep its connections open, but others need some for long responses."""
IDLE_TIMEOUT_S = 10.0
"""Timeout on a TCP connection for the next complete query, and for the client to read a response."""
RETRY_INTERVAL_S = 5.0
"""Delay before another attempt to listen. Another server on the node may be using the port."""

Exchange = Callable[[bytes, str], Awaitable[bytes | None]]
"""(message, client address) -> the reply, or None for no reply."""


class NameServer:
    """Serves DNS from the latest applied configuration.

    `forwarder` resolves external names. If the server cannot listen, it logs the error and keeps trying. The node still
    acknowledges the cluster's changes: a server that is not running returns no stale records.
    """

    def __init__(self, forwarder: Forwarder) -> None:
        self._forwarder = forwarder
        self._connections = _Connections()
        self._table = ZoneTable(NetworkConfiguration())
        self._recent_responses = RecentResponses(clock.monotonic())
        self._gateways: dict[str, str] = {}
        """The addresses to listen at, by network id."""
        self._listeners: dict[str, _Listener] = {}
        """Listeners by network id."""
        self._lock = asyncio.Lock()
        """Serializes changes to the listeners."""
        self._retry: asyncio.Task[None] | None = None
        self._forwarding: set[asyncio.Task[None]] = set()

    async def apply(self, configuration: NetworkConfiguration, *, unavailable: Collection[str] = ()) -> None:
        """Switch to this configuration, and listen at its gateways, except on the networks in `unavailable`."""
        self._table = ZoneTable(configuration)
        self._recent_responses.set_zones(configuration.dns_zones, clock.monotonic())
        self._gateways = {
            network_id: gateway for network_id, gateway in self._table.gateways.items() if network_id not in unavailable
        }
        await self._reconcile_listeners()
        if self._is_listener_missing and self._retry is None:
            self._retry = asyncio.get_running_loop().create_task(self._retry_listeners())

    @property
    def _is_listener_missing(self) -> bool:
        return not self._gateways.keys() <= self._listeners.keys()

    async def _retry_listeners(self) -> None:
        try:
            while self._is_listener_missing:
                await asyncio.sleep(RETRY_INTERVAL_S)
                await self._reconcile_listeners()
        finally:
            self._retry = None

    async def _reconcile_listeners(self) -> None:
        async with self._lock:
            for network_id, listener in list(self._listeners.items()):
                if self._gateways.get(network_id) != listener.gateway:
                    del self._listeners[network_id]
                    listener.close()
            for network_id, gateway in list(self._gateways.items()):
                if network_id not in self._listeners:
                    await self._listen(network_id, gateway)

    async def close(self) -> None:
        """Stop listening, and drop pending queries."""
        self._gateways = {}
        for listener in self._listeners.values():
            listener.close()
        self._listeners.clear()
        pending = [*self._forwarding, *self._connections.tasks, *([self._retry] if self._retry else [])]
        await cancel_and_wait(*pending)

    def is_recently_resolved(self, addresses: Collection[str]) -> bool:
        """Whether a client may still use a response with one of these addresses of a withdrawn task."""
        now = clock.monotonic()
        return any(self._recent_responses.may_be_in_use(address, now) for address in addresses)

    def nameservers_of(self, task: Task) -> tuple[str, ...]:
        """The nameservers for the task's container: this node's gateways on the task's networks, in their order."""
        gateways = self._table.gateways
        return tuple(gateways[a.network_id] for a in task.attachments if a.network_id in gateways)

    async def _listen(self, network_id: str, gateway: str) -> None:
        loop = asyncio.get_running_loop()
        exchange = partial(self._exchange, network_id)
        try:
            datagrams, _ = await loop.create_datagram_endpoint(
                lambda: _UdpProtocol(self, network_id), local_addr=(gateway, DNS_PORT)
            )
            try:
                server = await asyncio.start_server(
                    lambda reader, writer: self._connections.serve(reader, writer, exchange),
                    gateway,
                    DNS_PORT,
                    limit=messages.MAX_QUERY_BYTES,
                )
            except OSError:
                datagrams.close()
                raise
        except OSError as error:
            logger.error("the DNS server cannot listen on %s: %s", gateway, error, extra={"network_id": network_id})
            return
        self._listeners[network_id] = _Listener(gateway, datagrams, server)

    def handle_datagram(
        self, network_id: str, data: bytes, source: tuple[str, int], send: Callable[[bytes], None]
    ) -> None:
        """Respond immediately for cluster names, and for external names once an upstream resolver has responded."""
        try:
            query = messages.parse_query(data)
        except messages.Malformed as malformed:
            logger.debug("malformed DNS query from %s: %s", source[0], malformed)
            if malformed.reply is not None:
                send(malformed.reply)
            return
        reply = self._local_reply(network_id, query, source[0], query.max_datagram_bytes)
        if reply is not None:
            send(reply)
            return

        async def forward() -> None:
            response = await self._forward(network_id, query, source[0], tcp=False)
            # The upstream resolver follows the client's size limit, which may exceed this server's.
            send(response if len(response) <= query.max_datagram_bytes else messages.truncated(query))

        task = asyncio.get_running_loop().create_task(forward())
        self._forwarding.add(task)
        task.add_done_callback(self._forwarding.discard)

    async def _exchange(self, network_id: str, data: bytes, source: str) -> bytes | None:
        try:
            query = messages.parse_query(data)
        except messages.Malformed as malformed:
            return malformed.reply
        reply = self._local_reply(network_id, query, source, messages.MAX_TCP_BYTES)
        return reply or await self._forward(network_id, query, source, tcp=True)

    def _local_reply(self, network_id: str, query: messages.Query, source: str, max_bytes: int) -> bytes | None:
        client = self._table.client(source, network_id)
        result = self._table.resolve(client, query.name, query.record_type)
        if result.outcome is Outcome.EXTERNAL:
            return None
        if result.outcome is Outcome.EXTERNAL_BLOCKED:
            return messages.encode_servfail(query)
        self._recent_responses.record(result.addresses, clock.monotonic())
        return messages.encode_response(query, result, max_bytes=max_bytes)

    async def _forward(self, network_id: str, query: messages.Query, source: str, *, tcp: bool) -> bytes:
        nameservers = self._table.client(source, network_id).nameservers
        excluded: Sequence[str] = tuple(self._table.gateways.values())
        reply = await self._forwarder.forward(query, source, nameservers, excluded, tcp=tcp)
        return messages.encode_servfail(query) if reply is None else reply


class _Listener(Struct, frozen=True):
    gateway: str
    datagrams: asyncio.DatagramTransport
    server: asyncio.Server

    def close(self) -> None:
        self.datagrams.close()
        self.server.close()


class _UdpProtocol(asyncio.DatagramProtocol):
    def __init__(self, server: NameServer, network_id: str) -> None:
        self._server = server
        self._network_id = network_id
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.DatagramTransport) -> None:  # type: ignore[override]
        self._transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self._server.handle_datagram(self._network_id, data, addr, lambda reply: self._send(reply, addr))

    def error_received(self, exc: Exception) -> None:
        # The client has closed its socket. The kernel reports that at the next datagram.
        logger.debug("could not deliver a DNS response: %s", exc)

    def _send(self, reply: bytes, addr: tuple[str, int]) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.sendto(reply, addr)


class _Connections:
    """Serves TCP clients (RFC 7766), one query at a time per connection."""

    def __init__(self) -> None:
        self._limiter = ConcurrencyLimiter(MAX_CONNECTIONS, MAX_CONNECTIONS_PER_CLIENT)
        """The slot holders are client addresses."""
        self.tasks: set[asyncio.Task[None]] = set()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, exchange: Exchange) -> None:
        """Serve a client until it disconnects, is idle for too long, or sends an invalid query."""
        task = asyncio.current_task()
        assert task is not None
        client = str(writer.get_extra_info("peername")[0])
        if not self._limiter.try_acquire(client):
            writer.close()
            return
        self.tasks.add(task)
        try:
            await self._serve_queries(reader, writer, exchange, client)
        except (OSError, asyncio.IncompleteReadError, TimeoutError) as error:
            logger.debug("a client's connection ended: %r", error)
        except asyncio.CancelledError:
            # The server is closing. Python 3.11 would report the cancellation as an error of this task.
            logger.debug("closing a DNS client's connection")
        finally:
            self.tasks.discard(task)
            self._limiter.release(client)
            writer.close()

    async def _serve_queries(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, exchange: Exchange, source: str
    ) -> None:
        while True:
            async with asyncio.timeout(IDLE_TIMEOUT_S):
                length = int.from_bytes(await reader.readexactly(2), "big")
                if length > messages.MAX_QUERY_BYTES:
                    return
                data = await reader.readexactly(length)
            reply = await exchange(data, source)
            if reply is None:
                return
            writer.write(len(reply).to_bytes(2, "big") + reply)
            async with asyncio.timeout(IDLE_TIMEOUT_S):
                await writer.drain()

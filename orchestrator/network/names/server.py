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
from orchestrator.network.names import messages
from orchestrator.network.names.dns_rules import NameTable, Outcome, RecentAnswers
from orchestrator.network.names.forwarding import DNS_PORT, Forwarder, Slots

logger = logging.getLogger(__name__)

MAX_CONNECTIONS = 128
MAX_CONNECTIONS_OF_ONE = 16
"""For one client. It may keep its connections, but others need some for long answers."""
IDLE_DEADLINE_S = 10.0
"""For a connection: the time limit for the next complete query, and for the client to read an answer."""
RETRY_INTERVAL_S = 5.0
"""The pause before another attempt to listen. Another server on the node may have used the port."""

Exchange = Callable[[bytes, str], Awaitable[bytes | None]]
"""(message, address of the asker) -> the reply, or None for no reply."""


class NameServer:
    """Answers by the latest applied configuration.

    `forwarder` asks for outside names. If the server cannot listen, it logs that and keeps trying. The node still
    acknowledges the cluster's changes: a server that does not run gives no stale answers.
    """

    def __init__(self, forwarder: Forwarder) -> None:
        self._forwarder = forwarder
        self._connections = _Connections()
        self._table = NameTable(NetworkConfiguration())
        self._recent_answers = RecentAnswers(clock.monotonic())
        self._gateways: dict[str, str] = {}
        """The addresses to listen at, by network id."""
        self._listeners: dict[str, _Listener] = {}
        """By network id."""
        self._turn = asyncio.Lock()
        """Allows one change of the listeners at a time."""
        self._retry: asyncio.Task[None] | None = None
        self._forwarding: set[asyncio.Task[None]] = set()

    async def apply(self, configuration: NetworkConfiguration, *, not_carried: Collection[str] = ()) -> None:
        """Use this configuration from now on, and listen at its gateways, except on networks that are not carried."""
        self._table = NameTable(configuration)
        self._recent_answers.follow(configuration.names, clock.monotonic())
        self._gateways = {
            network_id: gateway for network_id, gateway in self._table.gateways.items() if network_id not in not_carried
        }
        await self._listen_where_wanted()
        if self._is_wanting and self._retry is None:
            self._retry = asyncio.get_running_loop().create_task(self._try_again())

    @property
    def _is_wanting(self) -> bool:
        """Whether a listener is missing."""
        return not self._gateways.keys() <= self._listeners.keys()

    async def _try_again(self) -> None:
        try:
            while self._is_wanting:
                await asyncio.sleep(RETRY_INTERVAL_S)
                await self._listen_where_wanted()
        finally:
            self._retry = None

    async def _listen_where_wanted(self) -> None:
        async with self._turn:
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
        under_way = [*self._forwarding, *self._connections.tasks, *([self._retry] if self._retry else [])]
        for task in under_way:
            task.cancel()
        await asyncio.gather(*under_way, return_exceptions=True)

    def is_recently_resolved(self, addresses: Collection[str]) -> bool:
        """Whether a client may still use an answer with one of these addresses of a withdrawn task."""
        now = clock.monotonic()
        return any(self._recent_answers.may_be_in_use(address, now) for address in addresses)

    def nameservers_of(self, task: Task) -> tuple[str, ...]:
        """The name servers for the task's container: this node's gateways on its networks, in their order."""
        gateways = self._table.gateways
        return tuple(gateways[a.network_id] for a in task.attachments if a.network_id in gateways)

    async def _listen(self, network_id: str, gateway: str) -> None:
        loop = asyncio.get_running_loop()
        exchange = partial(self._exchange, network_id)
        try:
            datagrams, _ = await loop.create_datagram_endpoint(
                lambda: _Datagrams(self, network_id), local_addr=(gateway, DNS_PORT)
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

    def answer_datagram(
        self, network_id: str, data: bytes, source: tuple[str, int], send: Callable[[bytes], None]
    ) -> None:
        """Answer at once for the cluster's names; for others when another resolver has answered."""
        try:
            question = messages.read_question(data)
        except messages.Malformed as malformed:
            logger.debug("malformed DNS query from %s: %s", source[0], malformed)
            if malformed.reply is not None:
                send(malformed.reply)
            return
        reply = self._own_reply(network_id, question, source[0], question.max_datagram_bytes)
        if reply is not None:
            send(reply)
            return

        async def forward() -> None:
            answered = await self._forwarded(network_id, question, source[0], stream=False)
            # The other resolver follows the client's limit, but our datagrams are never longer than this.
            send(answered if len(answered) <= question.max_datagram_bytes else messages.truncated(question))

        task = asyncio.get_running_loop().create_task(forward())
        self._forwarding.add(task)
        task.add_done_callback(self._forwarding.discard)

    async def _exchange(self, network_id: str, data: bytes, source: str) -> bytes | None:
        try:
            question = messages.read_question(data)
        except messages.Malformed as malformed:
            return malformed.reply
        reply = self._own_reply(network_id, question, source, messages.MAX_STREAM_BYTES)
        return reply or await self._forwarded(network_id, question, source, stream=True)

    def _own_reply(self, network_id: str, question: messages.Question, source: str, max_bytes: int) -> bytes | None:
        asker = self._table.asker(source, network_id)
        answer = self._table.answer(asker, question.name, question.record_type)
        if answer.outcome is Outcome.OUTSIDE:
            return None
        if answer.outcome is Outcome.NO_WAY_OUT:
            return messages.write_failure(question)
        self._recent_answers.note(answer.addresses, clock.monotonic())
        return messages.write_answer(question, answer, max_bytes=max_bytes)

    async def _forwarded(self, network_id: str, question: messages.Question, source: str, *, stream: bool) -> bytes:
        nameservers = self._table.asker(source, network_id).nameservers
        avoid: Sequence[str] = tuple(self._table.gateways.values())
        reply = await self._forwarder.ask(question, source, nameservers, avoid, stream=stream)
        return messages.write_failure(question) if reply is None else reply


class _Listener(Struct, frozen=True):
    gateway: str
    datagrams: asyncio.DatagramTransport
    server: asyncio.Server

    def close(self) -> None:
        self.datagrams.close()
        self.server.close()


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, server: NameServer, network_id: str) -> None:
        self._server = server
        self._network_id = network_id
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.DatagramTransport) -> None:  # type: ignore[override]
        self._transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self._server.answer_datagram(self._network_id, data, addr, lambda reply: self._send(reply, addr))

    def error_received(self, exc: Exception) -> None:
        # The asker has gone: the kernel reports that at our next datagram.
        logger.debug("could not deliver a DNS response: %s", exc)

    def _send(self, reply: bytes, addr: tuple[str, int]) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.sendto(reply, addr)


class _Connections:
    """Clients that ask over TCP (RFC 7766), one query after another."""

    def __init__(self) -> None:
        self._slots = Slots(MAX_CONNECTIONS, MAX_CONNECTIONS_OF_ONE)
        """The holders are clients' addresses."""
        self.tasks: set[asyncio.Task[None]] = set()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, exchange: Exchange) -> None:
        """Answer a client until it disconnects, is silent for too long, or sends something that is no query."""
        task = asyncio.current_task()
        assert task is not None
        client = str(writer.get_extra_info("peername")[0])
        if not self._slots.take(client):
            writer.close()
            return
        self.tasks.add(task)
        try:
            await self._converse(reader, writer, exchange, client)
        except (OSError, asyncio.IncompleteReadError, TimeoutError) as error:
            logger.debug("a client's connection ended: %r", error)
        except asyncio.CancelledError:
            # The server closes. Python 3.11 would report that as an error of this task.
            logger.debug("closing a DNS client's connection")
        finally:
            self.tasks.discard(task)
            self._slots.give_back(client)
            writer.close()

    async def _converse(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, exchange: Exchange, source: str
    ) -> None:
        while True:
            async with asyncio.timeout(IDLE_DEADLINE_S):
                length = int.from_bytes(await reader.readexactly(2), "big")
                if length > messages.MAX_QUERY_BYTES:
                    return
                data = await reader.readexactly(length)
            reply = await exchange(data, source)
            if reply is None:
                return
            writer.write(len(reply).to_bytes(2, "big") + reply)
            async with asyncio.timeout(IDLE_DEADLINE_S):
                await writer.drain()

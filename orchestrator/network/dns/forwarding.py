"""Forwards queries for external names to other resolvers, and returns their responses, both unchanged.

Each query has its own socket, connected to one resolver: the kernel chooses the port, and drops packets from others.
Every wait has a timeout, and the number of pending queries is limited per client and in total, so a dead resolver
delays only its own clients.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Sequence

from orchestrator.network.dns.messages import MAX_TCP_BYTES, Query, is_failure, is_response_to

logger = logging.getLogger(__name__)

RESOLVER_TIMEOUT_S = 2.0
"""Timeout per resolver. Two timeouts take less than the 5 s after which clients retry."""
MAX_RESOLVERS = 2
"""How many resolvers are tried for a query."""
MAX_PENDING = 256
MAX_PENDING_PER_CLIENT = 32
"""Pending queries per client, so that one client cannot exhaust the total."""
DNS_PORT = 53


class ConcurrencyLimiter:
    """At most `limit` permits in total, and `limit_per_client` for each client, so that no client can use up all."""

    def __init__(self, limit: int, limit_per_client: int) -> None:
        self._limit = limit
        self._limit_per_client = limit_per_client
        self._counts: Counter[str] = Counter()

    def try_acquire(self, client: str) -> bool:
        """Acquire a permit. Returns False if none is available for this client."""
        if self._counts[client] >= self._limit_per_client or self._counts.total() >= self._limit:
            return False
        self._counts[client] += 1
        return True

    def release(self, client: str) -> None:
        self._counts[client] -= 1
        if not self._counts[client]:
            del self._counts[client]

    def count_of(self, client: str) -> int:
        return self._counts[client]


class Forwarder:
    """Forwards queries to upstream resolvers. `resolvers` returns the node's own, for clients that have none."""

    def __init__(self, resolvers: Callable[[], Sequence[str]]) -> None:
        self._resolvers = resolvers
        self._pending = ConcurrencyLimiter(MAX_PENDING, MAX_PENDING_PER_CLIENT)
        self._logged: set[str] = set()
        """Clients whose rejection has been logged. One line per query would flood the log."""

    async def forward(
        self, query: Query, client: str, nameservers: Sequence[str], excluded: Sequence[str], *, tcp: bool
    ) -> bytes | None:
        """Return the first useful response from the client's nameservers, or else the node's; None without a response.

        `client` is the client's address. `excluded` has the node's own DNS addresses, which must not be queried.
        `tcp` selects TCP, if the client used it.
        """
        if not self._pending.try_acquire(client):
            self._log_rejection(client)
            return None
        usable = [resolver for resolver in nameservers or self._resolvers() if resolver not in excluded]
        try:
            return await self._first_useful(query, usable[:MAX_RESOLVERS], tcp=tcp)
        finally:
            self._pending.release(client)
            if not self._pending.count_of(client):
                self._logged.discard(client)

    def _log_rejection(self, client: str) -> None:
        pending = self._pending.count_of(client)
        if pending and client not in self._logged:
            self._logged.add(client)
            logger.warning(
                "too many pending DNS queries for external names", extra={"client": client, "pending": pending}
            )

    async def _first_useful(self, query: Query, resolvers: Sequence[str], *, tcp: bool) -> bytes | None:
        failure: bytes | None = None
        exchange = _exchange_tcp if tcp else _exchange_udp
        for resolver in resolvers:
            try:
                async with asyncio.timeout(RESOLVER_TIMEOUT_S):
                    reply = await exchange(query, resolver)
            # ValueError: the node's resolv.conf contains an invalid address.
            except (TimeoutError, OSError, ValueError, asyncio.IncompleteReadError) as error:
                logger.info("resolver %s did not respond: %r", resolver, error)
                continue
            if not is_failure(reply):
                return reply
            failure = reply
        return failure


class _UdpProtocol(asyncio.DatagramProtocol):
    """Waits for the response to one query."""

    def __init__(self, query: Query) -> None:
        self._query = query
        self.reply: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if not self.reply.done() and is_response_to(self._query, data):
            self.reply.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self.reply.done():
            self.reply.set_exception(exc)


async def _exchange_udp(query: Query, resolver: str) -> bytes:
    loop = asyncio.get_running_loop()
    transport, protocol = await loop.create_datagram_endpoint(
        lambda: _UdpProtocol(query), remote_addr=(resolver, DNS_PORT)
    )
    try:
        transport.sendto(query.data)
        return await protocol.reply
    finally:
        transport.close()


async def _exchange_tcp(query: Query, resolver: str) -> bytes:
    reader, writer = await asyncio.open_connection(resolver, DNS_PORT, limit=MAX_TCP_BYTES)
    try:
        writer.write(len(query.data).to_bytes(2, "big") + query.data)
        await writer.drain()
        reply = await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
    finally:
        writer.close()
    if not is_response_to(query, reply):
        raise OSError(f"resolver {resolver} responded to a different query")
    return reply

"""Forwards queries for external names to other resolvers, and returns their responses, both unchanged.

Each query has its own socket, connected to one resolver: the kernel chooses the port, and drops packets from others.
Every wait has a timeout, and the number of pending queries is limited per client and in total, so a dead resolver
delays only its own clients.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Sequence

from orchestrator.network.names.messages import MAX_STREAM_BYTES, Question, is_answer_to, is_failure

logger = logging.getLogger(__name__)

RESOLVER_TIMEOUT_S = 2.0
"""Timeout per resolver. Two timeouts take less than the 5 s after which clients retry."""
MAX_RESOLVERS = 2
"""How many resolvers are tried for a query."""
MAX_PENDING = 256
MAX_PENDING_PER_CLIENT = 32
"""Pending queries per client, so that one client cannot use up all slots."""
DNS_PORT = 53


class Slots:
    """At most `limit` slots in total, and `limit_per_holder` for each holder, so that no client can use up all."""

    def __init__(self, limit: int, limit_per_holder: int) -> None:
        self._limit = limit
        self._limit_per_holder = limit_per_holder
        self._taken: Counter[str] = Counter()

    def take(self, holder: str) -> bool:
        """Take a slot. Returns False if there is none for this holder now."""
        if self._taken[holder] >= self._limit_per_holder or self._taken.total() >= self._limit:
            return False
        self._taken[holder] += 1
        return True

    def release(self, holder: str) -> None:
        self._taken[holder] -= 1
        if not self._taken[holder]:
            del self._taken[holder]

    def held_by(self, holder: str) -> int:
        return self._taken[holder]


class Forwarder:
    """Forwards queries to upstream resolvers. `resolvers` returns the node's own, for clients that have none."""

    def __init__(self, resolvers: Callable[[], Sequence[str]]) -> None:
        self._resolvers = resolvers
        self._pending = Slots(MAX_PENDING, MAX_PENDING_PER_CLIENT)
        self._logged: set[str] = set()
        """Clients whose rejection has been logged. One line per query would flood the log."""

    async def forward(
        self, question: Question, client: str, nameservers: Sequence[str], excluded: Sequence[str], *, stream: bool
    ) -> bytes | None:
        """Return the first useful response from the client's nameservers, or else the node's; None without a response.

        `client` is the client's address. `excluded` has the node's own DNS addresses, which must not be queried.
        `stream` selects TCP, if the client used it.
        """
        if not self._pending.take(client):
            self._log_rejection(client)
            return None
        usable = [resolver for resolver in nameservers or self._resolvers() if resolver not in excluded]
        try:
            return await self._first_useful(question, usable[:MAX_RESOLVERS], stream=stream)
        finally:
            self._pending.release(client)
            if not self._pending.held_by(client):
                self._logged.discard(client)

    def _log_rejection(self, client: str) -> None:
        pending = self._pending.held_by(client)
        if pending and client not in self._logged:
            self._logged.add(client)
            logger.warning(
                "too many pending DNS queries for external names", extra={"client": client, "pending": pending}
            )

    async def _first_useful(self, question: Question, resolvers: Sequence[str], *, stream: bool) -> bytes | None:
        failure: bytes | None = None
        exchange = _exchange_stream if stream else _exchange_datagrams
        for resolver in resolvers:
            try:
                async with asyncio.timeout(RESOLVER_TIMEOUT_S):
                    reply = await exchange(question, resolver)
            # ValueError: the node's resolv.conf contains an invalid address.
            except (TimeoutError, OSError, ValueError, asyncio.IncompleteReadError) as error:
                logger.info("resolver %s did not respond: %r", resolver, error)
                continue
            if not is_failure(reply):
                return reply
            failure = reply
        return failure


class _Datagrams(asyncio.DatagramProtocol):
    """Waits for the response to one query."""

    def __init__(self, question: Question) -> None:
        self._question = question
        self.reply: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if not self.reply.done() and is_answer_to(self._question, data):
            self.reply.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self.reply.done():
            self.reply.set_exception(exc)


async def _exchange_datagrams(question: Question, resolver: str) -> bytes:
    loop = asyncio.get_running_loop()
    transport, protocol = await loop.create_datagram_endpoint(
        lambda: _Datagrams(question), remote_addr=(resolver, DNS_PORT)
    )
    try:
        transport.sendto(question.data)
        return await protocol.reply
    finally:
        transport.close()


async def _exchange_stream(question: Question, resolver: str) -> bytes:
    reader, writer = await asyncio.open_connection(resolver, DNS_PORT, limit=MAX_STREAM_BYTES)
    try:
        writer.write(len(question.data).to_bytes(2, "big") + question.data)
        await writer.drain()
        reply = await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
    finally:
        writer.close()
    if not is_answer_to(question, reply):
        raise OSError(f"resolver {resolver} responded to a different query")
    return reply

"""Forwards queries for external names to other resolvers, and returns their responses, both unchanged.

Each query has its own socket, connected to one resolver: the kernel chooses the port, and drops packets from others.
Every wait has a deadline, and the number of pending queries is limited per client and in total, so a dead resolver
delays only its own clients.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Sequence

from orchestrator.network.names.messages import MAX_STREAM_BYTES, Question, is_answer_to, is_failure

logger = logging.getLogger(__name__)

RESOLVER_DEADLINE_S = 2.0
"""For one resolver. Two of them take less than the 5 s after which clients ask again."""
MAX_RESOLVERS = 2
"""How many resolvers are tried for a query."""
MAX_UNDER_WAY = 256
MAX_UNDER_WAY_OF_ONE = 32
"""For one asker. Its unanswered queries must not use up all slots."""
DNS_PORT = 53


class Slots:
    """At most `limit` slots in total, and `limit_of_one` for each holder, so that no client can use up everything."""

    def __init__(self, limit: int, limit_of_one: int) -> None:
        self._limit = limit
        self._limit_of_one = limit_of_one
        self._taken: Counter[str] = Counter()

    def take(self, holder: str) -> bool:
        """Take a slot. Returns False if there is none for this holder now."""
        if self._taken[holder] >= self._limit_of_one or self._taken.total() >= self._limit:
            return False
        self._taken[holder] += 1
        return True

    def give_back(self, holder: str) -> None:
        self._taken[holder] -= 1
        if not self._taken[holder]:
            del self._taken[holder]

    def held_by(self, holder: str) -> int:
        return self._taken[holder]


class Forwarder:
    """Asks other resolvers. `resolvers` returns the node's own, for askers that have none."""

    def __init__(self, resolvers: Callable[[], Sequence[str]]) -> None:
        self._resolvers = resolvers
        self._under_way = Slots(MAX_UNDER_WAY, MAX_UNDER_WAY_OF_ONE)
        self._refused: set[str] = set()
        """Askers whose refusal is in the log already. One line for each query would be too many."""

    async def ask(
        self, question: Question, asker: str, nameservers: Sequence[str], avoid: Sequence[str], *, stream: bool
    ) -> bytes | None:
        """The first useful answer from the asker's nameservers, or the node's if it has none; None without an answer.

        `asker` is its address. `avoid` are our own servers, which must not be asked. `stream` uses TCP, as the client
        did.
        """
        if not self._under_way.take(asker):
            self._note_refused(asker)
            return None
        usable = [resolver for resolver in nameservers or self._resolvers() if resolver not in avoid]
        try:
            return await self._first_useful(question, usable[:MAX_RESOLVERS], stream=stream)
        finally:
            self._under_way.give_back(asker)
            if not self._under_way.held_by(asker):
                self._refused.discard(asker)

    def _note_refused(self, asker: str) -> None:
        own = self._under_way.held_by(asker)
        if own and asker not in self._refused:
            self._refused.add(asker)
            logger.warning("too many pending DNS queries for external names", extra={"asker": asker, "own": own})

    async def _first_useful(self, question: Question, resolvers: Sequence[str], *, stream: bool) -> bytes | None:
        failure: bytes | None = None
        exchange = _exchange_stream if stream else _exchange_datagrams
        for resolver in resolvers:
            try:
                async with asyncio.timeout(RESOLVER_DEADLINE_S):
                    reply = await exchange(question, resolver)
            # ValueError: the node's resolver file contains something that is no address.
            except (TimeoutError, OSError, ValueError, asyncio.IncompleteReadError) as error:
                logger.info("resolver %s did not respond: %r", resolver, error)
                continue
            if not is_failure(reply):
                return reply
            failure = reply
        return failure


class _Datagrams(asyncio.DatagramProtocol):
    """Waits for the answer to one question."""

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

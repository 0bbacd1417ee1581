"""Forwards API requests to the leader and streams its responses back, so that any manager serves the API.

A leader that has died, hangs or is partitioned does not respond, so a request waits for a leader only as long as the
managers follow it. If that leader cannot have started the request, it is retried on the successor. Otherwise it fails,
because it may have taken effect.
"""

import asyncio
import ssl
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

import aiohttp
from aiohttp import web

from orchestrator import clock
from orchestrator.duties import first_ended, wait_set
from orchestrator.interfaces import Store
from orchestrator.model.errors import LostLeadership, NoLeader, Unavailable

FORWARD_PREFIX = "/api"
CONNECT_DEADLINE_S = 2.0
ELECTION_PATIENCE_S = 2.0
"""How long after the loss of a leader requests wait for the next one. Later ones are refused at once."""
PATIENCE_S = 4.0
"""How long in all a request looks for a leader: one that finds none is refused within 5 s."""
DEPOSED_PAUSE_S = 0.05
"""Before a request is tried again whose leader has lost its office."""
FATE_PATIENCE_S = 3.0
"""How long a manager that no longer leads may still say what became of a change. It learns that from its successor."""
ASK_DEADLINE_S = 20.0
_ASKED = aiohttp.ClientTimeout(total=ASK_DEADLINE_S, sock_connect=CONNECT_DEADLINE_S)
_SAFE_METHODS = ("GET", "HEAD")
_HOP_BY_HOP = frozenset(
    ("connection", "keep-alive", "transfer-encoding", "te", "trailer", "upgrade", "host", "content-length")
)


class LeaderWatch:
    """Which manager leads, for those who wait for one. `close` it."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._lost_at = clock.monotonic()
        """Or, while there is a leader, when the store last changed."""
        self._has_leader = False
        self._changed = asyncio.Event()
        self._unsubscribe = store.subscribe(self._look)

    def close(self) -> None:
        self._unsubscribe()

    async def wait(self) -> str:
        """Address of the leader, awaited while an election is likely. Raises `NoLeader`."""
        while (leader := self.leader) is None:
            patience = self._lost_at + ELECTION_PATIENCE_S - clock.monotonic()
            if not await wait_set(self._changed, max(patience, 0.0)):
                raise NoLeader
        return leader

    async def catch_up(self, *, follower_reads: bool = False) -> bool:
        """Find the leader, and let the state catch up if it is this manager. Returns whether it is.

        `follower_reads`: let a follower's state catch up, too. Raises `NoLeader`, and what else `Store.catch_up` does.
        """
        try:
            async with asyncio.timeout(PATIENCE_S):
                while True:
                    await self.wait()
                    if not self._store.is_leader and not follower_reads:
                        return False
                    try:
                        # A deposed leader that does not know it yet must not answer from its old state.
                        await self._store.catch_up()
                    except NoLeader:
                        # It was deposed meanwhile. Nothing has happened yet, so its successor can answer.
                        await asyncio.sleep(DEPOSED_PAUSE_S)
                    else:
                        return self._store.is_leader
        except TimeoutError:
            raise NoLeader from None

    async def wait_other(self, than: str) -> None:
        """Return when another manager leads than this one, or none."""
        while self.leader == than:
            await self._changed.wait()

    @property
    def leader(self) -> str | None:
        """Address of the manager that leads and can serve. This one does not before it has caught up."""
        return self._store.leader_address

    def url(self, leader: str, path: str) -> str:
        """Where the leader answers requests that other managers hand on."""
        return f"https://{self._store.state.management_address_at(leader)}{FORWARD_PREFIX}{path}"

    def _look(self) -> None:
        had_leader, self._has_leader = self._has_leader, self.leader is not None
        if had_leader or self._has_leader:
            self._lost_at = clock.monotonic()
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()


class Forwarder:
    """One manager's way to the leader's API. `close` it."""

    def __init__(self, leaders: LeaderWatch, tls: Callable[[], ssl.SSLContext]) -> None:
        self._leaders = leaders
        self._tls = tls
        self._http = aiohttp.ClientSession(
            timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_DEADLINE_S),
            auto_decompress=False,
        )
        # aiohttp would ask for a removal again on its own when the connection breaks, and there is no option against
        # it: one that was done the first time would be answered with "not found".
        self._http._retry_connection = False

    async def close(self) -> None:
        await self._http.close()

    async def forward(self, request: web.Request) -> web.StreamResponse:
        """The leader's answer to the request.

        Raises `NoLeader` when there is none to ask, `LostLeadership` when it was lost on the way.
        """
        # It was forwarded once already, and that leader was deposed meanwhile. It must not be passed on for ever.
        if request.path.startswith(FORWARD_PREFIX):
            raise NoLeader
        body = await request.read()
        deadline = clock.monotonic() + PATIENCE_S
        while True:
            leader = await self._leaders.wait()
            exchange = _Exchange(request, body)
            patience_s = 0.0 if request.method in _SAFE_METHODS else FATE_PATIENCE_S
            url = self._leaders.url(leader, str(request.rel_url))
            try:
                asking = exchange.with_leader(self._http, url, self._tls())
                return await self._while_it_leads(leader, asking, patience_s)
            except (aiohttp.ClientConnectionError, TimeoutError, _Deposed) as error:
                if exchange.is_answering:
                    # A broken connection tells the client that the answer is not whole.
                    exchange.break_off()
                    raise
                is_untouched = isinstance(error, aiohttp.ClientConnectorError) or request.method in _SAFE_METHODS
                if not is_untouched:
                    raise LostLeadership from error
                if clock.monotonic() >= deadline:
                    raise NoLeader from error
            await self._settle(leader, deadline)

    async def ask(self, method: str, path: str, params: Mapping[str, str]) -> Any:
        """The JSON that the leader answers to a request of our own.

        Raises `NoLeader` when there is none to ask, `Unavailable` when it refuses.
        """
        leader = await self._leaders.wait()
        try:
            async with self._http.request(
                method, self._leaders.url(leader, path), params=params, timeout=_ASKED, ssl=self._tls()
            ) as answer:
                if not answer.ok:
                    raise Unavailable(f"the leader returned {answer.status} for {method} {path}")
                return await answer.json()
        except (aiohttp.ClientConnectionError, TimeoutError) as error:
            raise NoLeader from error

    async def _while_it_leads(
        self, leader: str, exchange: Coroutine[Any, Any, web.StreamResponse], patience_s: float
    ) -> web.StreamResponse:
        async def deposed() -> None:
            await self._leaders.wait_other(leader)
            await asyncio.sleep(patience_s)

        asking, _ = await first_ended(exchange, deposed())
        if not asking:
            raise _Deposed
        response: web.StreamResponse = asking.result()
        return response

    async def _settle(self, leader: str, deadline: float) -> None:
        """Give the managers time to notice what the request has: that this leader does not answer."""
        try:
            async with asyncio.timeout(max(deadline - clock.monotonic(), 0.0)):
                await self._leaders.wait_other(leader)
        except TimeoutError:
            raise NoLeader from None


class _Deposed(Exception):
    """The manager that was asked leads no longer."""


class _Exchange:
    """One request put to one leader, and its answer as far as it has come."""

    def __init__(self, request: web.Request, body: bytes) -> None:
        self._request = request
        self._body = body
        self.is_answering = False

    async def with_leader(self, http: aiohttp.ClientSession, url: str, tls: ssl.SSLContext) -> web.StreamResponse:
        """The answer, handed on as it comes."""
        request = self._request
        headers = _end_to_end(request.headers)
        async with http.request(request.method, url, headers=headers, data=self._body, ssl=tls) as answer:
            response = web.StreamResponse(status=answer.status, headers=_end_to_end(answer.headers))
            self.is_answering = True
            await response.prepare(request)
            async for chunk in answer.content.iter_any():
                await response.write(chunk)
            await response.write_eof()
            return response

    def break_off(self) -> None:
        """Close the client's connection in the middle of the answer."""
        if self._request.transport is not None:
            self._request.transport.abort()


def _end_to_end(headers: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if name.lower() not in _HOP_BY_HOP}

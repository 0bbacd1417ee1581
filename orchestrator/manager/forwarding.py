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
from orchestrator.interfaces import Store
from orchestrator.model.errors import LostLeadership, NoLeader, Unavailable
from orchestrator.supervision import first_completed, wait_set

FORWARD_PREFIX = "/api"
CONNECT_TIMEOUT_S = 2.0
ELECTION_WAIT_S = 2.0
"""How long after the loss of a leader requests wait for a new one. Later requests fail immediately."""
FIND_LEADER_TIMEOUT_S = 4.0
"""The total time that a request spends finding a leader, so that it fails within 5 s without one."""
DEPOSED_RETRY_DELAY_S = 0.05
"""The delay before retrying a request whose leader was deposed."""
WRITE_OUTCOME_TIMEOUT_S = 3.0
"""How long to wait for a deposed leader to return a write's outcome, which it learns from its successor."""
QUERY_TIMEOUT_S = 20.0
_QUERY_TIMEOUT = aiohttp.ClientTimeout(total=QUERY_TIMEOUT_S, sock_connect=CONNECT_TIMEOUT_S)
_CONNECTION_ERRORS = (aiohttp.ClientConnectionError, aiohttp.ClientPayloadError, TimeoutError)
_SAFE_METHODS = ("GET", "HEAD")
_HOP_BY_HOP = frozenset(
    ("connection", "keep-alive", "transfer-encoding", "te", "trailer", "upgrade", "host", "content-length")
)


class LeaderTracker:
    """Tracks the current leader, for callers that wait for one. Call `close` when done."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._lost_at = clock.monotonic()
        """When the leader was lost; while there is a leader, when the store last changed."""
        self._has_leader = False
        self._changed = asyncio.Event()
        self._unsubscribe = store.subscribe(self._on_change)

    def close(self) -> None:
        self._unsubscribe()

    async def wait(self) -> str:
        """The leader's address; waits while an election is likely to be in progress. Raises `NoLeader`."""
        while (leader := self.leader) is None:
            remaining = self._lost_at + ELECTION_WAIT_S - clock.monotonic()
            if not await wait_set(self._changed, max(remaining, 0.0)):
                raise NoLeader
        return leader

    async def read_barrier(self, *, follower_reads: bool = False) -> bool:
        """Find the leader and, if it is this manager, wait for a read barrier. Returns whether it is.

        With `follower_reads`, a follower also waits for the barrier.
        Raises `NoLeader` and `Store.read_barrier`'s errors.
        """
        try:
            async with asyncio.timeout(FIND_LEADER_TIMEOUT_S):
                while True:
                    await self.wait()
                    if not self._store.is_leader and not follower_reads:
                        return False
                    try:
                        # A leader that does not know yet that it was deposed must not serve stale reads.
                        await self._store.read_barrier()
                    except NoLeader:
                        # The leader was deposed before the request had any effect, so its successor can serve it.
                        await asyncio.sleep(DEPOSED_RETRY_DELAY_S)
                    else:
                        return self._store.is_leader
        except TimeoutError:
            raise NoLeader from None

    async def wait_for_change(self, current: str) -> None:
        """Wait until `current` is no longer the leader."""
        while self.leader == current:
            await self._changed.wait()

    @property
    def leader(self) -> str | None:
        """The address of the leader, if it can serve requests. This manager cannot until it has caught up."""
        return self._store.leader_address

    def url(self, leader: str, path: str) -> str:
        """The leader's URL for a forwarded request."""
        return f"https://{self._store.state.management_address_at(leader)}{FORWARD_PREFIX}{path}"

    def _on_change(self) -> None:
        had_leader, self._has_leader = self._has_leader, self.leader is not None
        if had_leader or self._has_leader:
            self._lost_at = clock.monotonic()
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()


class Forwarder:
    """One manager's client for the leader's API. Call `close` when done."""

    def __init__(self, leaders: LeaderTracker, tls: Callable[[], ssl.SSLContext]) -> None:
        self._leader_tracker = leaders
        self._tls = tls
        self._http = aiohttp.ClientSession(
            timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT_S),
            auto_decompress=False,
        )
        # aiohttp retries a DELETE when the connection breaks, and has no public option to disable that. If the first
        # attempt succeeded, the retry would return "not found".
        self._http._retry_connection = False

    async def close(self) -> None:
        await self._http.close()

    async def forward(self, request: web.Request) -> web.StreamResponse:
        """Proxy the request to the leader, and return its response.

        Raises `NoLeader` if there is no leader, and `LostLeadership` if it was lost while the request was in flight.
        """
        # The request was already forwarded, to a leader that has since been deposed. Prevent a forwarding loop.
        if request.path.startswith(FORWARD_PREFIX):
            raise NoLeader
        body = await request.read()
        deadline = clock.monotonic() + FIND_LEADER_TIMEOUT_S
        while True:
            leader = await self._leader_tracker.wait()
            proxied = _ProxiedRequest(request, body)
            grace_s = 0.0 if request.method in _SAFE_METHODS else WRITE_OUTCOME_TIMEOUT_S
            url = self._leader_tracker.url(leader, str(request.rel_url))
            try:
                forwarded = proxied.send(self._http, url, self._tls())
                return await self._until_deposed(leader, forwarded, grace_s)
            except (*_CONNECTION_ERRORS, _Deposed) as error:
                if proxied.response_started:
                    # Aborting the connection signals a truncated response to the client.
                    proxied.abort()
                    if isinstance(error, ConnectionResetError):  # the client has left
                        raise
                    raise LostLeadership from error
                is_retryable = isinstance(error, aiohttp.ClientConnectorError) or request.method in _SAFE_METHODS
                if not is_retryable:
                    raise LostLeadership from error
                if clock.monotonic() >= deadline:
                    raise NoLeader from error
            await self._wait_for_successor(leader, deadline)

    async def query(self, method: str, path: str, params: Mapping[str, str]) -> Any:
        """Send an internal request to the leader, and return the JSON response.

        Raises `NoLeader` if there is no leader, and `Unavailable` on an error status.
        """
        leader = await self._leader_tracker.wait()
        try:
            async with self._http.request(
                method, self._leader_tracker.url(leader, path), params=params, timeout=_QUERY_TIMEOUT, ssl=self._tls()
            ) as upstream:
                if not upstream.ok:
                    raise Unavailable(f"the leader returned {upstream.status} for {method} {path}")
                return await upstream.json()
        except _CONNECTION_ERRORS as error:
            raise NoLeader from error

    async def _until_deposed(
        self, leader: str, proxied: Coroutine[Any, Any, web.StreamResponse], grace_s: float
    ) -> web.StreamResponse:
        async def deposed() -> None:
            await self._leader_tracker.wait_for_change(leader)
            await asyncio.sleep(grace_s)

        forwarded, _ = await first_completed(proxied, deposed())
        if not forwarded:
            raise _Deposed
        response: web.StreamResponse = forwarded.result()
        return response

    async def _wait_for_successor(self, leader: str, deadline: float) -> None:
        """Wait for the managers to detect the unresponsive leader too."""
        try:
            async with asyncio.timeout(max(deadline - clock.monotonic(), 0.0)):
                await self._leader_tracker.wait_for_change(leader)
        except TimeoutError:
            raise NoLeader from None


class _Deposed(Exception):
    """The manager that received the request is no longer the leader."""


class _ProxiedRequest:
    """One forwarded request to one leader, and the progress of its response."""

    def __init__(self, request: web.Request, body: bytes) -> None:
        self._request = request
        self._body = body
        self.response_started = False

    async def send(self, http: aiohttp.ClientSession, url: str, tls: ssl.SSLContext) -> web.StreamResponse:
        """Send the request, and stream the response to the client."""
        request = self._request
        headers = _end_to_end(request.headers)
        async with http.request(request.method, url, headers=headers, data=self._body, ssl=tls) as upstream:
            response = web.StreamResponse(status=upstream.status, headers=_end_to_end(upstream.headers))
            self.response_started = True
            await response.prepare(request)
            async for chunk in upstream.content.iter_any():
                await response.write(chunk)
            await response.write_eof()
            return response

    def abort(self) -> None:
        """Abort the client's connection in the middle of the response."""
        if self._request.transport is not None:
            self._request.transport.abort()


def _end_to_end(headers: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if name.lower() not in _HOP_BY_HOP}

"""A client for the node's engine on its Unix socket. Every call has a timeout, and every failure is an `EngineError`.

The client builds its HTTP requests itself. The usual libraries for this API have no per-call timeout, need more round
trips, and are slow to import.
"""

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import Any

import aiohttp

from orchestrator import clock
from orchestrator.supervision import first_completed

CALL_TIMEOUT_S = 30.0
"""Timeout for calls that only change the engine's metadata."""

UNRESPONSIVE_AFTER_S = 60.0
"""After this long without any response, the engine counts as unresponsive."""
LIVENESS_CHECK_INTERVAL_S = 10.0

_VERSION_PREFIX = re.compile(r"v\d+\.\d+/")
"""Matches a path with an explicit API version. Other paths use the engine's newest version."""
_NO_TIMEOUT = aiohttp.ClientTimeout()


class EngineError(OSError):
    """The engine returned an error, timed out, or was unreachable. `str(error)` is the engine's own message.

    `status` is the HTTP status, or 0 if there was no response.
    """

    def __init__(self, status: int, message: str, *, is_unreachable: bool = False) -> None:
        super().__init__(message)
        self.status = status
        self.is_unreachable = is_unreachable
        """Whether the connection failed. After a timeout, the request itself may be the cause."""

    @property
    def is_not_found(self) -> bool:
        """Whether the container, image or network does not exist."""
        return self.status == 404

    @property
    def is_conflict(self) -> bool:
        """Whether the name is in use, or the object's state conflicts with the request."""
        return self.status == 409


@contextlib.contextmanager
def ignore_not_found() -> Iterator[None]:
    """Suppress the engine's 404 for a container, image or network."""
    try:
        yield
    except EngineError as error:
        if not error.is_not_found:
            raise


class EngineClient:
    """Calls the engine at `socket_path`. Create the client inside a running event loop, and close it after use."""

    def __init__(self, socket_path: str) -> None:
        # Each wait call and each followed log holds a connection as long as its task runs. With aiohttp's default limit
        # of 100 connections they would block all other calls.
        self._http = aiohttp.ClientSession(connector=aiohttp.UnixConnector(socket_path, limit=0), timeout=_NO_TIMEOUT)
        self._socket_path = socket_path
        self._version = ""
        """The path prefix of the engine's newest API version; "" before the first call."""

    async def close(self) -> None:
        """Close all connections, including those of in-flight calls."""
        await self._http.close()

    async def call(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None = None,
        body: Mapping[str, Any] | None = None,
        timeout_s: float | None = CALL_TIMEOUT_S,
    ) -> Any:
        """Return the response's JSON value, or None for an empty body. Pass `timeout_s=None` for blocking calls.

        Raises `EngineError`.
        """
        async with self._response(method, path, params, body, timeout_s) as response:
            async with asyncio.timeout(timeout_s):
                content = await response.read()
            return json.loads(content) if content.strip() else None

    async def call_while_responsive(
        self, method: str, path: str, params: Mapping[str, str] | None = None, body: Mapping[str, Any] | None = None
    ) -> Any:
        """Like `call`, but without a timeout: fails only if the engine stops responding to other calls too."""
        finished, _ = await first_completed(self.call(method, path, params, body, None), self._wait_unresponsive())
        if finished is None:
            raise EngineError(
                0,
                f"the engine has not responded to any request for {UNRESPONSIVE_AFTER_S:g} s, "
                f"including {method} {path}",
            )
        return finished.result()

    async def _wait_unresponsive(self) -> None:
        responded_at = clock.monotonic()
        while clock.monotonic() - responded_at < UNRESPONSIVE_AFTER_S:
            await asyncio.sleep(LIVENESS_CHECK_INTERVAL_S)
            with contextlib.suppress(EngineError):
                await self.call("GET", "version", timeout_s=LIVENESS_CHECK_INTERVAL_S)
                responded_at = clock.monotonic()

    @asynccontextmanager
    async def stream(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_s: float = CALL_TIMEOUT_S,
    ) -> AsyncIterator[aiohttp.StreamReader]:
        """Yield a streamed response body. `timeout_s` applies only to the response headers. Raises `EngineError`."""
        async with self._response(method, path, params, None, timeout_s, headers) as response:
            yield response.content

    @asynccontextmanager
    async def _response(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None,
        body: Mapping[str, Any] | None,
        timeout_s: float | None,
        headers: Mapping[str, str] | None = None,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        try:
            async with asyncio.timeout(timeout_s):
                if not self._version and not _VERSION_PREFIX.match(path):
                    version = await self._request("GET", "version")
                    self._version = f"v{json.loads(await version.read())['ApiVersion']}/"
                versioned = path if _VERSION_PREFIX.match(path) else self._version + path
                data = None if body is None else json.dumps(body)
                response = await self._request(method, versioned, params=params, data=data, headers=headers)
            try:
                yield response
            finally:
                # After a complete body the connection is already back in the pool. An unfinished stream is aborted.
                response.close()
        except TimeoutError as error:
            raise EngineError(0, f"the engine did not respond to {method} {path} within {timeout_s:g} s") from error
        except aiohttp.ClientError as error:
            message = f"the connection to the engine on {self._socket_path} failed during {method} {path}: {error}"
            raise EngineError(0, message, is_unreachable=True) from error

    async def _request(
        self, method: str, path: str, *, headers: Mapping[str, str] | None = None, **options: Any
    ) -> aiohttp.ClientResponse:
        """Send a request, and return the response with its body unread. Raises `EngineError` for an error status."""
        headers = {"Content-Type": "application/json", **(headers or {})}
        response = await self._http.request(method, f"http://docker/{path}", headers=headers, **options)
        if response.status < HTTPStatus.BAD_REQUEST:
            return response
        text = await response.text()
        is_json = response.content_type == "application/json"
        raise EngineError(response.status, json.loads(text)["message"] if is_json else text)

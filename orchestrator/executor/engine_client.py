"""One node's engine over its unix socket. Every call has a deadline, and every failure is an `EngineError`.

The client implements HTTP itself. The usual libraries for this API have no deadline per call, need more round trips,
and take long to import.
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
from orchestrator.duties import first_ended

CALL_DEADLINE_S = 30.0
"""For calls that only change the engine's own records."""

SILENCE_S = 60.0
"""After this long without any answer, the engine counts as unresponsive."""
SILENCE_CHECK_S = 10.0

_VERSION_PREFIX = re.compile(r"v\d+\.\d+/")
"""Of a path for a certain version of the API. Others are for the newest that the engine has."""
_NO_LIMIT = aiohttp.ClientTimeout()


class EngineError(OSError):
    """The engine refused, did not answer in time, or could not be reached; `str(error)` is the engine's own text.

    `status` is the HTTP status; 0 when there was no answer.
    """

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status

    @property
    def is_not_found(self) -> bool:
        """The container, image or network does not exist."""
        return self.status == 404

    @property
    def is_conflict(self) -> bool:
        """The name is taken, or the object is in the way of the request."""
        return self.status == 409


@contextlib.contextmanager
def unless_gone() -> Iterator[None]:
    """Within this block, it does not matter if the engine has no such container, image or network."""
    try:
        yield
    except EngineError as error:
        if not error.is_not_found:
            raise


class EngineClient:
    """Calls to the engine listening on `socket_path`. Make it inside a running event loop; close it at the end."""

    def __init__(self, socket_path: str) -> None:
        # Waits and followed logs each keep a connection as long as their task runs. With aiohttp's default limit of 100
        # connections they would block all other calls.
        self._http = aiohttp.ClientSession(connector=aiohttp.UnixConnector(socket_path, limit=0), timeout=_NO_LIMIT)
        self._socket_path = socket_path
        self._version = ""
        """The newest version of the API that the engine has, as in its paths; "" before the first call."""

    async def close(self) -> None:
        """Close all connections, also those of calls under way."""
        await self._http.close()

    async def call(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None = None,
        body: Mapping[str, Any] | None = None,
        deadline_s: float | None = CALL_DEADLINE_S,
    ) -> Any:
        """The JSON value of the answer; None when it is empty. `deadline_s` is None for calls that wait by design.

        Raises `EngineError`.
        """
        async with self._answer(method, path, params, body, deadline_s) as response:
            async with asyncio.timeout(deadline_s):
                content = await response.read()
            return json.loads(content) if content.strip() else None

    async def call_patiently(
        self, method: str, path: str, params: Mapping[str, str] | None = None, body: Mapping[str, Any] | None = None
    ) -> Any:
        """As `call`, for work that may take any time. Gives up only when the engine answers no other call either."""
        answered, _ = await first_ended(self.call(method, path, params, body, None), self._wait_silent())
        if answered is None:
            raise EngineError(
                0, f"the engine has not responded to any request for {SILENCE_S:g} s, including {method} {path}"
            )
        return answered.result()

    async def _wait_silent(self) -> None:
        heard_at = clock.monotonic()
        while clock.monotonic() - heard_at < SILENCE_S:
            await asyncio.sleep(SILENCE_CHECK_S)
            with contextlib.suppress(EngineError):
                await self.call("GET", "version", deadline_s=SILENCE_CHECK_S)
                heard_at = clock.monotonic()

    @asynccontextmanager
    async def stream(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        deadline_s: float = CALL_DEADLINE_S,
    ) -> AsyncIterator[aiohttp.StreamReader]:
        """The body of an answer that arrives over time. `deadline_s` is for its beginning. Raises `EngineError`."""
        async with self._answer(method, path, params, None, deadline_s, headers) as response:
            yield response.content

    @asynccontextmanager
    async def _answer(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None,
        body: Mapping[str, Any] | None,
        deadline_s: float | None,
        headers: Mapping[str, str] | None = None,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        try:
            async with asyncio.timeout(deadline_s):
                if not self._version and not _VERSION_PREFIX.match(path):
                    version = await self._request("GET", "version")
                    self._version = f"v{json.loads(await version.read())['ApiVersion']}/"
                versioned = path if _VERSION_PREFIX.match(path) else self._version + path
                data = None if body is None else json.dumps(body)
                response = await self._request(method, versioned, params=params, data=data, headers=headers)
            try:
                yield response
            finally:
                # After a complete body the connection is already back in the pool. A stream that still runs is cut off.
                response.close()
        except TimeoutError as error:
            raise EngineError(0, f"the engine did not respond to {method} {path} within {deadline_s:g} s") from error
        except aiohttp.ClientError as error:
            raise EngineError(
                0, f"the connection to the engine on {self._socket_path} failed during {method} {path}: {error}"
            ) from error

    async def _request(
        self, method: str, path: str, *, headers: Mapping[str, str] | None = None, **options: Any
    ) -> aiohttp.ClientResponse:
        """The engine's answer, its body not read yet. Raises `EngineError` with the engine's text if it refuses."""
        headers = {"Content-Type": "application/json", **(headers or {})}
        response = await self._http.request(method, f"http://docker/{path}", headers=headers, **options)
        if response.status < HTTPStatus.BAD_REQUEST:
            return response
        text = await response.text()
        is_json = response.content_type == "application/json"
        raise EngineError(response.status, json.loads(text)["message"] if is_json else text)

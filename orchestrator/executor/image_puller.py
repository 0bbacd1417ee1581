"""Pulls a task's image, so that an unreachable registry never blocks a task.

As in Docker's swarm mode, the image is pulled at each start of a task, because its tag may have moved. A failure is not
an error here: either there is a local copy, or the engine reports "No such image" when the container is created (moby
`controller.Prepare`). A pull may take any time, as long as it makes progress.
"""

import json
import logging
import re
from asyncio import timeout
from http import HTTPStatus
from urllib.parse import quote

import aiohttp

from orchestrator import clock
from orchestrator.executor.engine_client import EngineClient, EngineError

PULL_RESPONSE_TIMEOUT_S = 60.0
"""Timeout for the first response. A working registry sends the manifest within this time."""
CACHED_PULL_TIMEOUT_S = 5.0
"""Timeout for the first response if a local copy exists, which is preferable to a long wait."""
UNREACHABLE_FOR_S = 600.0
"""How long an unreachable registry is not checked for moved tags, so that only one task waits for it."""
PROGRESS_TIMEOUT_S = 600.0
"""Idle timeout of the progress stream. The engine sends no progress while it unpacks a large layer."""

_DIGEST = re.compile(r"(^|@)[a-z0-9]+:[0-9a-f]{32,}$")

logger = logging.getLogger(__name__)


class ImagePuller:
    """Pulls images through one engine. With `prefers_offline` it never pulls an image that exists locally."""

    def __init__(self, client: EngineClient, *, prefers_offline: bool) -> None:
        self._client = client
        self._prefers_offline = prefers_offline
        self._unreachable_until: dict[str, float] = {}
        """Monotonic time by registry."""

    async def pull(self, image: str, registry_auth: str = "") -> None:
        """Return when the image is up to date, or cannot be pulled.

        `registry_auth` is an X-Registry-Auth header.
        """
        registry = _registry(image)
        is_local = await self._is_local(image)
        is_unreachable = self._unreachable_until.get(registry, 0.0) > clock.monotonic()
        if is_local and (self._prefers_offline or _DIGEST.search(image) or is_unreachable):
            return
        try:
            await self._pull(image, registry_auth, CACHED_PULL_TIMEOUT_S if is_local else PULL_RESPONSE_TIMEOUT_S)
        except (EngineError, TimeoutError) as error:
            if isinstance(error, EngineError) and not error.is_not_found:
                self._unreachable_until[registry] = clock.monotonic() + UNREACHABLE_FOR_S
            level = logging.INFO if is_local else logging.WARNING
            logger.log(level, "image not pulled image=%s is_local=%s: %s", image, is_local, error or "no progress")

    async def _is_local(self, image: str) -> bool:
        try:
            await self._client.call("GET", f"images/{quote(image)}/json")
        except EngineError as error:
            # If the engine does not respond, the container's creation reports that.
            return not error.is_not_found
        return True

    async def _pull(self, image: str, registry_auth: str, response_timeout_s: float) -> None:
        # Without a tag the engine would pull every tag of the repository.
        has_tag = ":" in image.rpartition("/")[2] or "@" in image
        params = {"fromImage": image} | ({} if has_tag else {"tag": "latest"})
        headers = {"X-Registry-Auth": registry_auth} if registry_auth else {}
        async with self._client.stream("POST", "images/create", params, headers, response_timeout_s) as progress:
            await _read_progress(progress)


def _registry(image: str) -> str:
    first, slash, _ = image.partition("/")
    return first if slash and ("." in first or ":" in first or first == "localhost") else "docker.io"


async def _read_progress(progress: aiohttp.StreamReader) -> None:
    while True:
        async with timeout(PROGRESS_TIMEOUT_S):
            line = await progress.readline()
        if not line:
            return
        message = json.loads(line)
        # The field `error` is deprecated.
        error = message.get("error") or (message.get("errorDetail") or {}).get("message")
        if error:
            raise EngineError(HTTPStatus.NOT_FOUND, error)

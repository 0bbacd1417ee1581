"""The context of every handler: the components behind the HTTP layer, and the request's API version."""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Coroutine, Iterable, Iterator
from typing import Any

from aiohttp import web
from msgspec import Struct, field

from orchestrator.api import errors
from orchestrator.api.backend import ClusterBackend, EngineClient, Lifecycle, LocalNodeState
from orchestrator.api.container_response_rules import BridgedNetwork, BridgedNetworks, bridged_networks
from orchestrator.model.docker import MANAGER_NOT_READY, NOT_A_MANAGER, NOT_IN_SWARM, SWARM_LOCKED
from orchestrator.model.errors import NoLeader

API_VERSION = (1, 45)
MIN_API_VERSION = (1, 24)
MAX_STREAM_CLIENTS = 256
MAX_CACHED_NETWORKS = 4096
DISCONNECT_CHECK_S = 5.0
"""How often an idle stream checks whether its client is still connected."""

_logger = logging.getLogger(__name__)


class StreamClients(Struct):
    """Counts the clients that follow logs and events. Each needs buffers here, and a stream from an engine."""

    count: int = 0

    @contextlib.contextmanager
    def slot(self) -> Iterator[None]:
        """Count a client for the duration of the block. Raises `NotAvailable` if the limit is reached."""
        if self.count >= MAX_STREAM_CLIENTS:
            raise errors.NotAvailable(
                f"more than {MAX_STREAM_CLIENTS} clients are following logs and events on this node"
            )
        self.count += 1
        try:
            yield
        finally:
            self.count -= 1


class EngineNetworks(Struct):
    """Caches which of the engine's networks implement cluster networks.

    Entries stay valid, because the engine never reuses a network id.
    """

    engine: EngineClient
    _bridged: dict[str, BridgedNetwork] = field(default_factory=dict)
    _local_ids: set[str] = field(default_factory=set)
    """Ids of networks that are local to the engine, or were removed."""

    async def lookup(self, ids: Iterable[str]) -> BridgedNetworks:
        """The cached cluster networks, refreshed first if one of these engine ids is unknown."""
        unknown = set(ids) - self._bridged.keys() - self._local_ids
        if unknown:
            await self.refresh()
            if len(self._local_ids) > MAX_CACHED_NETWORKS:
                self._local_ids.clear()
            self._local_ids |= unknown - self._bridged.keys()
        return self._bridged

    async def refresh(self) -> BridgedNetworks:
        """Refresh the cache, and return the node's current and former cluster networks."""
        found = bridged_networks(await self.engine.request("GET", "/networks"))
        if len(self._bridged) > MAX_CACHED_NETWORKS:
            self._bridged.clear()
        self._bridged |= found
        return self._bridged


class Context(Struct, frozen=True):
    """The components that handlers use."""

    lifecycle: Lifecycle
    cluster: Callable[[], ClusterBackend | None]
    """The cluster, if this node is a running manager; else None."""
    engine: EngineClient
    engine_networks: EngineNetworks
    """Maps the engine's networks to the cluster's."""
    can_forward: bool = True
    """False for the application that serves other managers, so that a request is never forwarded twice."""
    stream_clients: StreamClients = field(default_factory=StreamClients)
    """Counts the clients of unbounded streams."""
    background: set[asyncio.Task[None]] = field(default_factory=set)
    """References to the asyncio tasks that outlive their requests."""

    def manager(self) -> ClusterBackend:
        """Return the cluster. Raises `NotAvailable` with the reason if this node is not a running manager."""
        cluster = self.cluster()
        if cluster is not None:
            return cluster
        local = self.lifecycle.local
        if local.state is LocalNodeState.LOCKED:
            raise errors.NotAvailable(SWARM_LOCKED)
        if local.state not in (LocalNodeState.ACTIVE, LocalNodeState.ERROR):
            raise errors.NotAvailable(NOT_IN_SWARM)
        raise errors.NotAvailable(MANAGER_NOT_READY if local.is_manager else NOT_A_MANAGER)

    async def forward(self, request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
        """Forward the request to the leader. Raises `Unavailable` or `NotAvailable` if there is no leader."""
        if not self.can_forward:
            raise NoLeader
        return await cluster.forward(request)

    async def run_in_background(
        self, work: Coroutine[Any, Any, None], name: str, timeout_s: float, timeout_message: str
    ) -> None:
        """Run `work` as a background task, and wait up to `timeout_s` for its result.

        On timeout, raises `NotAvailable` with `timeout_message`. The task keeps running, and a later failure is logged.
        """
        task = asyncio.create_task(work, name=name)
        self.background.add(task)
        task.add_done_callback(self._on_background_done)
        done, _ = await asyncio.wait({task}, timeout=timeout_s)
        if not done:
            raise errors.NotAvailable(timeout_message)
        task.result()

    def _on_background_done(self, task: asyncio.Task[None]) -> None:
        self.background.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            _logger.warning("background work failed: %s", error, extra={"work": task.get_name()})


CONTEXT = web.AppKey("context", Context)


def api_version(request: web.Request) -> tuple[int, int]:
    """The API version of the request: the one in its path, else the newest."""
    major, minor = request.match_info.get("major"), request.match_info.get("minor")
    return API_VERSION if major is None or minor is None else (int(major), int(minor))


def has_disconnected(request: web.Request) -> bool:
    return request.transport is None or request.transport.is_closing()


async def wait_for_disconnect(request: web.Request) -> None:
    """Return once the client has disconnected. This polls, because otherwise only a write detects a disconnect."""
    while not has_disconnected(request):
        await asyncio.sleep(DISCONNECT_CHECK_S)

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
from orchestrator.api.container_answers_rules import Carried, CarriedNetwork, carried_networks
from orchestrator.model.docker import MANAGER_NOT_READY, NOT_A_MANAGER, NOT_IN_SWARM, SWARM_LOCKED
from orchestrator.model.errors import NoLeader

API_VERSION = (1, 45)
MIN_API_VERSION = (1, 24)
MAX_FOLLOWERS = 256
MAX_REMEMBERED = 4096
DISCONNECT_CHECK_S = 5.0
"""How often a silent stream checks whether its client is still connected."""

_logger = logging.getLogger(__name__)


class Following(Struct):
    """Counts clients that follow logs and events. Each needs buffers here, and a stream from an engine."""

    count: int = 0

    @contextlib.contextmanager
    def one_more(self) -> Iterator[None]:
        """Count one more while the block runs. Raises `NotAvailable` when there are too many."""
        if self.count >= MAX_FOLLOWERS:
            raise errors.NotAvailable(f"more than {MAX_FOLLOWERS} clients are following logs and events on this node")
        self.count += 1
        try:
            yield
        finally:
            self.count -= 1


class EngineNetworks(Struct):
    """Which of the engine's networks carry networks of the cluster, asked of the engine as rarely as possible.

    It remembers what it has heard: the engine never gives an id to another network.
    """

    engine: EngineClient
    _carried: dict[str, CarriedNetwork] = field(default_factory=dict)
    _others: set[str] = field(default_factory=set)
    """Ids of networks that are the engine's own, or gone."""

    async def of(self, ids: Iterable[str]) -> Carried:
        """The cluster networks, at least those among the engine's networks with these ids."""
        unknown = set(ids) - self._carried.keys() - self._others
        if unknown:
            await self.now()
            if len(self._others) > MAX_REMEMBERED:
                self._others.clear()
            self._others |= unknown - self._carried.keys()
        return self._carried

    async def now(self) -> Carried:
        """All cluster networks that the node carries now, and earlier ones."""
        found = carried_networks(await self.engine.request("GET", "/networks"))
        if len(self._carried) > MAX_REMEMBERED:
            self._carried.clear()
        self._carried |= found
        return self._carried


class Context(Struct, frozen=True):
    """The application's parts."""

    lifecycle: Lifecycle
    cluster: Callable[[], ClusterBackend | None]
    """The cluster, if this node is a running manager; else None."""
    engine: EngineClient
    engine_networks: EngineNetworks
    """Which of the engine's networks are the cluster's."""
    forwards: bool = True
    """False for the application that answers other managers. It never forwards a request again."""
    following: Following = field(default_factory=Following)
    """Clients of streams that do not end by themselves."""
    background: set[asyncio.Task[None]] = field(default_factory=set)
    """Work that outlives its request, kept here until it ends."""

    def manager(self) -> ClusterBackend:
        """The cluster. Raises `NotAvailable`, with the reason, if this node is no running manager."""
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
        """The leader's answer. Raises `Unavailable` or `NotAvailable` when there is no leader to ask."""
        if not self.forwards:
            raise NoLeader
        return await cluster.forward(request)

    async def finish(self, work: Coroutine[Any, Any, None], name: str, patience_s: float, timeout: str) -> None:
        """Run work that may outlive this request: after `patience_s` it goes on, and `NotAvailable` says `timeout`.

        If nobody waits for it any more, a failure is logged.
        """
        task = asyncio.create_task(work, name=name)
        self.background.add(task)
        task.add_done_callback(self._finish)
        done, _ = await asyncio.wait({task}, timeout=patience_s)
        if not done:
            raise errors.NotAvailable(timeout)
        task.result()

    def _finish(self, task: asyncio.Task[None]) -> None:
        self.background.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            _logger.warning("background work failed: %s", error, extra={"work": task.get_name()})


CONTEXT = web.AppKey("context", Context)


def api_version(request: web.Request) -> tuple[int, int]:
    """The API version of the request: the one in its path, else the newest."""
    major, minor = request.match_info.get("major"), request.match_info.get("minor")
    return API_VERSION if major is None or minor is None else (int(major), int(minor))


async def client_has_left(request: web.Request) -> None:
    """Return some time after the client has disconnected. Only what writes notices it by itself."""
    while request.transport is not None and not request.transport.is_closing():
        await asyncio.sleep(DISCONNECT_CHECK_S)

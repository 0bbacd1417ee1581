"""Serves `GET /metrics` for Prometheus at `SWARM_METRICS_ADDR`, as the engine does at its `metrics-addr`."""

import contextlib
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING

from aiohttp import web
from prometheus_client import CONTENT_TYPE_PLAIN_0_0_4, generate_latest

from orchestrator.admin import metrics_rules
from orchestrator.config import Config, host_and_port
from orchestrator.network.http.config_rules import HOLD_SERVER
from orchestrator.network.http.http_ingress import HaproxyProcess
from orchestrator.node.swarm_node import SwarmNode

if TYPE_CHECKING:
    from orchestrator.manager.manager import Manager

SHUTDOWN_TIMEOUT_S = 1.0


@contextlib.asynccontextmanager
async def serving_metrics(config: Config, node: SwarmNode) -> AsyncIterator[None]:
    """Serve metrics within this block, if an address is set. Raises `OSError` if it cannot be bound."""
    if not config.metrics_address:
        yield
        return
    metrics = _Metrics(node, HaproxyProcess(config.run_directory / "http"))
    application = web.Application()
    application.router.add_get("/metrics", metrics.handle)
    runner = web.AppRunner(application, access_log=None, shutdown_timeout=SHUTDOWN_TIMEOUT_S)
    await runner.setup()
    try:
        host, port = host_and_port(config.metrics_address)
        await web.TCPSite(runner, host or None, port).start()
        yield
    finally:
        metrics.close()
        await runner.cleanup()


class _Metrics:
    def __init__(self, node: SwarmNode, haproxy: HaproxyProcess) -> None:
        self._node = node
        self._haproxy = haproxy
        self._drains = metrics_rules.DrainTimeouts()
        self._watched: Manager | None = None
        self._unsubscribe: Callable[[], None] = lambda: None
        self._watch_manager()

    async def handle(self, _: web.Request) -> web.Response:
        manager = self._watch_manager()
        local, raft_status = self._node.local, self._node.raft_status
        swarm_id = manager.state.cluster.id if manager and manager.state.cluster else ""
        queued = await self._queued_requests()
        metrics = [*metrics_rules.node_metrics(local.node_id, swarm_id, is_manager=local.is_manager, queued=queued)]
        if manager is not None:
            metrics += metrics_rules.manager_metrics(manager.state, self._drains, is_leader=manager.is_leader)
        if raft_status is not None:
            metrics += metrics_rules.raft_metrics(raft_status)
        body = generate_latest(metrics_rules.Snapshot(metrics))
        return web.Response(body=body, headers={"Content-Type": CONTENT_TYPE_PLAIN_0_0_4})

    async def _queued_requests(self) -> int:
        if not self._haproxy.admin_socket.exists():
            return 0
        try:
            return metrics_rules.queued_requests(await self._haproxy.execute("show stat"), HOLD_SERVER)
        except (OSError, ValueError):
            # haproxy is restarting, so it has no queued requests.
            return 0

    def _watch_manager(self) -> "Manager | None":
        """Return this node's manager, if any, and subscribe to its state changes."""
        manager = self._node.manager
        if manager is not self._watched:
            self._unsubscribe()
            self._watched, self._drains.last_mutation = manager, 0
            self._unsubscribe = manager.subscribe(self._on_change) if manager is not None else lambda: None
        return manager

    def _on_change(self) -> None:
        if self._watched is not None:
            self._drains.update(self._watched.state)

    def close(self) -> None:
        self._unsubscribe()

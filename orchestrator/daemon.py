"""`swarmd`: creates the components that every node has, listens for clients, and shuts down in order.

`node/components.py` creates the components that only members of a swarm, or only managers, have.
"""

import asyncio
import contextlib
import logging
import signal
import socket
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from functools import partial
from http import HTTPStatus
from pathlib import Path
from types import TracebackType
from typing import Any

from aiohttp import web

from orchestrator.admin.metrics import serving_metrics
from orchestrator.api.app import create_app
from orchestrator.api.engine_proxy import EngineProxy
from orchestrator.api.errors import EngineResponseError
from orchestrator.api.held_sockets import inherit_or_create_sockets, reject_queued_clients
from orchestrator.api.routes import is_swarm_path
from orchestrator.config import Config
from orchestrator.executor.bridge_networks import DockerBridgeNetworks
from orchestrator.executor.container_rules import FILES_DIRECTORY
from orchestrator.executor.docker_engine import DockerEngine
from orchestrator.executor.engine_client import CALL_TIMEOUT_S, EngineClient, EngineError
from orchestrator.executor.node_memory import NodeMemory
from orchestrator.executor.task_files import MemoryTaskFiles, ResolvConfFiles
from orchestrator.interfaces import Adapters
from orchestrator.model.errors import Unavailable
from orchestrator.model.resolver_settings import ResolverSettings
from orchestrator.network.balancing.connections import NamespaceConnections
from orchestrator.network.balancing.port_claims import PortClaims
from orchestrator.network.data_plane import KernelDataPlane
from orchestrator.network.dns.forwarding import Forwarder
from orchestrator.network.dns.server import NameServer
from orchestrator.network.gossip.gossip import GossipNode
from orchestrator.network.http.http_ingress import HaproxyProcess, HttpIngress
from orchestrator.node.resolver import NodeResolver
from orchestrator.node.swarm_node import SwarmNode
from orchestrator.service_manager import READY, STOPPING, extend_timeout, is_machine_shutting_down, notify
from orchestrator.supervision import CRASHED, FAILING, FailingJobs, cancel_and_wait

logger = logging.getLogger(__name__)

ENGINE_TIMEOUT_S = 30.0
ENGINE_POLL_INTERVAL_S = 0.05
SHUTDOWN_TIMEOUT_S = 1.0
REQUEST_GRACE_S = 0.3
"""The grace period for in-flight requests at shutdown. Most take milliseconds, and followed logs never end."""
CLOSE_MARGIN_S = 15.0
"""The longest time that the daemon needs to exit after its tasks have moved."""
INFO_PATH = "/info"
NO_LIVE_RESTORE = (
    "WARNING: swarmd: a restart of the node's engine ends all its containers: start it with --live-restore, or set "
    '"live-restore": true in /etc/docker/daemon.json'
)


async def run(config: Config) -> int:
    """Serve until SIGTERM or SIGINT. Returns the exit code: 1 after a crash that needs a restart."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    starting = asyncio.current_task()
    crashed: list[str] = []
    failing = FailingJobs()

    def request_stop() -> None:
        if not stop.is_set() and starting is not None:
            # Startup may be waiting for the engine, for up to `ENGINE_TIMEOUT_S`.
            starting.cancel()
        stop.set()

    def on_exception(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        if FAILING in context:
            failing.record(context[FAILING], context["exception"])
        if FAILING in context and isinstance(context["exception"], OSError):
            # The kernel, the engine or the disk failed. A traceback would not help, and this may happen often.
            logger.error("%s: %s", context["message"], context["exception"])
        else:
            loop.default_exception_handler(context)
        if CRASHED in context:
            crashed.append(context[CRASHED])
            request_stop()

    loop.set_exception_handler(on_exception)
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, request_stop)
    with contextlib.suppress(asyncio.CancelledError):
        async with serving(config, failing) as node, serving_metrics(config, node):
            starting = None
            notify(config.notify_socket, READY)
            await stop.wait()
            notify(config.notify_socket, STOPPING)
            if not crashed and config.shutdown_timeout and await is_machine_shutting_down(config.notify_socket):
                notify(config.notify_socket, extend_timeout(config.shutdown_timeout + CLOSE_MARGIN_S))
                await node.drain_for_shutdown(config.shutdown_timeout)
    logger.info("swarmd stopped")
    return 1 if crashed else 0


@contextlib.asynccontextmanager
async def serving(config: Config, failing: FailingJobs | None = None) -> AsyncIterator[SwarmNode]:
    """Run the daemon within this block. Tasks and their connections outlive it.

    Clients can connect before the daemon is ready: they wait, and get an error if it does not start.
    """
    config.run_directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    listeners = inherit_or_create_sockets(config.api_sockets, config.inherited_sockets)
    async with contextlib.AsyncExitStack() as stack:
        for listener in listeners:
            stack.callback(listener.close)
        stack.push(partial(_reject_waiting_clients, listeners))
        client = EngineClient(str(config.engine_socket))
        stack.push_async_callback(client.close)
        engine_wait = asyncio.create_task(_wait_engine(client))
        stack.push_async_callback(cancel_and_wait, engine_wait)
        resolver = NodeResolver()
        name_server = NameServer(Forwarder(lambda: resolver.settings().nameservers))
        stack.push_async_callback(name_server.close)
        resolvers = config.state_directory / "resolvers"
        resolver_files = ResolvConfFiles(resolvers, resolver.settings)
        networks = DockerBridgeNetworks(client)
        http_ingress = HttpIngress(HaproxyProcess(config.run_directory / "http"))
        stack.push_async_callback(http_ingress.close)
        engine = DockerEngine(
            client,
            nameservers=name_server.nameservers_of,
            resolver_files=resolver_files,
            network_name=networks.name_of,
            prefers_offline_images=config.prefers_offline_images,
        )
        data_plane = KernelDataPlane(
            networks, name_server=name_server, http_ingress=http_ingress, ports=PortClaims(engine.host_ports)
        )
        stack.push_async_callback(data_plane.close)
        adapters = Adapters(
            engine=engine,
            data_plane=data_plane,
            failure_detector=GossipNode(),
            connections=NamespaceConnections(),
            memory=NodeMemory(),
            files=MemoryTaskFiles(Path(FILES_DIRECTORY), lambda: engine.description),
        )
        failing = failing or FailingJobs()
        managed_mount_dirs = (FILES_DIRECTORY, str(resolvers))
        gateway = _EngineGateway(
            client, resolver_files, managed_mount_dirs, lambda: [*failing.warnings(), *data_plane.warnings]
        )
        node = SwarmNode(config.state_directory, adapters, make_api=lambda node: _api(node, gateway, can_forward=False))
        stack.push_async_callback(node.close)
        await node.start()
        await engine_wait
        runner = web.AppRunner(_api(node, gateway), shutdown_timeout=SHUTDOWN_TIMEOUT_S)
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        await web.UnixSite(runner, str(config.run_directory / "api.sock")).start()
        assert runner.server is not None
        proxy = EngineProxy(is_swarm_path, runner.server, str(config.engine_socket))
        stack.push_async_callback(proxy.close, grace_s=REQUEST_GRACE_S)
        for listener in listeners:
            await proxy.listen(listener)
        logger.info("swarmd is listening on %s", ", ".join(listener.getsockname() for listener in listeners))
        yield node


def _reject_waiting_clients(
    listeners: Sequence[socket.socket],
    _: type[BaseException] | None,
    error: BaseException | None,
    __: TracebackType | None,
) -> None:
    if isinstance(error, Exception):
        # A listener that was in use is closed by now.
        for listener in filter(lambda each: each.fileno() >= 0, listeners):
            reject_queued_clients(listener, f"swarmd failed to start: {error}")


class _EngineGateway:
    def __init__(
        self,
        client: EngineClient,
        resolver_files: ResolvConfFiles,
        managed_mount_dirs: Sequence[str],
        warnings: Callable[[], list[str]],
    ) -> None:
        self.managed_mount_dirs = managed_mount_dirs
        self._client = client
        self._resolver_files = resolver_files
        self.warnings = warnings

    async def resolv_conf(self, settings: ResolverSettings) -> str:
        """The path of a resolv.conf with these settings. Raises `Unavailable`."""
        try:
            return await self._resolver_files.write_shared(settings)
        except OSError as error:
            raise Unavailable(f"the container's resolv.conf cannot be written: {error}") from error

    async def get_json(self, path: str) -> dict[str, Any]:
        """GET the path from the engine. The response for `/info` also gets the daemon's warnings."""
        try:
            response: dict[str, Any] = await self._client.call("GET", path.lstrip("/"))
        except OSError as error:
            raise Unavailable(f"the node's engine is not responding: {error}") from error
        if path == INFO_PATH:
            warnings = (
                self.warnings() if response.get("LiveRestoreEnabled", True) else [NO_LIVE_RESTORE, *self.warnings()]
            )
            response["Warnings"] = [*(response.get("Warnings") or ()), *warnings]
        return response

    @contextlib.asynccontextmanager
    async def stream(self, path: str, params: Mapping[str, str]) -> AsyncIterator[AsyncIterator[bytes]]:
        """Stream the lines of the engine's response. Raises the same errors as `request`."""
        with _translate_errors():
            async with self._client.stream("GET", path.lstrip("/"), params) as lines:
                yield aiter(lines)

    async def request(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None = None,
        body: Mapping[str, Any] | None = None,
        timeout_s: float = CALL_TIMEOUT_S,
    ) -> Any:
        """The engine's JSON response. Raises `EngineResponseError`, or `Unavailable` without a response."""
        with _translate_errors():
            return await self._client.call(method, path.lstrip("/"), params, body, timeout_s)


@contextlib.contextmanager
def _translate_errors() -> Iterator[None]:
    """Translate the engine client's errors into the API's."""
    try:
        yield
    except EngineError as error:
        if error.status:
            raise EngineResponseError(HTTPStatus(error.status), str(error)) from error
        raise Unavailable(f"the node's engine is not responding: {error}") from error


def _api(node: SwarmNode, gateway: _EngineGateway, *, can_forward: bool = True) -> web.Application:
    return create_app(node, lambda: node.manager, gateway, can_forward=can_forward)


async def _wait_engine(client: EngineClient) -> None:
    """Wait until the engine responds, or until the timeout: the node can participate in the cluster without it."""
    try:
        async with asyncio.timeout(ENGINE_TIMEOUT_S):
            while True:
                with contextlib.suppress(OSError):
                    await client.call("GET", "version")
                    return
                await asyncio.sleep(ENGINE_POLL_INTERVAL_S)
    except TimeoutError:
        logger.error("the node's engine has not responded for %g s: continuing without it", ENGINE_TIMEOUT_S)

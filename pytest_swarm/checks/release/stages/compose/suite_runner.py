"""Runs the team's tests where they normally reach a stack: on its published ports, or inside its networks."""

from __future__ import annotations

import contextlib
import functools
import socket
from collections.abc import Callable, Collection, Iterable, Sequence
from urllib.parse import urlsplit

from pytest_swarm.checks.release.stages import proxy
from pytest_swarm.checks.release.stages.compose.compose_guard import guarding_compose
from pytest_swarm.checks.release.stages.compose.containers import Template
from pytest_swarm.checks.release.stages.compose.entrance import Entrance
from pytest_swarm.checks.release.stages.compose.gateway import start_gateway
from pytest_swarm.checks.release.stages.compose.published_ports import Published, listening, published_in, require_free
from pytest_swarm.checks.release.stages.compose.stack import ComposeStack
from pytest_swarm.checks.release.stages.compose.suite_container import SuiteContainer
from pytest_swarm.checks.release.stages.compose.tunnel import ReverseTunnel, Tunnel
from pytest_swarm.checks.release.stages.runner.suite import MAX_SECONDS, Suite, SuiteRun, run_suite
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.one_line import one_line

_ROUTER_PORT = 28_080
"""The port of $BASE_URL in a container."""
_LOOPBACK = ("localhost", "127.0.0.1", "[::1]")


class SuiteRunner:
    """Runs tests in a container of the service `run_in`, or else on this machine. The caller closes it."""

    def __init__(
        self, stack: ComposeStack, entrance: Entrance | None, run_in: str, warn: Callable[[str], None]
    ) -> None:
        self._stack = stack
        self._entrance = entrance
        self._run_in = run_in
        self._warn = functools.cache(warn)  # each warning is given once
        # A pool of idle database connections must neither expire, nor use up the router's channels.
        self._tunnel = Tunnel(stack.engine.client.api, stack.project.relay, MAX_SECONDS)
        self._gateways: dict[Template, str] = {}
        self._tunnels = [self._tunnel]
        self._router_port = 0

    def run(self, suite: Suite, base_url: str) -> SuiteRun:
        """Run the suite against the version router at `base_url`, if any. Raises BadStack and OperationFailed."""
        base_url = base_url if self._entrance else ""
        if not self._run_in:
            return self._on_host(suite, base_url)
        try:
            return self._in_container(suite, base_url)
        except engine_errors() as error:
            raise OperationFailed(f"the tests cannot run in {self._run_in}: {one_line(error)}") from None

    def close(self) -> None:
        for tunnel in self._tunnels:
            tunnel.close()

    def _on_host(self, suite: Suite, base_url: str) -> SuiteRun:
        stack = self._stack
        entrance = self._entrance
        for version in (stack.project.before, stack.project.after):
            require_free(published_in(version.model["services"]))
        services = (stack.project.after if suite.is_new else stack.project.before).model["services"]
        ports = published_in({name: body for name, body in services.items() if name in stack.live})
        routed = [
            port for port in ports if entrance and (port.service, port.target) == (entrance.service, entrance.port)
        ]
        hosts = [host for port in routed for host in _hosts([*_LOOPBACK, port.addresses[0]], [port.port])]
        route = proxy.also_serving(base_url, hosts) if base_url else None

        def serve(port: Published, connection: socket.socket) -> None:
            if route and port in routed:
                route(connection)
                return
            with contextlib.suppress(*engine_errors()):  # the client then sees its connection close
                self._tunnel.carry(connection, f"{self._address_of(port.service)} {port.target}\n".encode())

        with (
            guarding_compose({*services, *stack.project.before.all_services}) as variables,
            listening(ports, serve, self._warn),
        ):
            return run_suite(suite, base_url, variables)

    def _in_container(self, suite: Suite, base_url: str) -> SuiteRun:
        project = self._stack.project
        name = self._run_in
        if not project.runner and name not in project.old:
            raise BadStack(f"the old version does not run {name}: name another service with --run-in")
        versions = project.runner or [project.old[name], project.newest(name)]
        template = versions[-1] if suite.is_new else versions[0]
        hosts = _hosts([*_LOOPBACK, *self._entrance_names], self._routed_ports)
        if base_url:
            proxy.also_serving(base_url, hosts)
        self._router_port = urlsplit(base_url).port or 0
        container = SuiteContainer(template, self._stack.volumes.get(template, {}), self._gateway(template), hosts)
        return container.run(suite, base_url and f"http://127.0.0.1:{_ROUTER_PORT}")

    @property
    def _entrance_names(self) -> Sequence[str]:
        return self._stack.project.old[self._entrance.service].aliases if self._entrance else ()

    @property
    def _routed_ports(self) -> set[int]:
        return {_ROUTER_PORT, self._entrance.port, self._entrance.published} if self._entrance else set()

    def _gateway(self, template: Template) -> str:
        stack = self._stack
        entrance = self._entrance
        if template not in self._gateways:
            gateway = self._gateways[template] = start_gateway(template, stack.project.relay, self._entrance_names)
            if entrance:
                self._tunnels.append(tunnel := ReverseTunnel(stack.engine.client.api, gateway, MAX_SECONDS))
                ports = self._routed_ports | stack.sockets_of(stack.live[entrance.service]).ports
                tunnel.listen(ports, functools.partial(self._local_port, entrance))
        return self._gateways[template]

    def _local_port(self, entrance: Entrance, port: int) -> int:
        """Return the local port for a connection to the entrance: the router's, or else a tunnel to the same port."""
        if self._router_port and port in self._routed_ports:
            return self._router_port
        return self._tunnel.forward(self._address_of(entrance.service), port)

    def _address_of(self, service: str) -> str:
        task = self._stack.live.get(service)
        if task is None:
            raise ConnectionRefusedError(f"{service} is being replaced")
        return task.address


def _hosts(names: Iterable[str], ports: Collection[int]) -> list[str]:
    hosts = [f"{name.lower()}:{port}" for name in names for port in ports]
    return [*hosts, *(host.removesuffix(":80") for host in hosts if host.endswith(":80"))]

"""How `swarmd` supervises haproxy, with a fake haproxy behind a real socket."""

import asyncio
import contextlib
import functools
import socket
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest

from orchestrator.model.http_ingress import HttpPort
from orchestrator.model.network import Endpoint, LoadBalancedService, NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.network.http.http_ingress import HaproxyProcess, HttpIngress
from orchestrator.supervision import FAILING
from tests.unit.orchestrator.network.http.fake_haproxy import Haproxy

pytestmark = pytest.mark.integration

ENDPOINTS = tuple(Endpoint(f"t{number}", f"web.{number}", "n1", f"10.0.0.{number}") for number in (1, 2))
WEB = LoadBalancedService("s", "web", (PortConfig(80, 8080),), ENDPOINTS, http_ports=(HttpPort(8080),))
PLAIN = NetworkConfiguration(services=(replace(WEB, http_ports=()),))
HTTP = NetworkConfiguration(services=(WEB,))
WITHDRAWN = NetworkConfiguration(services=(replace(WEB, endpoints=ENDPOINTS[1:], draining=ENDPOINTS[:1]),))


def in_loop(test: Callable[[Path], Coroutine[Any, Any, None]]) -> Callable[[Path], None]:
    @functools.wraps(test)
    def run(tmp_path: Path) -> None:
        asyncio.run(test(tmp_path))

    return run


class FakeProcess(HaproxyProcess):
    """Starts the fake in place of haproxy."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.haproxy = Haproxy()
        self.starts = 0
        self.is_missing = False
        self._sockets: list[socket.socket] = []

    @property
    def was_started(self) -> bool:
        return bool(self._sockets)

    async def start(self) -> None:
        if self.is_missing:
            raise FileNotFoundError("haproxy")
        self.starts += 1
        self.haproxy = Haproxy()
        # An asyncio server would leak a connection that arrives just before it is closed.
        listener = socket.create_server(str(self.admin_socket), family=socket.AF_UNIX)
        self._watch(listener, self._accept)

    async def kill(self) -> None:
        for each in list(self._sockets):
            self._close(each)
        self.admin_socket.unlink(missing_ok=True)

    def _watch(self, watched: socket.socket, on_readable: Callable[[socket.socket], None]) -> None:
        self._sockets.append(watched)
        asyncio.get_running_loop().add_reader(watched, on_readable, watched)

    def _close(self, watched: socket.socket) -> None:
        self._sockets.remove(watched)
        asyncio.get_running_loop().remove_reader(watched)
        watched.close()

    def _accept(self, listener: socket.socket) -> None:
        connection, _ = listener.accept()
        self._watch(connection, self._respond)

    def _respond(self, connection: socket.socket) -> None:
        line = connection.recv(65536).decode().strip()
        for command in filter(None, line.split("; ")):
            if command == "show servers state":
                with contextlib.suppress(BrokenPipeError):  # the client was cancelled
                    connection.sendall(self.haproxy.describe().encode())
            elif not command.startswith("show"):
                self.haproxy.execute(command)
        self._close(connection)


@in_loop
async def test_haproxy_starts_when_the_first_service_enables_it(tmp_path: Path) -> None:
    process = FakeProcess(tmp_path)
    ingress = HttpIngress(process)
    assert await ingress.apply(PLAIN) == frozenset()
    assert process.starts == 0
    assert await ingress.apply(HTTP) == {8080}
    assert process.haproxy.serving() == ["t1-80", "t2-80"]
    assert await ingress.apply(PLAIN) == frozenset()
    await ingress.remove()
    assert not process.was_started


@in_loop
async def test_withdrawn_task_is_busy_while_it_has_in_flight_requests(tmp_path: Path) -> None:
    process = FakeProcess(tmp_path)
    ingress = HttpIngress(process)
    await ingress.apply(HTTP)
    process.haproxy.in_flight = {"t1-80"}
    await ingress.apply(WITHDRAWN)
    assert await ingress.busy_tasks() == {"t1"}
    process.haproxy.in_flight.clear()
    assert await ingress.busy_tasks() == frozenset()
    await ingress.remove()


@in_loop
async def test_a_haproxy_that_crashed_is_started_again_with_its_servers(tmp_path: Path) -> None:
    process = FakeProcess(tmp_path)
    ingress = HttpIngress(process)
    await ingress.apply(HTTP)
    await process.kill()
    async with asyncio.timeout(5):
        while process.haproxy.serving() != ["t1-80", "t2-80"] or process.starts < 2:
            await asyncio.sleep(0.01)
    await ingress.remove()


@in_loop
async def test_restarted_swarmd_adopts_the_running_haproxy(tmp_path: Path) -> None:
    process = FakeProcess(tmp_path)
    before = HttpIngress(process)
    await before.apply(HTTP)
    await before.close()
    after = HttpIngress(process)
    assert await after.apply(HTTP) == {8080}
    assert process.starts == 1
    await after.remove()


@in_loop
async def test_without_haproxy_the_mesh_serves_the_port(tmp_path: Path) -> None:
    failures: list[Any] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context[FAILING]))
    process = FakeProcess(tmp_path)
    process.is_missing = True
    ingress = HttpIngress(process)
    assert await ingress.apply(HTTP) == frozenset()
    assert failures == ["HTTP ingress"]
    await ingress.remove()

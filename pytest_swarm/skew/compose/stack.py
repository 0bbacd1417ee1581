"""The running containers of a Compose project: one for each service."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from pytest_swarm.analysis.findings import RunFinding
from pytest_swarm.cluster.conditions import OperationFailed
from pytest_swarm.host.engine_client import engine_errors
from pytest_swarm.host.short_lived import output_of
from pytest_swarm.measure.saved_logs import write_logs
from pytest_swarm.observers.listening_ports import listening_ports
from pytest_swarm.skew.compose.containers import Task, Template
from pytest_swarm.skew.compose.project import Project
from pytest_swarm.skew.compose.tunnel import Tunnel
from pytest_swarm.stack.release import MIGRATION_SECONDS
from pytest_swarm.stack.start_order import Wait, is_optional, start_order
from pytest_swarm.stack.translation import Dependencies

_PROBE_SECONDS = 2.0
_MAX_PROBED_PORTS = 4
_THREADS = 6


class Stack:
    """`timeout` is the time that each service has to start. The caller closes the stack's tunnel."""

    def __init__(self, project: Project, timeout: float) -> None:
        self.project = project
        self.timeout = timeout
        self.engine = next(iter(project.old.values())).engine
        self.tunnel = Tunnel(self.engine.client.api, project.relay)
        self.live: dict[str, Task] = {}

    def up(self) -> None:
        """Start the old version in the order of its dependencies. Raises OperationFailed and DeadlineExceeded."""
        with ThreadPoolExecutor(1, "relay") as thread:
            relay = thread.submit(self.engine.client.api.start, self.project.relay)
            self.start(self.project.old, self.project.before.depends_on)
            relay.result()

    def start(self, templates: Mapping[str, Template], depends_on: Mapping[str, Dependencies]) -> None:
        """Start these services, after stopping the containers that they have. Raises as `up` does."""
        self.stop(templates)
        names = [name for name in templates if self.project.members[name].replicas != 0]
        for step in start_order(depends_on, names):
            if isinstance(step, Wait):
                self._wait(step, depends_on)
                continue
            with ThreadPoolExecutor(_THREADS, "start") as threads:
                tasks = threads.map(lambda name: templates[name].launch(is_live=True), step)
                self.live.update(zip(step, tasks, strict=True))

    def stop(self, names: Collection[str], *, gracefully: bool = True) -> None:
        with ThreadPoolExecutor(_THREADS, "stop") as threads:
            tasks = [self.live.pop(name) for name in names if name in self.live]
            list(threads.map(lambda task: task.remove(gracefully=gracefully), tasks))

    def save_logs(self, results: Path) -> list[RunFinding]:
        """Save the logs of all containers so far, including migrations and copies. Returns any failure."""
        engine = self.engine
        engine.log_archive.read(engine.client.api, list(engine.started.values()))
        return write_logs(engine.log_archive, results, self.project.confidential)

    def ports_of(self, name: str) -> list[int]:
        """Return the ports on which a service listens."""
        client, relay = self.engine.client, self.engine.client.api.inspect_container(self.project.relay)["Image"]
        command = ["sh", "-c", "cat /proc/net/tcp /proc/net/tcp6; exit 0"]
        options = {"network_mode": f"container:{self.live[name].name}", "labels": self.engine.labels}
        with contextlib.suppress(*engine_errors()):  # the service has exited
            return sorted(listening_ports(output_of(client, relay, command, **options).decode()))
        return []

    def speaks_http(self, name: str, port: int) -> bool:
        # Redis takes a Host header for an attack. Without one, a web server still responds.
        address = "127.0.0.1", self.tunnel.forward(self.live[name].address, port)
        with contextlib.suppress(OSError), socket.create_connection(address, _PROBE_SECONDS) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return connection.recv(5) == b"HTTP/"
        return False

    def serves_http(self, name: str) -> bool:
        return any(self.speaks_http(name, port) for port in self.ports_of(name)[:_MAX_PROBED_PORTS])

    def _wait(self, wait: Wait, depends_on: Mapping[str, Dependencies]) -> None:
        task = self.live[wait.service]
        if not wait.until_ready:
            return
        if self.project.members[wait.service].is_one_shot:
            task.wait_until_exited(max(self.timeout, MIGRATION_SECONDS))
        else:
            task.wait_until_healthy(self.timeout)
        if task.exit_code() and not is_optional(wait.service, depends_on):
            reason = task.explain_exit(self.project.confidential)
            raise OperationFailed(f"{wait.service} ({task.template.image}) has exited: {reason}")

"""The running containers of a Compose project: one for each service."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from pytest_swarm.analysis.findings import RunFinding
from pytest_swarm.checks.release.stages.compose.containers import Task, Template
from pytest_swarm.checks.release.stages.compose.health import Health
from pytest_swarm.checks.release.stages.compose.project import ComposeProject
from pytest_swarm.checks.release.stages.compose.sockets import TABLES, ContainerSockets, parse_sockets
from pytest_swarm.checks.release.stages.compose.tunnel import Tunnel
from pytest_swarm.checks.release.stages.compose.volumes import kept_volumes
from pytest_swarm.cluster.compose.translation import Dependencies
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.measure.saved_logs import write_logs
from pytest_swarm.runtime.host.short_lived import output_of
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.database.container_access import read_errors
from pytest_swarm.stack.release import MIGRATION_SECONDS
from pytest_swarm.stack.start_order import StartWait, awaited_until_healthy, is_optional, start_order

_PROBE_SECONDS = 2.0
_CONNECT_SECONDS = 15.0
_SETTLE_SECONDS = 1.0
_MAX_PROBED_PORTS = 4
_THREADS = 6


class ComposeStack:
    """Starts and stops a project's containers. Each service has `timeout` to start. The caller closes `tunnel`."""

    def __init__(self, project: ComposeProject, timeout: float) -> None:
        self.project = project
        self.timeout = timeout
        self.engine = next(iter(project.old.values())).engine
        self.tunnel = Tunnel(self.engine.client.api, project.relay)
        self.live: dict[str, Task] = {}
        self.reached: dict[Template, bool] = {}
        """Whether any container of a changed service's version has received a request."""
        self.health = Health(timeout, project.confidential)
        self.volumes, self.notes = kept_volumes(project)
        self.dispensable: set[str] = set()
        """The services whose failure does not stop the old version from starting."""
        self.failing: dict[str, str] = {}
        """The helpers that kept failing before the release, each with the reason. Their failures do not count."""
        self.failed_commands: list[Task] = []
        self._initialised: set[str] = set()

    def up(self, *, without: Collection[str] = (), unawaited: Collection[str] = ()) -> None:
        """Start the old services that have no container, in order. Raises OperationFailed and DeadlineExceeded."""
        with ThreadPoolExecutor(1, "relay") as thread:
            relay = thread.submit(self.engine.client.api.start, self.project.relay)
            templates = {name: template for name, template in self.project.old.items() if name not in without}
            self._complete(templates, self.project.before.depends_on, unawaited)
            relay.result()

    def start(self, templates: Mapping[str, Template], depends_on: Mapping[str, Dependencies]) -> None:
        """Replace the containers of these services for the release. Raises the same errors as `up`."""
        self._initialised.update(name for name, template in self.project.old.items() if not self.is_idle(template))
        self.stop(templates)
        self._complete(templates, depends_on, self.failing)
        self._initialised.update(templates)

    def _complete(
        self, templates: Mapping[str, Template], depends_on: Mapping[str, Dependencies], unawaited: Collection[str]
    ) -> None:
        names = [name for name in templates if not self.is_idle(templates[name])]
        # While it initialises its data, a server may pass a healthcheck that comes sooner than the engine's.
        monitored = awaited_until_healthy(depends_on) - self._initialised

        def launch(name: str) -> Task:
            if name in self.live:
                return self.live[name]
            template = templates[name]
            return template.launch(volumes=self.volumes[template], is_live=True, is_monitored=name in monitored)

        for step in start_order(depends_on, names):
            if isinstance(step, StartWait):
                if step.service not in unawaited:
                    self._wait(step, depends_on)
                continue
            with ThreadPoolExecutor(_THREADS, "start") as threads:
                self.live.update(zip(step, threads.map(launch, step), strict=True))

    def wait_until_working(self, task: Task) -> None:
        """Wait for a worker's healthcheck, or else a while for its first connection. Raises OperationFailed."""
        if task.template.health_command:
            self.health.wait(task)
            return
        is_client = bool(self.sockets_of(self.live[task.template.service]).servers)

        def has_connected() -> Done[None] | NotYet:
            is_over = task.exit_code() is not None or (is_client and self.sockets_of(task).servers)
            return Done(None) if is_over else NotYet("it has no connection")

        with contextlib.suppress(DeadlineExceeded):
            what = f"{task.template.service} to connect"
            wait_until(has_connected, what=what, timeout=_CONNECT_SECONDS if is_client else _SETTLE_SECONDS)

    def is_idle(self, template: Template) -> bool:
        """Whether this version of a service has 0 replicas."""
        merged = self.project.after if template.is_new else self.project.before
        return bool(lookup(merged.configuration["services"][template.service], "deploy.replicas") == 0)

    def stop(self, names: Collection[str], *, gracefully: bool = True) -> None:
        with ThreadPoolExecutor(_THREADS, "stop") as threads:
            tasks = [self.live.pop(name) for name in names if name in self.live]
            list(threads.map(lambda task: task.remove(gracefully=gracefully), tasks))

    def save_logs(self, results: Path) -> list[RunFinding]:
        """Save the logs of all containers so far, including migrations and copies. Return a finding on failure."""
        engine = self.engine
        engine.log_archive.read(engine.client.api, list(engine.started.values()))
        return write_logs(engine.log_archive, results, self.project.confidential)

    def sockets_of(self, task: Task) -> ContainerSockets:
        """Read the state of a container's network. The result is empty if the container has exited."""
        with contextlib.suppress(*read_errors()):
            if "Tcp:" not in (tables := task.container.run(["cat", *TABLES]).text):  # the image has no `cat`
                client = self.engine.client
                relay = client.api.inspect_container(self.project.relay)["Image"]
                options = {"network_mode": f"container:{task.name}", "labels": self.engine.labels}
                tables = output_of(client, relay, ["sh", "-c", f"cat {' '.join(TABLES)}; exit 0"], **options).decode()
            return parse_sockets(tables)
        return ContainerSockets()

    def speaks_http(self, task: Task, port: int) -> bool:
        # Redis treats a Host header as an attack. Without one, a web server still responds.
        address = "127.0.0.1", self.tunnel.forward(task.address, port)
        with contextlib.suppress(OSError), socket.create_connection(address, _PROBE_SECONDS) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return connection.recv(5) == b"HTTP/"
        return False

    def serves_http(self, task: Task, ports: Collection[int]) -> bool:
        return any(self.speaks_http(task, port) for port in sorted(ports)[:_MAX_PROBED_PORTS])

    def _wait(self, wait: StartWait, depends_on: Mapping[str, Dependencies]) -> None:
        task = self.live[wait.service]
        if not wait.until_ready:
            return
        is_excused = wait.service in self.dispensable and not self._initialised
        is_needed = not is_excused and not is_optional(wait.service, depends_on)
        if self.project.members[wait.service].is_one_shot:
            task.wait_until_exited(max(self.timeout, MIGRATION_SECONDS))
        elif self._initialised:
            self.health.wait(task)
        else:
            self.health.wait_before_release(task, is_required=task.is_monitored and is_needed)
        if task.exit_code() and is_needed:
            reason = task.explain_exit(self.project.confidential)
            raise OperationFailed(f"{wait.service} ({task.template.image}) has exited: {reason}")

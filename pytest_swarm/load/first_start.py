"""Looks at the tasks before a load: whether they have started, and why none of them serves a request."""

from __future__ import annotations

import contextlib
import math
import time
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.cluster.services.conditions import ApiObject, is_running, is_updating, revision_of, state_of
from pytest_swarm.cluster.services.listening_ports import (
    accepting_ports,
    describe_listeners,
    listening_ports,
    loopback_ports,
)
from pytest_swarm.cluster.services.rejected_rules import rejected_rules
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.task_failures import changed_at
from pytest_swarm.cluster.services.task_ports import socket_tables
from pytest_swarm.cluster.services.waits import with_diagnostics
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.first_responses import describe_protocol
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.load.node_targets import published_port
from pytest_swarm.load.proxy_route import probe_ports, wait_for_route
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

START_SECONDS = 60.0
"""How long a running task may take to serve requests."""
_OTHER_PORT_SECONDS = 5.0
"""A server with several ports opens them at about the same time."""
_MAX_THREADS = 8


class FirstStart:
    """The tasks of the measured service, and of the `entrance` that receives its requests."""

    def __init__(self, cluster: Swarm, service: Service, entrance: Service, settings: LoadSettings) -> None:
        self._cluster = cluster
        self._services = list({service.id: service, entrance.id: entrance}.values())
        self._service = service
        self._entrance = entrance
        self._settings = settings
        self._published = published_port(entrance, settings.port)
        self._port = entrance.deployment.publish[self._published]
        self._listening: set[str] = set()
        self._accepting: set[str] = set()
        self._elsewhere_since = math.inf
        self.replicas = 1

    def wait_until_reachable(self, *, has_fault: bool) -> float:
        """Wait for the tasks, unless a fault may keep them from starting, and then for a proxy's route to them.

        Return the monotonic time by which new tasks must serve a request; 0 if there are none.
        """
        deadline = self._wait_until_accepting() if has_local_network(self._cluster) and not has_fault else 0.0
        wait_for_route(self._cluster, self._service, self._entrance, self._settings)
        return deadline

    def _wait_until_accepting(self) -> float:
        try:
            if any(is_updating(service.inspect()) for service in self._services):
                return 0.0
            running = [list(filter(is_running, service.tasks())) for service in self._services]
            self.replicas = max(1, *map(len, running))
            deadline = max((changed_at(task) for tasks in running for task in tasks), default=0.0) + START_SECONDS
            if clock.now() >= deadline and all(running):
                return 0.0
            what = f"the tasks of {self._entrance.name} to accept connections on port {self._port}"
            with contextlib.suppress(DeadlineExceeded):  # the load reports that
                wait_until(self._all_accept, what=what, timeout=deadline - clock.now(), interval=0.2)
        except api_errors():
            return 0.0
        return time.monotonic() + max(deadline - clock.now(), _OTHER_PORT_SECONDS)

    def explain_failure(self, *, has_responses: bool, is_deployed_by_test: bool) -> Message | None:
        """Return what the tasks show about a load without a success, if that says more than its responses."""
        if not has_local_network(self._cluster):
            return None
        if rejection := rejected_rules(self._cluster):
            return Message("{reason}", reason=rejection)
        with contextlib.suppress(*api_errors(RuntimeError)):
            for service in self._services:
                if (exited := _exited_tasks(service)) and not (has_responses and service is self._entrance):
                    status = max(exited, key=changed_at)["Status"].get("ContainerStatus") or {}
                    return _with_log(service, f"a task of {service.name} exited with code {status.get('ExitCode', 0)}")
            if not has_responses:
                return self._explain_port(is_deployed_by_test)
        return None

    def _explain_port(self, is_deployed_by_test: bool) -> Message | None:
        entrance = self._entrance
        running = filter(is_running, entrance.tasks())
        tables = next(filter(None, (socket_tables(self._cluster, task) for task in running)), "")
        if not tables:
            return None
        if self._port in listening_ports(tables):
            scheme, _ = probe_ports(self._cluster, [self._published], self._settings, 0.0, frozenset())[self._published]
            return describe_protocol(entrance.name, self._port, scheme, self._settings.scheme)
        reason = describe_listeners(entrance.name, tables, self._published, self._port, as_keyword=is_deployed_by_test)
        return Message("{reason}", reason=reason) if listening_ports(tables) else _with_log(entrance, reason)

    def _all_accept(self) -> Done[None] | NotYet:
        tasks = [task for task in self._entrance.tasks() if is_running(task) and task["ID"] not in self._accepting]
        with ThreadPoolExecutor(_MAX_THREADS) as threads:
            waiting = list(threads.map(self._accepts, tasks)).count(False)
        is_elsewhere = not self._listening and time.monotonic() > self._elsewhere_since + _OTHER_PORT_SECONDS
        if not waiting or is_elsewhere or _exited_tasks(self._entrance):
            return Done(None)
        return NotYet(f"{waiting} do not yet")

    def _accepts(self, task: ApiObject) -> bool:
        """A server such as gunicorn listens long before its workers accept, which one queued connection shows."""
        tables = socket_tables(self._cluster, task, connect_to=0 if task["ID"] in self._listening else self._port)
        ports = listening_ports(tables)
        if self._port in ports:
            self._listening.add(task["ID"])
        elif ports or self._port in loopback_ports(tables):
            self._elsewhere_since = min(self._elsewhere_since, time.monotonic())
        if self._port in accepting_ports(tables):
            self._accepting.add(task["ID"])
        return task["ID"] in self._accepting


def _exited_tasks(service: Service) -> list[ApiObject]:
    """Return the tasks of the current version that have lately exited by themselves."""
    revision = revision_of(service.inspect()["Spec"]["TaskTemplate"])
    return [
        task
        for task in service.tasks()
        if state_of(task) in ("failed", "complete") and revision_of(task["Spec"]) == revision
        if changed_at(task) > clock.now() - START_SECONDS
    ]


def _with_log(service: Service, reason: str) -> Message:
    return Message("{reason}", reason=with_diagnostics(service, reason))

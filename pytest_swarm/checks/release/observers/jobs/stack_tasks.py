"""Finds the task behind each client of a broker, and reads what the workers log about their jobs."""

from __future__ import annotations

import contextlib
import math
import time
from collections import defaultdict
from collections.abc import Collection, Mapping, Set

from pytest_swarm.checks.release.observers.jobs.ledger import StackTask
from pytest_swarm.checks.release.observers.jobs.logged_jobs import Mention, mentions_in
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.logs.log_lines import parse_lines, split_lines
from pytest_swarm.cluster.logs.task_logs import LogReader
from pytest_swarm.cluster.services.callers import balanced_clients
from pytest_swarm.cluster.services.conditions import ApiObject, is_live, parse_timestamp, state_of, task_addresses
from pytest_swarm.cluster.services.task_failures import changed_at
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.engine_client import API_TIMEOUT_SECONDS
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.release import Release, version_of

_MAX_LINES = 20_000
_MAX_MENTIONS = 200_000
_MAX_LOOKUPS = 5
_LOOKUP_SECONDS = 1.0


class ReleaseTasks:
    """The tasks that a stack has had during a release."""

    def __init__(self, release: Release) -> None:
        self._release = release
        self._swarm = release.swarm
        self._latest: dict[str, ApiObject] = {}
        self._addresses: dict[str, frozenset[str]] = defaultdict(frozenset)
        self._origins: dict[str, str] = {}
        self._lookups: dict[str, list[float]] = defaultdict(list)
        self._began = clock.now()
        self._read_until: dict[str, float] = {}
        self.tasks: dict[str, StackTask] = {}
        self.clients: dict[str, StackTask | None] = {}
        self.mentions: dict[str, list[Mention]] = defaultdict(list)
        self.copies: dict[str, str] = {}
        """The name in the Compose file of each private copy, by the id of its service."""

    def refresh(self) -> None:
        """Read the tasks. Call this before the brokers, so that a task's exit follows all that it did there."""
        names = {service.id: name for name, service in self._release.services.items()} | self.copies
        # A filter would fail on a service that has been removed.
        current = {task["ID"]: task for task in self._swarm.api.tasks() if task["ServiceID"] in names}
        for key, task in current.items():
            if key not in self.tasks:
                name = names[task["ServiceID"]]
                version = version_of(self._release, name, {"TaskTemplate": task["Spec"]})
                self.tasks[key] = StackTask(key, name, version, task["ServiceID"] in self.copies)
                self.tasks[key].started = _started_at(task)
            self._addresses[key] |= task_addresses(task)
            if not is_live(task):
                self.tasks[key].ended = min(self.tasks[key].ended, changed_at(task))
        for key in self.tasks.keys() - current.keys():
            self.tasks[key].ended = min(self.tasks[key].ended, clock.now())
        self._latest |= current

    def identify(self, consumers: Mapping[str, float], producers: Mapping[str, float], brokers: Set[str]) -> None:
        """Add these clients of the services in `brokers`, each with a time at which it was connected."""
        now = time.monotonic()
        due = {client: moment for client, moment in consumers.items() if self._is_due(client, now)}
        for client in due:
            self._lookups[client].append(now)
        new = {client: moment for client, moment in producers.items() if client not in self.clients} | due
        if any(self._by_address(client, moment) is None for client, moment in due.items()):
            own = [key for key, task in self.tasks.items() if task.service in brokers]
            servers = {address for key in own for address in self._addresses[key]}
            # An earlier entry stays, because the broker may name a connection only after it has ended.
            self._origins |= balanced_clients(self._swarm, servers)
        for client, moment in new.items():
            self.clients[client] = self._by_address(self._origins.get(client, client), moment)

    def _is_due(self, consumer: str, now: float) -> bool:
        """A task may connect before its node has reported it, so an unidentified consumer is looked up again."""
        if not (lookups := self._lookups[consumer]):
            return True
        return self.clients[consumer] is None and len(lookups) < _MAX_LOOKUPS and now > lookups[-1] + _LOOKUP_SECONDS

    def read_logs(self, services: Collection[str]) -> None:
        for key, task in self.tasks.items():
            since = self._read_until.get(key, self._began)
            container = lookup(self._latest[key], "Status.ContainerStatus.ContainerID")
            if task.service not in services or not container or since == math.inf:
                continue
            if not self._read_log(task, container, since):
                # A job's last line may be among the missing ones.
                for mentions in self.mentions.values():
                    mentions[:] = [each for each in mentions if each.task != key or each.reports_end]
            if task.ended < math.inf:
                self._read_until[key] = math.inf

    def _read_log(self, task: StackTask, container: str, since: float) -> bool:
        """Return whether all new lines were read."""
        with contextlib.suppress(DeadlineExceeded, *inspection_errors()):
            node = self._swarm.node_of(self._latest[task.id])
            if node.is_down or len(self.mentions) > _MAX_MENTIONS:
                return False
            options = {"timestamps": 1, "tail": _MAX_LINES, "since": int(since)}
            output = b"".join(LogReader(node.client.api, f"containers/{container}", options, API_TIMEOUT_SECONDS))
            lines = [line for line in parse_lines(split_lines(output.decode(errors="replace"))) if line.time > since]
            for fingerprint, mention in mentions_in(lines, task.id):
                self.mentions[fingerprint].append(mention)
            self._read_until[task.id] = lines[-1].time if lines else since
            return len(lines) < _MAX_LINES
        return False

    def _by_address(self, client: str, moment: float) -> StackTask | None:
        """Return the task that had the client's address at that moment: a later one may get the same address."""
        host = client.rpartition(":")[0]
        for key, task in self.tasks.items():
            if host in self._addresses[key] and parse_timestamp(self._latest[key]["CreatedAt"]) <= moment <= task.ended:
                return task
        return None


def _started_at(task: ApiObject) -> float:
    """Return when a task began to run, or else the earliest time at which it may have."""
    return changed_at(task) if state_of(task) == "running" else parse_timestamp(task["CreatedAt"])

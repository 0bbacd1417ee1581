"""Finds the databases of a stack, and reads their schemas."""

from __future__ import annotations

import dataclasses
import functools
import re
import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import wait
from typing import Any, NamedTuple, TypeVar

from pytest_swarm.cluster.access import SwarmNode
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service_spec import image_of
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.measure.observers.stack_tasks import short_name, stack_services
from pytest_swarm.runtime.background import in_background
from pytest_swarm.runtime.errors import LimitReached
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.database import sqlite_catalog, sqlite_files
from pytest_swarm.stack.database.container_access import Container, Shells, Unreadable, is_gone, read_errors
from pytest_swarm.stack.database.logins import MONGODB
from pytest_swarm.stack.database.other_stores import store_among
from pytest_swarm.stack.database.servers import DatabaseServer, log_in, server_processes
from pytest_swarm.stack.database.snapshot import Snapshot

_READ_SECONDS = 60.0
QUICK_SECONDS = 10.0
_MAX_THREADS = 6  # docker-py keeps ten connections
_NO_SERVER = "no server is running in it"
_NOT_ENTERED = "no command is run in the containers of an existing swarm"
_DATABASE_IMAGE = re.compile(r"(?:.*/)?(?:postgres(?:ql)?|postgis|pgvector|timescaledb|mysql|mariadb|mongo)(?:[:@].*)?")
_Key = TypeVar("_Key")
_Value = TypeVar("_Value")


class ServerSchema(NamedTuple):
    server: DatabaseServer
    schema: Snapshot


class Schemas:
    """The schemas of a stack. A database that cannot be read gets a note.

    `find_containers` returns one running container of each service. `confidential` values are masked in the notes.
    """

    limit_factor = 1

    def __init__(self, find_containers: Callable[[], Iterable[Container]], confidential: Collection[str]) -> None:
        self._find_containers = find_containers
        self.confidential = confidential
        self.shells = Shells()
        self.before: dict[str, Snapshot] = {}
        """What `read_before` has found, by service."""
        self._servers: dict[str, DatabaseServer] = {}
        self._problems: dict[str, str] = {}
        self.other_stores: dict[str, str] = {}
        """The kind of each store that cannot be read, by service."""
        self.reached_limits: dict[str, str] = {}
        """Why one of our own limits has ended a read, by service."""

    def read_each(self, jobs: Mapping[str, Callable[[], _Value]]) -> tuple[dict[str, _Value], dict[str, str]]:
        """As `gather`, for reads by service without which the run cannot pass."""
        with self.shells.kept():
            return gather(jobs, _READ_SECONDS * self.limit_factor, self.reached_limits)

    def read_before(self) -> None:
        """Find the databases, and read their schemas. A later call replaces the result."""
        self.before = {}
        self._servers = {}
        self._problems = {}
        self.reached_limits.clear()
        try:
            self._problems = self._expected()
            containers = self.containers()
        except read_errors() as error:
            self._problems = dict.fromkeys(self._problems, one_line(error))
            return
        processes, problems = self.read_each(
            {name: functools.partial(_processes, containers[name]) for name in containers}
        )
        self.other_stores = {name: kind for name in sorted(processes) if (kind := store_among(processes[name] or ()))}
        secrets = set(self.confidential)
        jobs: dict[str, Callable[[], tuple[DatabaseServer | None, Snapshot]]] = {
            name: functools.partial(log_in, containers[name], found, containers.values(), secrets, self.shells)
            for name in processes
            if (found := server_processes(processes[name] or ()))
        }
        others = [containers[name] for name in sorted(processes) if name not in jobs and processes[name] is not None]
        files, unsearched = self._sqlite_files(others, [containers[name] for name in jobs])
        limit = sqlite_files.MAX_FILES * self.limit_factor
        for name in (name for name in files if files[name][limit:]):
            self.reached_limits[name] = unsearched[name] = f"only {limit} of its SQLite files are read"
            del files[name][limit:]
        jobs |= {name: functools.partial(_without_server, containers[name], paths) for name, paths in files.items()}
        read, unread = self.read_each(jobs)
        self.before = {name: snapshot for name, (_, snapshot) in read.items()}
        self._servers = {name: server for name, (server, _) in read.items() if server}
        expected = {name: why for name, why in self._problems.items() if name not in read}
        self._problems = expected | problems | unsearched | unread

    def _sqlite_files(
        self, containers: Sequence[Container], servers: Iterable[Container]
    ) -> tuple[dict[str, list[str]], dict[str, str]]:
        """Return each service's files, and the problems. A shared file belongs to the first service that has it."""
        searched = {source for server in servers for source in sqlite_files.data_mounts(server).values()}
        jobs = {}
        for container in containers:
            own = sqlite_files.data_mounts(container)
            mounts = {path: source for path, source in own.items() if source not in searched}
            searched.update(mounts.values())
            if mounts:
                jobs[container.service] = functools.partial(sqlite_files.find_files, container, list(mounts))
        found, problems = self.read_each(jobs)
        owners: dict[str, tuple[str, str]] = {}
        for container in containers:
            for path in found.get(container.service, ()):
                owners.setdefault(sqlite_files.source_of(container, path), (container.service, path))
        files: dict[str, list[str]] = {}
        for name, path in owners.values():
            files.setdefault(name, []).append(path)
        return files, problems

    def table_names(self) -> dict[str, list[str]]:
        """Return the tables that `read_before` has found, without views, by service."""
        return {
            service: [name for tables in snapshot.values() for name, table in tables.items() if not table.is_view]
            for service, snapshot in self.before.items()
            if not self.is_schemaless(service)
        }

    def is_schemaless(self, service: str) -> bool:
        """Whether its collections appear with their first documents, and so say nothing of a migration."""
        return service in self._servers and self._servers[service].dialect == MONGODB

    def servers(self) -> dict[str, ServerSchema]:
        """Return each server that `read_before` has found, with its schema at that time."""
        return {name: ServerSchema(server, self.before[name]) for name, server in sorted(self._servers.items())}

    def unread(self) -> dict[str, str]:
        """Return why `read_before` could not read the others."""
        return dict(self._problems)

    def server_now(self, service: str) -> ServerSchema:
        """Return a server, whose container the release may have replaced, and its schema. Raises Unreadable."""
        found, problems = self.read_again([service])
        server, schema = found.get(service, (None, {}))
        if server is None:
            raise Unreadable(problems[service])
        return ServerSchema(server, schema)

    def _expected(self) -> dict[str, str]:
        """Return the services that should have a database, each with the note that it gets if none is found."""
        return {}

    def containers(self) -> dict[str, Container]:
        return {container.service: container for container in self._find_containers()}

    def read_again(
        self, services: Collection[str], *, is_quick: bool = False
    ) -> tuple[dict[str, tuple[DatabaseServer | None, Snapshot]], dict[str, str]]:
        """Return the current schemas of these services, and why the others could not be read.

        A quick read does not ask which databases exist, and fails if one was dropped.
        """
        try:
            containers = self.containers() if services else {}
        except read_errors() as error:
            return {}, dict.fromkeys(services, one_line(error))

        def read(name: str) -> tuple[DatabaseServer | None, Snapshot]:
            if name not in containers:
                raise Unreadable(f"{'its server' if name in self._servers else 'it'} is not running")
            if name not in self._servers:
                return _without_server(containers[name], self.before[name])
            server = dataclasses.replace(self._servers[name], container=containers[name])
            try:
                return server, server.read_schema(self.before[name] if is_quick else None)
            except Unreadable as error:
                raise type(error)(server.explain(error, set(self.confidential))) from None

        jobs = {name: functools.partial(read, name) for name in services}
        return gather(jobs, QUICK_SECONDS) if is_quick else self.read_each(jobs)


class StackSchemas(Schemas):
    """The schemas of a stack on a swarm."""

    def __init__(self, swarm: Swarm, namespace: str) -> None:
        super().__init__(functools.partial(stack_containers, swarm, namespace), swarm.confidential)
        self._swarm = swarm
        self._namespace = namespace
        self.limit_factor = swarm.limit_factor

    def _expected(self) -> dict[str, str]:
        why = _NOT_ENTERED if self._swarm.network is None else _NO_SERVER
        services = stack_services(self._swarm, self._namespace)
        databases = [service for service in services if _DATABASE_IMAGE.fullmatch(image_of(service["Spec"]))]
        return dict.fromkeys(map(short_name, databases), why)


def stack_containers(swarm: Swarm, namespace: str) -> list[Container]:
    """Return one container of each service that has a running task on a reachable node; none on an existing swarm."""
    if swarm.network is None:
        return []
    names = {service["ID"]: short_name(service) for service in stack_services(swarm, namespace)}
    nodes = {node_id: swarm.node(name) for name, node_id in swarm.node_ids().items()}
    found = {}
    for task in swarm.api.tasks(filters={"service": list(names)}) if names else ():
        node = nodes.get(task.get("NodeID", ""))
        if is_running(task) and node is not None and not node.is_down:
            name = names[task["ServiceID"]]
            found[name] = task_container(name, node, task, swarm.limit_factor)
    return list(found.values())


def task_container(service: str, node: SwarmNode, task: Mapping[str, Any], limit_factor: int = 1) -> Container:
    outer = None
    if isinstance(node, Node):
        outer = Container(node.name, node.container.client.api, node.container.id, limit_factor=limit_factor)
    return Container(service, node.client.api, task["Status"]["ContainerStatus"]["ContainerID"], outer, limit_factor)


def _processes(container: Container) -> list[tuple[str, str]] | None:
    """Return the processes, or None if the container has just ended."""
    try:
        image = container.details["Config"]["Image"]
        found = container.processes()
    except read_errors() as error:
        if is_gone(error):
            return None
        raise
    if not server_processes(found) and _DATABASE_IMAGE.fullmatch(image):
        raise Unreadable(_NO_SERVER)
    return found


def _without_server(container: Container, paths: Iterable[str]) -> tuple[None, Snapshot]:
    return None, {path: sqlite_files.read_copy(container, path, sqlite_catalog.tables_in) for path in paths}


def gather(
    jobs: Mapping[_Key, Callable[[], _Value]], seconds: float = _READ_SECONDS, limits: dict[_Key, str] | None = None
) -> tuple[dict[_Key, _Value], dict[_Key, str]]:
    """Run jobs side by side, and return their results and problems. One that hangs is left behind with its thread.

    `limits` also gets the problems that our own limits have caused.
    """
    slots = threading.Semaphore(_MAX_THREADS)

    def run(key: _Key) -> _Value:
        with slots:
            return jobs[key]()

    futures = {key: in_background(functools.partial(run, key), "schemas") for key in jobs}
    wait(futures.values(), seconds)
    results = {}
    problems = {}
    limits = {} if limits is None else limits
    for key, future in futures.items():
        if not future.done():
            problems[key] = limits[key] = f"it was not read within {seconds:g} s"
            continue
        try:
            results[key] = future.result()
        except read_errors() as error:
            problems[key] = one_line(error)
            if isinstance(error, LimitReached):
                limits[key] = problems[key]
    return results, problems

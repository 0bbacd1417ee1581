"""Reads the schemas of a stack's databases before and after a change, and compares them."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import re
import threading
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import wait
from typing import NamedTuple, TypeVar

from msgspec import structs

from pytest_swarm.analysis.audits.release.schema import (
    MAX_ROWS,
    LockWait,
    RewrittenTable,
    SchemaAudit,
    SchemaChange,
    TableUse,
    VanishedRows,
)
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service_spec import image_of
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.measure.observers.stack_tasks import short_name, stack_services
from pytest_swarm.runtime.background import in_background
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.database import sqlite_files
from pytest_swarm.stack.database.comparison import Snapshot, breaking_changes
from pytest_swarm.stack.database.container_access import Container, Unreadable, is_gone, read_errors
from pytest_swarm.stack.database.migration_watch import QUERY_SECONDS, MigrationWatch
from pytest_swarm.stack.database.probes import DatabaseProbe, ServerProbe, SqliteProbe
from pytest_swarm.stack.database.servers import DatabaseServer, log_in, server_processes
from pytest_swarm.stack.database.table_use import UseCounter

_READ_SECONDS = 30.0
_COUNT_SECONDS = 10.0
_MAX_THREADS = 6  # docker-py keeps ten connections
_NO_SERVER = "no server is running in it"
_NOT_ENTERED = "no command is run in the containers of an existing swarm"
_DATABASE_IMAGE = re.compile(r"(?:.*/)?(?:postgres(?:ql)?|postgis|pgvector|timescaledb|mysql|mariadb)(?:[:@].*)?")
_Key = TypeVar("_Key")
_Value = TypeVar("_Value")


class ServerSchema(NamedTuple):
    server: DatabaseServer
    schema: Snapshot


class Schemas:
    """The schemas of a stack. A database that cannot be read gets a note.

    `find_containers` returns one running container of each service. `confidential` values are masked in the notes.
    """

    def __init__(self, find_containers: Callable[[], Iterable[Container]], confidential: Collection[str]) -> None:
        self._find_containers = find_containers
        self._confidential = confidential
        self._forget()

    def _forget(self) -> None:
        self._before: dict[str, Snapshot] = {}
        self._servers: dict[str, DatabaseServer] = {}
        self._problems: dict[str, str] = {}
        self._period: _Period | None = None
        self._watches: dict[str, MigrationWatch] = {}
        self._earlier_locks: tuple[LockWait, ...] = ()
        self._vanished: list[VanishedRows] = []
        self._rewritten: list[RewrittenTable] = []
        self._unwatched: dict[str, str] = {}

    def read_before(self) -> None:
        self._forget()
        try:
            self._problems = self._expected()
            containers = self._containers()
        except read_errors() as error:
            self._problems = dict.fromkeys(self._problems, one_line(error))
            return
        processes, problems = _gather({name: functools.partial(_processes, containers[name]) for name in containers})
        jobs: dict[str, Callable[[], tuple[DatabaseServer | None, Snapshot]]] = {
            name: functools.partial(log_in, containers[name], found, containers.values(), set(self._confidential))
            for name, found in processes.items()
            if found
        }
        others = [containers[name] for name in sorted(processes) if processes[name] == []]
        files, unsearched = _sqlite_files(others, [containers[name] for name in jobs])
        jobs |= {name: functools.partial(_without_server, containers[name], paths) for name, paths in files.items()}
        read, unread = _gather(jobs)
        self._before = {name: snapshot for name, (_, snapshot) in read.items()}
        self._servers = {name: server for name, (server, _) in read.items() if server}
        expected = {name: why for name, why in self._problems.items() if name not in read}
        self._problems = expected | problems | unsearched | unread

    def table_names(self) -> dict[str, list[str]]:
        """Return the tables that `read_before` has found, without views, by service."""
        return {
            service: [name for tables in snapshot.values() for name, table in tables.items() if not table.is_view]
            for service, snapshot in self._before.items()
        }

    def servers(self) -> dict[str, ServerSchema]:
        """Return each server that `read_before` has found, with its schema at that time."""
        return {name: ServerSchema(server, self._before[name]) for name, server in sorted(self._servers.items())}

    def unread(self) -> dict[str, str]:
        """Return why `read_before` could not read the others."""
        return dict(self._problems)

    def server_now(self, service: str) -> ServerSchema:
        """Return a server, whose container the release may have replaced, and its schema. Raises Unreadable."""
        found, problems = self._read_again([service])
        server, schema = found.get(service, (None, {}))
        if server is None:
            raise Unreadable(problems[service])
        return ServerSchema(server, schema)

    @contextlib.contextmanager
    def watching_migration(self) -> Iterator[None]:
        """Count the rows around the block, and sample the locks during it. A later use adds to the result."""
        self._earlier_locks = self._locks()
        probes, problems = self._probes(self._before)
        watches = self._watches = {name: MigrationWatch(name, probe) for name, probe in probes.items()}
        _gather({name: watch.await_long_query for name, watch in watches.items()}, QUERY_SECONDS + _COUNT_SECONDS)
        counted, uncounted = _gather({name: watch.count_before for name, watch in watches.items()})
        self._unwatched = problems | uncounted
        try:
            with contextlib.ExitStack() as sampling:
                for name, watch in watches.items():
                    sampling.enter_context(watch.sampling_locks(functools.partial(self._probe_now, name)))
                yield
        except Exception:  # a failed migration may have deleted rows too, but an interruption must not wait
            self._count_after(counted)
            raise
        self._count_after(counted)

    @contextlib.contextmanager
    def counting_table_use(self) -> Iterator[None]:
        """Wrap the time after the migration in which only the old version runs. A later use replaces the result."""
        migrated, problems = self._read_again(self._servers, is_quick=True)
        period = self._period = _Period(problems)
        for name, (server, now) in migrated.items():
            changes = {change: _uncounted(change, now) for change in breaking_changes(name, self._before[name], now)}
            period.changes |= changes
            counted = [change for change, reason in changes.items() if not reason]
            for database in {change.database for change in counted}:
                assert server is not None
                tables = {change.table for change in counted if change.database == database}
                period.counters[name, database] = UseCounter(server, database, tables, set(self._confidential))
        _gather({key: counter.start for key, counter in period.counters.items()}, _COUNT_SECONDS)
        try:
            yield
        finally:
            _gather({key: counter.stop for key, counter in period.counters.items()}, _COUNT_SECONDS)

    def may_break_old_version(self) -> bool:
        """False only if `counting_table_use` has read every migrated schema, and has found no breaking change."""
        return self._period is None or bool(self._period.changes or self._period.problems)

    def row_counts(self) -> dict[str, int]:
        """Return the size of each table by its name, except for those that are unreadable or too large to count."""
        probes, _ = self._probes(self._before)
        counted, _ = _gather({name: probe.counts for name, probe in probes.items()}, _COUNT_SECONDS)
        rows = Counter[str]()
        for counts in counted.values():
            rows.update({table: count.rows for (_, table), count in counts.items() if count.rows is not None})
        return {table: count for table, count in rows.items() if count < MAX_ROWS}

    def compare(self) -> SchemaAudit | None:
        """Read the schemas again, and return what has changed since `read_before`; None without a database."""
        if not self._before and not self._problems:
            return None
        after, problems = self._read_again(self._before)
        changes: list[SchemaChange] = []
        for name, (_, schema) in sorted(after.items()):
            changes += breaking_changes(name, self._before[name], schema)
        if period := self._period:
            _gather({key: counter.settle for key, counter in period.counters.items()}, _COUNT_SECONDS)
            changes = [structs.replace(change, use=self._use_of(change, period)) for change in changes]
        gaps = {name: list(watch.gaps) for name, watch in self._watches.items() if watch.gaps}
        for name, why in self._unwatched.items():
            gaps.setdefault(name, []).append(f"its rows were not counted: {why}")
        return SchemaAudit(
            compared=tuple(sorted(after)),
            changes=tuple(changes),
            unchanged=tuple(name for name, (_, schema) in sorted(after.items()) if schema == self._before[name]),
            not_compared=self._problems | problems,
            vanished_rows=tuple(self._vanished),
            rewritten_tables=tuple(dict.fromkeys(self._rewritten)),
            locks=self._locks() if self._watches else None,
            not_watched={name: "; ".join(reasons) for name, reasons in gaps.items() if name in after},
        )

    def _locks(self) -> tuple[LockWait, ...]:
        return (*self._earlier_locks, *(lock for watch in self._watches.values() for lock in watch.locks))

    def _probes(self, services: Collection[str]) -> tuple[dict[str, DatabaseProbe], dict[str, str]]:
        try:
            containers = self._containers() if services else {}
        except read_errors() as error:
            return {}, dict.fromkeys(services, one_line(error))

        def probe(name: str) -> DatabaseProbe:
            if name not in self._servers:
                return SqliteProbe(containers[name], self._before[name])
            server = dataclasses.replace(self._servers[name], container=containers[name])
            return ServerProbe(server, self._before[name], set(self._confidential))

        probes = {name: probe(name) for name in sorted(services) if name in containers}
        return probes, {name: "it was not running" for name in services if name not in probes}

    def _probe_now(self, service: str) -> DatabaseProbe | None:
        probes, _ = self._probes([service])
        return probes.get(service)

    def _count_after(self, services: Collection[str]) -> None:
        probes, problems = self._probes(services)
        jobs = {name: functools.partial(self._watches[name].count_after, probe) for name, probe in probes.items()}
        found, uncounted = _gather(jobs)
        self._vanished += [rows for name in sorted(found) for rows in found[name]]
        self._rewritten += [table for name in sorted(found) for table in self._watches[name].rewritten]
        self._unwatched |= problems | uncounted

    def _expected(self) -> dict[str, str]:
        """Return the services that should have a database, each with the note that it gets if none is found."""
        return {}

    def _containers(self) -> dict[str, Container]:
        return {container.service: container for container in self._find_containers()}

    def _read_again(
        self, services: Collection[str], *, is_quick: bool = False
    ) -> tuple[dict[str, tuple[DatabaseServer | None, Snapshot]], dict[str, str]]:
        """A quick read does not ask which databases exist, and fails if one was dropped."""
        try:
            containers = self._containers() if services else {}
        except read_errors() as error:
            return {}, dict.fromkeys(services, one_line(error))

        def read(name: str) -> tuple[DatabaseServer | None, Snapshot]:
            if name not in containers:
                raise Unreadable(f"{'its server' if name in self._servers else 'it'} is not running")
            if name not in self._servers:
                return _without_server(containers[name], self._before[name])
            server = dataclasses.replace(self._servers[name], container=containers[name])
            try:
                return server, server.read_schema(self._before[name] if is_quick else None)
            except Unreadable as error:
                raise Unreadable(server.explain(error, set(self._confidential))) from None

        jobs = {name: functools.partial(read, name) for name in services}
        return _gather(jobs, _COUNT_SECONDS if is_quick else _READ_SECONDS)

    def _use_of(self, change: SchemaChange, period: _Period) -> TableUse:
        if change.service not in self._servers:
            return TableUse(reason="SQLite keeps no statistics")
        late = period.problems.get(change.service, "the change was made after the old version had run alone")
        if reason := period.changes.get(change, late):
            return TableUse(reason=reason)
        return period.counters[change.service, change.database].use_of(change.table)


@dataclasses.dataclass
class _Period:
    """The time in which only the old version runs."""

    problems: dict[str, str]
    """Why a service's schema was not read at its start."""
    changes: dict[SchemaChange, str] = dataclasses.field(default_factory=dict)
    """The changes at its start, each with the reason why no statistic covers it, or ""."""
    counters: dict[tuple[str, str], UseCounter] = dataclasses.field(default_factory=dict)
    """By service and database."""


class StackSchemas(Schemas):
    """The schemas of a stack on a swarm."""

    def __init__(self, swarm: Swarm, namespace: str) -> None:
        super().__init__(functools.partial(stack_containers, swarm, namespace), swarm.confidential)
        self._swarm = swarm
        self._namespace = namespace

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
            found[name] = Container(name, node.client.api, task["Status"]["ContainerStatus"]["ContainerID"])
    return list(found.values())


def _processes(container: Container) -> list[tuple[str, str]] | None:
    """Return the processes of a database server, or None if the container has just ended."""
    try:
        image = container.details["Config"]["Image"]
        found = server_processes(container)
    except read_errors() as error:
        if is_gone(error):
            return None
        raise
    if not found and _DATABASE_IMAGE.fullmatch(image):
        raise Unreadable(_NO_SERVER)
    return found


def _sqlite_files(
    containers: Sequence[Container], servers: Iterable[Container]
) -> tuple[dict[str, list[str]], dict[str, str]]:
    """Return each service's files, and the problems. A shared file belongs to the first service that mounts it."""
    searched = {source for server in servers for source in sqlite_files.data_mounts(server).values()}
    jobs = {}
    for container in containers:
        own = sqlite_files.data_mounts(container)
        mounts = {path: source for path, source in own.items() if source not in searched}
        searched.update(mounts.values())
        if mounts:
            jobs[container.service] = functools.partial(sqlite_files.find_files, container, list(mounts))
    found, problems = _gather(jobs)
    owners: dict[str, tuple[str, str]] = {}
    for container in containers:
        for path in found.get(container.service, ()):
            owners.setdefault(sqlite_files.source_of(container, path), (container.service, path))
    files: dict[str, list[str]] = {}
    for name, path in owners.values():
        if len(files.setdefault(name, [])) < sqlite_files.MAX_FILES:
            files[name].append(path)
        else:
            problems[name] = f"only {sqlite_files.MAX_FILES} of its SQLite files are read"
    return files, problems


def _without_server(container: Container, paths: Iterable[str]) -> tuple[None, Snapshot]:
    return None, sqlite_files.read_files(container, paths)


def _uncounted(change: SchemaChange, migrated: Snapshot) -> str:
    """Return why no statistic covers the changed table, or ""."""
    table = migrated.get(change.database, {}).get(change.table)
    if table is None:
        return "a table that is gone has no statistics"
    return "a view has no statistics" if table.is_view else ""


def _gather(
    jobs: Mapping[_Key, Callable[[], _Value]], seconds: float = _READ_SECONDS
) -> tuple[dict[_Key, _Value], dict[_Key, str]]:
    """Run jobs side by side, and return their results and problems. One that hangs is left behind with its thread."""
    slots = threading.Semaphore(_MAX_THREADS)

    def run(key: _Key) -> _Value:
        with slots:
            return jobs[key]()

    futures = {key: in_background(functools.partial(run, key), "schemas") for key in jobs}
    wait(futures.values(), seconds)
    results = {}
    problems = {}
    for key, future in futures.items():
        if not future.done():
            problems[key] = f"it was not read within {seconds:g} s"
            continue
        try:
            results[key] = future.result()
        except read_errors() as error:
            problems[key] = one_line(error)
    return results, problems

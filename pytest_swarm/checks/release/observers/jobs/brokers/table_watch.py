"""Watches the tables of a stack's databases through their probes, and keeps the queues and the effects of jobs."""

from __future__ import annotations

import contextlib
import dataclasses
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from pytest_swarm.checks.release.observers.jobs.brokers import table_queues
from pytest_swarm.checks.release.observers.jobs.brokers.broker_probe import BrokerProbe, Report
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Job
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueState
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.database import mongo_client
from pytest_swarm.stack.database.catalog import name_of
from pytest_swarm.stack.database.container_access import Container, read_errors
from pytest_swarm.stack.database.logins import MONGODB, POSTGRES
from pytest_swarm.stack.database.schemas import Schemas
from pytest_swarm.stack.database.servers import DatabaseServer
from pytest_swarm.stack.database.sqlite_files import source_of

MODULES = ("table_rows", "table_sources", mongo_client.__name__, "table_collections", "table_poller")
_MAX_DATABASES = 20
_NODE_PID = 1


class _Database(NamedTuple):
    service: str
    name: str
    """A database of PostgreSQL, or a file of SQLite. One client of MySQL or MongoDB reads all databases."""


class TableWatch:
    """The tables of a stack, for one release. It reads nothing until `start`. A failure only adds to `problems`."""

    def __init__(self, cluster: Cluster, schemas: Schemas | None) -> None:
        self._cluster = cluster
        self._schemas = schemas
        self._probes: dict[_Database, BrokerProbe] = {}
        self._queues: list[tuple[_Database, str]] = []
        self._period = 0.0
        self.started = 0.0
        self.is_searching = False
        self.problems: dict[str, str] = {}
        self.reached_limits: list[str] = []
        self._owners: dict[str, tuple[_Database, str]] = {}
        self.activity: dict[str, Activity] = {}
        """That of the latest `read`, by a name that is unique among the databases."""

    @property
    def names(self) -> list[str]:
        """The tables that are queues."""
        return [name_of(name) for _, name in self._queues]

    @property
    def on_servers(self) -> list[str]:
        """The queues that are not in a file."""
        servers = self._schemas.servers() if self._schemas else {}
        return [name_of(name) for database, name in self._queues if database.service in servers]

    def start(self) -> None:
        """Follow the rows of all tables, until `end_search`."""
        self.started = self._period = clock.now()
        databases = list(self._databases())
        most = math.ceil(_MAX_DATABASES * self._cluster.limit_factor)
        if databases[most:]:
            self.reached_limits.append(f"jobs are followed in only {most} of the {len(databases)} databases")
        for database in databases[:most]:
            with self._reading(database):
                container, source = self._source_of(database)
                node = next(node for node in self._cluster.nodes if node.client.api is container.api)
                self._probes[database] = BrokerProbe(container, node, MODULES)
                # The probe outlasts the container.
                self._probes[database].start({"source": source}, _NODE_PID)
        self.is_searching = bool(self._probes)

    def afresh(self) -> TableWatch:
        """Start a further watch, which follows all tables of today's schemas."""
        other = TableWatch(self._cluster, self._schemas)
        other.start()
        return other

    def note_pause(self, *, is_paused: bool) -> None:
        for database in self._probes:
            self._request(database, {"paused": is_paused})

    def mark(self) -> float:
        """Return a time that no later row precedes. A row has the time of the reading before it, so this reads."""
        now = clock.now()
        self._refresh(self._probes)
        return now

    def read(self) -> dict[str, Activity]:
        """Return what has happened to the followed tables, without those of a database that has had a problem."""
        self.activity = {}
        for database, report in self._refresh(self._probes).items():
            for name, activity in report.tables.items() if database.service not in self.problems else ():
                is_own = self._owners.get(name_of(name), (database, name)) == (database, name)
                shown = name_of(name if is_own else f"{database.service}/{database.name}/{name}")
                self._owners[shown] = database, name
                self.activity[shown] = activity
        return self.activity

    def search(self, *, has_other_queue: bool) -> bool:
        """Decide from the latest `read` which tables are queues, and return whether there is one."""
        queues = table_queues.queues_among(self.activity, has_other_queue=has_other_queue)
        self._queues = [self._owners[name] for name in queues]
        return bool(queues)

    def end_search(self, *, keeps_others: bool) -> None:
        """From now on, follow only the queues. `keeps_others` adds the tables that have only gained rows."""
        self.is_searching = False
        growing = [name for name, table in self.activity.items() if keeps_others and not table.deleted and table.added]
        followed = {*self._queues, *(self._owners[name] for name in growing if not self.activity[name].may_miss_rows)}
        for database in list(self._probes):
            if names := [name for owner, name in followed if owner == database]:
                self._request(database, {"follow": names, "queues": self._queues_in(database)})
            else:
                self._probes.pop(database).close()

    def begin_period(self) -> None:
        """Forget what has happened to the queues, and connect to each server's current container."""
        self._period = clock.now()
        servers = self._schemas.servers() if self._schemas else {}
        for database in (each for each in self._probes if each.service in servers):
            with self._reading(database):
                _, source = self._source_of(database)
                self._request(database, {"source": source})

    def refreshed(self) -> list[BrokerProbe]:
        """Return the probes of the queues, with their latest jobs."""
        if self.is_searching:
            return []
        with_queues = [database for database in self._probes if self._queues_in(database)]
        self._refresh(with_queues)
        return [self._probes[database] for database in with_queues]

    def queues(self) -> Iterator[tuple[str, str, QueueState]]:
        """Yield the service, the table and the state of each queue in this period."""
        for probe in self.refreshed():
            for name, jobs in _by_table(probe).items():
                yield probe.container.service, name, table_queues.state_of(jobs, self._period)

    def close(self) -> None:
        for probe in self._probes.values():
            probe.close()

    def _queues_in(self, database: _Database) -> list[str]:
        return [name for owner, name in self._queues if owner == database]

    def _databases(self) -> Iterator[_Database]:
        if self._schemas is None:
            return
        servers = self._schemas.servers()
        for service, snapshot in sorted(self._schemas.before.items()):
            if service in servers and servers[service].server.dialect != POSTGRES:
                yield _Database(service, "")
            else:
                yield from (_Database(service, name) for name, tables in snapshot.items() if tables)

    def _source_of(self, database: _Database) -> tuple[Container, dict[str, object]]:
        """Return the service's current container, and how a probe on its node reads the database."""
        assert self._schemas is not None
        container = self._schemas.containers().get(database.service)
        if container is None:
            raise RuntimeError("it is not running")
        known = self._schemas.servers().get(database.service)
        if known is None:
            return container, {"path": source_of(container, database.name)}
        if known.server.dialect == MONGODB:
            return container, dataclasses.replace(known.server, container=container).mongo_plan()
        client, environment = lasting_client(known.server, database.name)
        command = container.exec_command(client, environment)
        return container, {"dialect": known.server.dialect, "command": command, "environment": environment}

    def _refresh(self, databases: Iterable[_Database]) -> dict[_Database, Report]:
        return {database: self._request(database, {}) for database in databases}

    def _request(self, database: _Database, request: Mapping[str, object]) -> Report:
        with self._reading(database):
            report = self._probes[database].request(request)
            if report.unread:
                raise RuntimeError(report.unread)
            if report.is_full:
                self.reached_limits.append(f"the tables of {database.service} gain too many rows; lower the load")
                raise RuntimeError("its tables gain too many rows to follow them all")
            for name in () if self.is_searching else self._queues_in(database):
                if name in report.tables and report.tables[name].may_miss_rows:
                    raise RuntimeError(f"{name_of(name)} needs an integer primary key to show all its jobs")
            return report
        return Report()

    @contextlib.contextmanager
    def _reading(self, database: _Database) -> Iterator[None]:
        try:
            yield
        except read_errors() as error:
            self.problems.setdefault(database.service, one_line(error))


def lasting_client(server: DatabaseServer, database: str) -> tuple[list[str], dict[str, str]]:
    """Return the arguments and variables of a client that runs each statement at once, and continues after errors."""
    client, environment = server.command(database)
    options = ["--quiet"] if server.dialect == POSTGRES else ["--raw", "--unbuffered", "--force"]
    return [*client, *options], environment


def _by_table(probe: BrokerProbe) -> dict[str, list[Job]]:
    jobs = defaultdict(list)
    for job in probe.jobs.values():
        jobs[job.queue].append(job)
    return jobs

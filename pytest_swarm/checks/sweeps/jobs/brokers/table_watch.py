"""Watches the tables of a stack's databases through their probes, and keeps those that are queues."""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pytest_swarm.checks.sweeps.jobs.brokers import table_queues
from pytest_swarm.checks.sweeps.jobs.brokers.broker_probe import BrokerProbe, Report
from pytest_swarm.checks.sweeps.jobs.brokers.probe.job import Job
from pytest_swarm.checks.sweeps.jobs.brokers.states import QueueState
from pytest_swarm.checks.sweeps.jobs.brokers.table_queues import GrownTable, KnownRequests
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.database.catalog import name_of
from pytest_swarm.stack.database.container_access import Container, read_errors
from pytest_swarm.stack.database.logins import POSTGRES
from pytest_swarm.stack.database.schemas import Schemas
from pytest_swarm.stack.database.servers import DatabaseServer
from pytest_swarm.stack.database.sqlite_files import source_of

MODULES = ("table_rows", "table_sources", "table_poller")
_MAX_DATABASES = 6
_NODE_PID = 1


class _Database(NamedTuple):
    service: str
    name: str
    """A database of PostgreSQL, or a file of SQLite. One client of MySQL reads all databases."""


class SearchProgress(NamedTuple):
    """How far the search for queues is."""

    has_new_rows: bool
    has_queue: bool
    needs_time: bool


class TableWatch:
    """The tables of a stack, for one release. It reads nothing until `start`. A failure only adds to `problems`."""

    def __init__(self, cluster: Cluster, schemas: Schemas | None) -> None:
        self._cluster = cluster
        self._schemas = schemas
        self._probes: dict[_Database, BrokerProbe] = {}
        self._queues: list[tuple[_Database, str]] = []
        self._period = 0.0
        self.is_searching = False
        self.problems: dict[str, str] = {}
        self.undecided: list[str] = []
        """The tables that may be queues, as far as the search has shown."""
        self.unfollowed: list[str] = []
        """The tables whose new rows the search may have missed."""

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
        self._period = clock.now()
        databases = list(self._databases())
        for database in databases[_MAX_DATABASES:]:
            self.problems[database.service] = f"the tables of only {_MAX_DATABASES} databases are followed"
        for database in databases[:_MAX_DATABASES]:
            with self._reading(database):
                container, source = self._source_of(database)
                node = next(node for node in self._cluster.nodes if node.client.api is container.api)
                self._probes[database] = BrokerProbe(container, node, MODULES)
                # The probe outlasts the container.
                self._probes[database].start({"source": source}, _NODE_PID)
        self.is_searching = bool(self._probes)

    def search(self, traffic: KnownRequests, *, has_other_queue: bool) -> SearchProgress:
        """Decide again which tables are queues."""
        names = []
        tables = []
        self.unfollowed = []
        for database, probe in self._probes.items():
            report = self._request(database, {})
            self.unfollowed += map(name_of, report.unfollowed)
            jobs = _by_table(probe)
            for name, activity in report.tables.items():
                names.append((database, name))
                tables.append(GrownTable(jobs[name], activity))
        found = table_queues.search(tables, traffic, has_other_queue=has_other_queue)
        self._queues = [names[index] for index in found.queues]
        self.undecided = [name_of(names[index][1]) for index in found.undecided]
        return SearchProgress(any(table.jobs for table in tables), bool(found.queues), found.needs_time)

    def end_search(self) -> None:
        """From now on, follow only the queues that the latest search has found."""
        self.is_searching = False
        for database, probe in list(self._probes.items()):
            if queues := [name for owner, name in self._queues if owner == database]:
                self._request(database, {"queues": queues})
                probe.jobs = {number: job for number, job in probe.jobs.items() if job.queue in queues}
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
        for database in self._probes:
            self._request(database, {})
        return list(self._probes.values())

    def queues(self) -> Iterator[tuple[str, str, QueueState]]:
        """Yield the service, the table and the state of each queue in this period."""
        for probe in self.refreshed():
            for name, jobs in _by_table(probe).items():
                yield probe.container.service, name, table_queues.state_of(jobs, self._period)

    def close(self) -> None:
        for probe in self._probes.values():
            probe.close()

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
        client, environment = lasting_client(known.server, database.name)
        variables = [f"--env={name}" for name in environment]
        command = ["docker", "exec", "--interactive", *variables, container.id, *client]
        return container, {"dialect": known.server.dialect, "command": command, "environment": environment}

    def _request(self, database: _Database, request: Mapping[str, object]) -> Report:
        with self._reading(database):
            report = self._probes[database].request(request)
            if report.unread:
                raise RuntimeError(report.unread)
            if report.is_full:
                raise RuntimeError("its tables gain too many rows to follow them all")
            if report.unfollowed and not self.is_searching:
                raise RuntimeError(f"{name_of(report.unfollowed[0])} needs an integer primary key to show all its jobs")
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

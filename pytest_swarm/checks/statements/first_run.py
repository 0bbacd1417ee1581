"""Runs the old tests for the first time while the databases log statements, to find out which method they need."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import Future

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.probes.replay.recording import NoRequest, NothingRecorded, Sources, why_silent
from pytest_swarm.checks.release.schedules.side_by_side.control import Visit, record
from pytest_swarm.checks.release.stages.compose.backend import ComposeBackend
from pytest_swarm.checks.release.stages.runner.suite import Suite, SuiteRun
from pytest_swarm.checks.release.stages.stages import Stages
from pytest_swarm.checks.statements.capture import MysqlLog, PostgresLog, start_logging
from pytest_swarm.checks.statements.recording import SqlRecording
from pytest_swarm.measure.process import NOT_EXECUTABLE, NOT_FOUND
from pytest_swarm.runtime.background import in_background
from pytest_swarm.runtime.errors import message_of
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.database.container_access import read_errors


@dataclasses.dataclass(frozen=True)
class SuiteSql:
    """The SQL that each server received from tests that sent no HTTP request."""

    run: SuiteRun
    recordings: Mapping[str, SqlRecording]
    unreadable: Mapping[str, str]


class StatementLogs:
    """Records the SQL of all clients except the stack's services. A server that fails is listed in `unreadable`."""

    def __init__(self, backend: ComposeBackend) -> None:
        self.recordings: dict[str, SqlRecording] = {}
        self.unreadable: dict[str, str] = {}
        self._backend = backend
        self._servers = backend.schemas.servers()
        self._logs: dict[str, PostgresLog | MysqlLog] = {}
        self._stopping: Future[None] | None = None
        self._once = threading.Lock()
        known = backend.addresses() if self._servers else set()
        # A service that was restarting has its address only later.
        is_service = functools.cache(lambda host: host in known or host in backend.addresses())
        for name, (server, schema) in self._servers.items():
            recording = self.recordings[name] = SqlRecording(server.dialect, schema)
            with self._noting(name):
                self._logs[name] = start_logging(server, functools.partial(recording.read, is_service=is_service))

    def stop_soon(self) -> None:
        with self._once:
            if self._stopping is None:
                self._stopping = in_background(self._stop, "statement-logs")

    def stop(self) -> None:
        self.stop_soon()
        assert self._stopping is not None
        self._stopping.result()  # each of its queries has a time limit

    def read(self) -> dict[str, SqlRecording]:
        """Stop, and return the recordings of the servers that received any statement."""
        self.stop()
        for name in self._logs.keys() - self.unreadable.keys():
            with self._noting(name):
                self._logs[name].read()
        readable = (name for name in self.recordings if name not in self.unreadable)
        return {name: self.recordings[name] for name in readable if self.recordings[name].sent}

    def _stop(self) -> None:
        for name, log in self._logs.items():
            with self._noting(name):
                log.stop()

    @contextlib.contextmanager
    def _noting(self, name: str) -> Iterator[None]:
        try:
            yield
        except read_errors() as error:
            self.unreadable[name] = self._servers[name].server.explain(error, self._backend.confidential)


def first_run(
    backend: ComposeBackend,
    stages: Stages,
    sources: Sources,
    workload: LoadSettings,
    progress: Progress,
    dialect: Dialect,
) -> Visit | SuiteSql:
    """Return the recorded requests of the old tests or, if they send none, their SQL. Raises NothingRecorded."""
    if not sources.command:
        return record(stages, sources, workload, progress)
    with progress.durations.of("starting to log statements"):
        logs = StatementLogs(backend)
    if backend.no_entrance:
        progress("running the old tests")
        progress.clear()
        with progress.durations.of("running the old tests"):
            run = backend.run_tests(Suite(sources.command, sources.old_folder), "")
    else:
        try:
            visit = record(stages, dataclasses.replace(sources, on_request=logs.stop_soon), workload, progress)
        except NoRequest as error:
            run = error.run
        else:
            logs.stop()
            return visit
    with progress.durations.of("reading the statements"):
        if recordings := logs.read():
            return SuiteSql(run, recordings, logs.unreadable)
    silent = why_silent(run).render(dialect)
    if run.status in (NOT_FOUND, NOT_EXECUTABLE):
        raise NothingRecorded(silent)
    if backend.no_entrance:
        reason, *log = message_of(backend.no_entrance, dialect).splitlines()
        silent = f"the test command {ending_of(run)}, and could send no request: {reason}"
        raise NothingRecorded("\n".join([f"{silent}. {_why_no_sql(backend, logs)}", *log]))
    raise NothingRecorded(f"{silent}. {_why_no_sql(backend, logs)}")


def ending_of(run: SuiteRun) -> str:
    return "reached its time limit" if run.status is None else f"exited with {run.status}"


def _why_no_sql(backend: ComposeBackend, logs: StatementLogs) -> str:
    for name, why in (logs.unreadable or ({} if logs.recordings else backend.schemas.unread())).items():
        return f"In-process tests are judged by their SQL, but {name} cannot log that: {why}"
    if not logs.recordings:
        return "In-process tests need PostgreSQL, MySQL or MariaDB in the stack: their SQL cannot be read from SQLite"
    pooler = ", and through no pooler" if any(recording.of_services for recording in logs.recordings.values()) else ""
    return (
        f"It sent no SQL to {' or '.join(logs.recordings)} either: let in-process tests connect to that server, not to "
        f"SQLite or another one{pooler}"
    )

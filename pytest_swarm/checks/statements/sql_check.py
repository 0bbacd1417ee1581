"""Judges a migration by the SQL of the old tests: replays it before and after, and migrates their rows."""

from __future__ import annotations

import contextlib
import functools
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator

from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.analysis.audits.release.schema import SchemaChange, TableUse
from pytest_swarm.analysis.audits.release.services import Restart
from pytest_swarm.analysis.audits.release.skew import WHOLE_COMMAND
from pytest_swarm.analysis.audits.release.statements import ON_ROWS, FailedStatement, StatementsAudit
from pytest_swarm.analysis.log_errors import relevant_line
from pytest_swarm.checks.release.stages.compose.backend import ComposeBackend
from pytest_swarm.checks.schema.comparison import breaking_changes
from pytest_swarm.checks.schema.probes import ServerProbe
from pytest_swarm.checks.statements import replay
from pytest_swarm.checks.statements.first_run import StatementLogs, SuiteSql, ending_of
from pytest_swarm.checks.statements.judge import SqlBaseline, quoted
from pytest_swarm.checks.statements.shapes import Shape, bare
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.versions import START_SECONDS, CopyFailed, Probe
from pytest_swarm.stack.database.container_access import Unreadable, read_errors
from pytest_swarm.stack.database.schemas import ServerSchema

_REJECTIONS_SHOWN = 20
_NO_TABLES = (
    "the old version has no table there: run the tests on the application's server, and pass a --migrate that works "
    "in the old version too"
)


def is_intact(backend: ComposeBackend, sql: SuiteSql) -> bool:
    """Whether the tests have left the application's databases unchanged, so that the migration can run on them."""
    before = backend.schemas.servers()
    with contextlib.suppress(Unreadable):
        return not any(
            recording.has_changed_data or backend.schemas.server_now(name).schema != before[name].schema
            for name, recording in sql.recordings.items()
        )
    return False


class SqlCheck:
    """Tests a migration against the recorded SQL. `audits` returns the results so far, even after a failure."""

    def __init__(self, backend: ComposeBackend, sql: SuiteSql, progress: Progress) -> None:
        self._backend = backend
        self._sql = sql
        self._progress = progress
        self._servers = backend.schemas.servers()
        self._unreadable = dict(sql.unreadable)
        self._baselines: list[SqlBaseline] = []
        self._failures: list[FailedStatement] = []
        self._uses: dict[SchemaChange, TableUse] = {}
        self._changed: set[tuple[str, str]] = set()
        self._migration: set[Shape] = set()
        """The shapes of the migration's statements, if it wrote anything."""
        self._touched: set[str] = set()
        """The old tables that the migration changed or used."""
        self._rows: Counter[str] = Counter()
        """The number of rows in each table when the migration ran."""
        self._is_migrated = self._is_replayed = False

    def run(self, another_stack: Callable[[], contextlib.AbstractContextManager[ComposeBackend]]) -> None:
        """Replay the SQL before and after the migration. Raises OperationFailed and DeadlineExceeded."""
        with self._step("replaying the tests' SQL on the old schema"):
            for name in self._sql.recordings:
                with self._noting(name):
                    self._replay_on_old(name)
        if not any(baseline.judged for baseline in self._baselines):
            return
        with self._step("migrating"):
            self._count_rows(self._backend)
            read_logs = functools.cache(StatementLogs(self._backend).read)

            def mask(line: str) -> str:
                # This runs only after a failure, when the logs have the names that the migration used.
                return self._masked(line, (shape for recording in read_logs().values() for shape in recording.shapes))

            with self._backend.watching_migration():
                self._migrate(self._backend, mask)
            sent = [recording for name, recording in read_logs().items() if name in self._sql.recordings]
            self._is_migrated = bool(sent) and self._backend.declares_migration()
            self._migration = {shape for recording in sent if recording.has_changed_data for shape in recording.shapes}
        with self._step("replaying the tests' SQL on the new schema"):
            for name in self._servers:
                with self._noting(name):
                    self._replay_on_new(name)
        inserted = {shape.written for old in self._baselines for shape in old.judged if shape.verb == "INSERT"}
        if self._touched & inserted and not (self._failures or self._unreadable):
            with self._step("migrating the tests' rows in a second stack"), another_stack() as backend:
                self._migrate_rows(backend)

    def restart_old(self) -> Restart:
        with self._step("starting the old version on the new schema"):
            return self._backend.restart_old()

    def audits(self) -> Audits:
        audits = structs.replace(self._backend.audits(), statements=self._audit())
        if audits.schema is None:
            return audits
        changes = tuple(structs.replace(change, use=self._uses.get(change)) for change in audits.schema.changes)
        # No request waits for a lock here, so none is measured.
        return structs.replace(audits, schema=structs.replace(audits.schema, changes=changes, locks=None))

    def _replay_on_old(self, name: str) -> None:
        """Replay all statements on each of the application's databases, because the tests' own may have any name."""
        server, schema = _server_in(self._backend, name)
        if not schema:
            raise Unreadable(_NO_TABLES)
        for database, tables in schema.items():
            self._baselines.append(replay.on_old_schema(server, database, tables, self._sql.recordings[name]))

    def _migrate(self, backend: ComposeBackend, mask: Callable[[str], str] = str) -> None:
        backend.migrate(mask)
        if backend.layout.has_migration or backend.no_entrance:
            return
        try:  # it may migrate as it starts
            backend.start(is_new=True, with_back_ends=True).ready(Probe.of_origin(backend.origin), START_SECONDS)
        except CopyFailed as error:
            if error.has_exited:
                raise OperationFailed(f"the new version does not start: {mask(str(error))}") from None
            why = f"the new version may migrate as it starts, but {error}; pass --migrate"
            self._unreadable |= dict.fromkeys(self._sql.recordings, why)

    def _migrate_rows(self, backend: ComposeBackend) -> None:
        """Migrate the tests' rows in a second stack. In the first one, they would collide with the replay's rows."""
        used = [baseline for baseline in self._baselines if baseline.judged]
        for baseline in used:
            name = baseline.service
            with self._noting(name):
                server, _ = _server_in(backend, name)
                replay.fill(server, baseline, self._sql.recordings[name], self._touched)
        self._count_rows(backend)
        try:
            self._migrate(backend)
        except OperationFailed as error:
            log = [line for run in backend.release_audit().migrations for line in run.log] or [str(error)]
            reason = self._masked(relevant_line(log) or log[-1], self._migration)
            self._failures.append(FailedStatement(service=used[0].service, statement=ON_ROWS, error=reason))

    def _masked(self, line: str, statements: Iterable[Shape]) -> str:
        """Mask the values in a line of a migration's log. The names in the old schema and the `statements` remain."""
        baseline = next(baseline for baseline in self._baselines if baseline.judged)
        return baseline.masked(line, " ".join(shape.text for shape in statements))

    def _count_rows(self, backend: ComposeBackend) -> None:
        for server, schema in backend.schemas.servers().values():
            # The migration's `DatabaseWatch` counts the same rows, and reports an error.
            with contextlib.suppress(*read_errors()):
                for (_, table), count in ServerProbe(server, schema, ()).counts().items():
                    self._rows[bare(table)] = max(self._rows[bare(table)], count.rows or 0)

    def _replay_on_new(self, name: str) -> None:
        server, new = self._backend.schemas.server_now(name)
        old = self._servers[name].schema
        self._changed |= {(name, database) for database in {*old, *new} if old.get(database) != new.get(database)}
        changes = list(breaking_changes(name, old, new))
        for baseline in (old for old in self._baselines if old.service == name and old.judged):
            tables = new.get(baseline.database, {})
            own = [change for change in changes if change.database == baseline.database]
            self._failures += replay.on_new_schema(server, baseline, self._sql.recordings[name], tables, own)
            self._uses |= {change: baseline.use_of(change, tables) for change in own}
            self._touched |= {bare(table) for table, before in baseline.tables.items() if tables.get(table) != before}
            self._touched.update(*map(baseline.tables_in, self._migration))
            self._is_replayed = True

    def _audit(self) -> StatementsAudit:
        recordings = self._sql.recordings.values()
        run = self._sql.run
        used = [baseline for baseline in self._baselines if baseline.judged]
        judged = {shape: tables for baseline in used for shape, tables in baseline.judged.items()}
        rejections = _rejections(used or self._baselines, judged)
        is_elsewhere = self._changed.isdisjoint((baseline.service, baseline.database) for baseline in used)
        cases = [case for case in run.cases if case.name != WHOLE_COMMAND]
        return StatementsAudit(
            sent=sum(recording.sent for recording in recordings),
            of_setup=sum(recording.of_setup for recording in recordings),
            omitted=dict(sum((recording.omitted for recording in recordings), Counter[str]())),
            judged=len(judged),
            rejected=len(rejections),
            rejections=tuple(rejections.values())[:_REJECTIONS_SHOWN],
            tables=len({table for baseline in used for table in baseline.tables}),
            tables_used=len({table for tables in judged.values() for table in tables}),
            tables_written=len({shape.written for shape in judged} - {""}),
            without_rows=len(judged.keys() - {shape for old in used for shape in old.judged.keys() - old.without_rows}),
            migrated_rows={table: self._rows[table] for table in sorted(self._touched & self._rows.keys())},
            tests=len(cases),
            tests_passed=sum(case.outcome is Outcome.PASSED for case in cases),
            tests_failure="" if run.status == 0 else f"the test command {ending_of(run)}",
            is_replayed=self._is_replayed,
            is_migrated=self._is_migrated or bool(self._changed),
            has_new_schema=bool(self._changed),
            unused_databases=tuple(sorted(map("/".join, self._changed))) if is_elsewhere else (),
            unreadable=self._unreadable,
            failures=tuple(failure for failure in self._failures if not failure.doubt),
            inconclusive=tuple(failure for failure in self._failures if failure.doubt),
        )

    def _step(self, name: str) -> contextlib.AbstractContextManager[object]:
        self._progress(name)
        return self._progress.durations.of(name)

    @contextlib.contextmanager
    def _noting(self, name: str) -> Iterator[None]:
        try:
            yield
        except read_errors() as error:
            server, _ = self._servers.get(name, (None, None))
            self._unreadable[name] = server.explain(error, self._backend.confidential) if server else one_line(error)


def _server_in(backend: ComposeBackend, name: str) -> ServerSchema:
    """Return a database server with its schema. Raises Unreadable."""
    servers = backend.schemas.servers()
    if name not in servers:
        raise Unreadable(backend.schemas.unread().get(name, "it did not start again"))
    return servers[name]


def _rejections(baselines: Iterable[SqlBaseline], judged: Collection[Shape]) -> dict[Shape, FailedStatement]:
    return {
        shape: FailedStatement(
            service=baseline.service, statement=quoted(shape), error=error, doubt="it fails on the old schema"
        )
        for baseline in baselines
        for shape, error in baseline.rejected().items()
        if shape not in judged
    }

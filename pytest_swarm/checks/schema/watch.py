"""Observes what a release does to the schemas, rows and locks of a stack's databases."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import math
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import TypeVar

from msgspec import structs

from pytest_swarm.analysis.audits.release.schema import (
    LockWait,
    RewrittenTable,
    SchemaAudit,
    SchemaChange,
    TableUse,
    VanishedRows,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema.comparison import breaking_changes
from pytest_swarm.checks.schema.housekeeping import Rerelease, is_housekeeping, is_like
from pytest_swarm.checks.schema.migration_watch import QUERY_SECONDS, MigrationWatch, first_and_more
from pytest_swarm.checks.schema.probes import DatabaseProbe, probes_of
from pytest_swarm.checks.schema.row_counts import Counts
from pytest_swarm.checks.schema.row_history import Reading, rewritten_values, stranded_rows, vanished_rows
from pytest_swarm.checks.schema.table_use import UseCounter
from pytest_swarm.stack.database.schemas import QUICK_SECONDS, Schemas, gather
from pytest_swarm.stack.database.snapshot import Snapshot

_FRESH_SECONDS = 0.5
"""How long a reading may stand in for a new one."""
_Value = TypeVar("_Value")


class DatabaseWatch:
    """Compares the databases with what `Schemas.read_before` has found. The methods are in call order."""

    def __init__(self, schemas: Schemas) -> None:
        self._schemas = schemas
        self._period: _Period | None = None
        self._watches: dict[str, MigrationWatch] = {}
        self._earlier_locks: tuple[LockWait, ...] = ()
        self._readings: dict[str, list[Reading]] = defaultdict(list)
        self._unread_steps: dict[str, State] = {}
        """For each service, a step that has ended since its last reading."""
        self._reusable_until = -math.inf
        self._rewritten: list[RewrittenTable] = []
        self._unwatched: dict[str, str] = {}
        self._given_up: dict[str, str] = {}
        self.housekeeping: list[VanishedRows] = []
        """The losses that a release of the old version has too."""
        self.of_users: list[VanishedRows] = []
        """Those that the release does not have without the load's users."""

    @contextlib.contextmanager
    def watching_migration(self, step: State = State.MIGRATION) -> Iterator[None]:
        """Count the rows around a step that may migrate, and sample its locks. A later use adds to the result."""
        self._earlier_locks = self._locks()
        probes, problems = self._probes(self._schemas.before)
        watches = self._watches = {name: MigrationWatch(name, probe) for name, probe in probes.items()}
        gather({name: watch.await_long_query for name, watch in watches.items()}, QUERY_SECONDS + QUICK_SECONDS)
        earlier = {name: readings[-1].counts for name, readings in self._readings.items() if readings}
        jobs = {name: functools.partial(watch.count_before, earlier.get(name)) for name, watch in watches.items()}
        counted, uncounted = self._read_each(jobs)
        for name, readings in counted.items():
            for counts in readings:
                self._add_reading(name, counts)
        self._unwatched = problems | uncounted
        try:
            with contextlib.ExitStack() as sampling:
                for name, watch in watches.items():
                    sampling.enter_context(watch.sampling_locks(functools.partial(self._probe_now, name)))
                yield
        except Exception:  # a failed migration may have deleted rows too, but an interruption must not wait
            self._count_after(counted, step)
            raise
        self._count_after(counted, step)

    @contextlib.contextmanager
    def counting_table_use(self) -> Iterator[None]:
        """Wrap the time after the migration in which only the old version runs. A later use replaces the result."""
        migrated, problems = self._schemas.read_again(self._schemas.servers(), is_quick=True)
        period = self._period = _Period(problems)
        for name, (server, now) in migrated.items():
            changes = {
                change: _uncounted(change, now) for change in breaking_changes(name, self._schemas.before[name], now)
            }
            period.changes |= changes
            for database, tables in now.items():
                before = self._schemas.before[name].get(database, {})
                if changed := [
                    key for key in before if key in tables and before[key] != tables[key] and not tables[key].is_view
                ]:
                    assert server is not None
                    period.counters[name, database] = UseCounter(
                        server, database, changed, set(self._schemas.confidential)
                    )
        gather({key: counter.start for key, counter in period.counters.items()}, QUICK_SECONDS)
        try:
            yield
        finally:
            stop = functools.partial(UseCounter.stop, may_wait=bool(period.changes))
            gather({key: functools.partial(stop, each) for key, each in period.counters.items()}, QUICK_SECONDS)

    def may_break_old_version(self) -> bool:
        """Return True unless `counting_table_use` has read every migrated schema, and found no breaking change."""
        return self._period is None or bool(self._period.changes or self._period.problems)

    def read_rows(self, step: State | None = None) -> None:
        """Add a reading of each service's rows. `step` is the step of the release that has just ended, if any."""
        if step is None and time.monotonic() < self._reusable_until:
            return
        if step is not None:
            self._unread_steps |= dict.fromkeys(self._schemas.before, step)
        probes, _ = self._probes(self._schemas.before)
        counted, _ = self._read_each({name: probe.counts for name, probe in probes.items()})
        for name, counts in counted.items():
            self._add_reading(name, counts)

    def expire_reading(self) -> None:
        """Make the next `read_rows` read the databases, however fresh the last reading is."""
        self._reusable_until = -math.inf

    def row_counts(self) -> dict[str, int]:
        """Return the size of each table in the last reading, omitting those that are unreadable."""
        rows = Counter[str]()
        for name, readings in self._readings.items():
            counts = readings[-1].counts if readings and name not in self._unread_steps else {}
            rows.update({table: count.rows for (_, table), count in counts.items() if count.rows is not None})
        return dict(rows)

    def tables_with_turnover(self) -> set[str]:
        """Return the tables whose last reading lacks a row of an earlier one."""
        return {
            name[1]
            for service, readings in self._readings.items()
            for name, now in self._latest(service).items()
            if any(now.lacks_row_of(reading.counts.get(name, now)) for reading in readings)
        }

    def deletions(self) -> list[VanishedRows]:
        """Return the losses whose table or column still exists. Only those may have another cause than the release."""
        return [each for each in self._vanished() if not each.is_dropped]

    def housekeeping_in(self, control: Rerelease) -> list[VanishedRows]:
        return [each for each in self.deletions() if is_housekeeping(each, self._readings[each.service], control)]

    def compare(self) -> SchemaAudit | None:
        """Read the schemas again, and return what has changed since `read_before`; None without a database."""
        if not (self._schemas.before or self._schemas.unread() or self._schemas.other_stores):
            return None
        after, problems = self._schemas.read_again(self._schemas.before)
        changes: list[SchemaChange] = []
        for name, (_, schema) in sorted(after.items()):
            changes += breaking_changes(name, self._schemas.before[name], schema)
        uses: list[tuple[str, TableUse]] = []
        if period := self._period:
            gather({key: counter.settle for key, counter in period.counters.items()}, QUICK_SECONDS)
            changes = [structs.replace(change, use=self._use_of(change, period)) for change in changes]
            uses = [(table, each.use_of(table)) for each in period.counters.values() for table in sorted(each.tables)]
        if vanished := self._vanished():
            self.read_rows()  # a table that goes on losing rows does so without the release
            vanished = self._vanished()
        gaps = {name: list(watch.gaps) for name, watch in self._watches.items() if watch.gaps}
        for name, why in self._unwatched.items():
            gaps.setdefault(name, []).append(f"its rows were not counted: {why}")
        for name, readings in self._readings.items():
            counts = [(table, count) for reading in readings for (_, table), count in reading.counts.items()]
            if tables := {table for table, count in counts if count.rows and count.sample is None}:
                gap = f"the rows of {first_and_more(tables)} were only counted, because their values were unreadable"
                gaps.setdefault(name, []).append(gap)
        for name, step in self._unread_steps.items():
            if name not in self._unwatched:
                gaps.setdefault(name, []).append(f"its rows could not be read after the {step}")
        return SchemaAudit(
            compared=tuple(sorted(after)),
            changes=tuple(change.given(vanished) for change in changes),
            unchanged=tuple(name for name in sorted(after) if self._is_unchanged(name, after[name][1], changes)),
            unread_stores=self._schemas.other_stores,
            not_compared=self._schemas.unread() | problems,
            unread_tables=tuple(table for table, use in uses if use.read is False),
            uninserted_tables=tuple(table for table, use in uses if use.lacks_inserts),
            vanished_rows=vanished,
            housekeeping=tuple(self.housekeeping),
            stranded_rows=tuple(
                rows for name, readings in sorted(self._readings.items()) for rows in stranded_rows(name, readings)
            ),
            rewritten_values=tuple(
                each for name, readings in sorted(self._readings.items()) for each in rewritten_values(name, readings)
            ),
            rewritten_tables=tuple(dict.fromkeys(self._rewritten)),
            locks=None if all(map(self._schemas.is_schemaless, self._watches)) else self._locks(),
            not_watched={name: "; ".join(reasons) for name, reasons in gaps.items() if name in after},
            reached_limits=tuple(f"the data of {name}: {why}" for name, why in self._schemas.reached_limits.items()),
        )

    def _is_unchanged(self, service: str, schema: Snapshot, changes: Iterable[SchemaChange]) -> bool:
        if self._schemas.is_schemaless(service):
            return all(change.service != service for change in changes)
        return schema == self._schemas.before[service]

    def _read_each(self, jobs: Mapping[str, Callable[[], _Value]]) -> tuple[dict[str, _Value], dict[str, str]]:
        """A read that has reached a limit may still run in its server, so further ones would overload it."""
        found, problems = self._schemas.read_each({name: jobs[name] for name in jobs if name not in self._given_up})
        self._given_up |= {name: why for name, why in problems.items() if name in self._schemas.reached_limits}
        return found, problems | {name: why for name, why in self._given_up.items() if name in jobs}

    def _latest(self, service: str) -> Counts:
        return readings[-1].counts if (readings := self._readings.get(service)) else {}

    def _add_reading(self, service: str, counts: Counts) -> None:
        # The readings share the tables that have not changed, which are most.
        earlier = self._latest(service)
        counts = {name: earlier[name] if earlier.get(name) == count else count for name, count in counts.items()}
        self._readings[service].append(Reading(counts, self._unread_steps.pop(service, None)))
        self._reusable_until = time.monotonic() + _FRESH_SECONDS

    def _vanished(self) -> tuple[VanishedRows, ...]:
        found = (rows for name, each in sorted(self._readings.items()) for rows in vanished_rows(name, each))
        found = (rows for rows in found if rows not in self.of_users)
        return tuple(rows for rows in found if not any(is_like(rows, excused) for excused in self.housekeeping))

    def _locks(self) -> tuple[LockWait, ...]:
        return (*self._earlier_locks, *(lock for watch in self._watches.values() for lock in watch.locks))

    def _probes(self, services: Collection[str]) -> tuple[dict[str, DatabaseProbe], dict[str, str]]:
        return probes_of(self._schemas, {name: self._latest(name) for name in services})

    def _probe_now(self, service: str) -> DatabaseProbe | None:
        probes, _ = self._probes([service])
        return probes.get(service)

    def _count_after(self, services: Collection[str], step: State) -> None:
        probes, problems = self._probes(services)
        jobs = {name: functools.partial(self._watches[name].count_after, probe) for name, probe in probes.items()}
        found, uncounted = self._read_each(jobs)
        self._unread_steps |= dict.fromkeys(services, step)
        for name, counts in found.items():
            self._add_reading(name, counts)
        self._rewritten += [table for name in sorted(found) for table in self._watches[name].rewritten]
        self._unwatched |= problems | uncounted

    def _use_of(self, change: SchemaChange, period: _Period) -> TableUse:
        if change.service not in self._schemas.servers():
            return TableUse(reason="SQLite keeps no statistics")
        late = period.problems.get(change.service, "the change was made after the old version had run alone")
        if reason := period.changes.get(change, late):
            return TableUse(reason=reason)
        return period.counters[change.service, change.database].use_of(change.table)


@dataclasses.dataclass
class _Period:
    """The time in which only the old version runs."""

    problems: dict[str, str]
    """Why a service's schema was not read at the start of the period."""
    changes: dict[SchemaChange, str] = dataclasses.field(default_factory=dict)
    """The schema changes at the start of the period, each with the reason why no statistic covers it, or ""."""
    counters: dict[tuple[str, str], UseCounter] = dataclasses.field(default_factory=dict)
    """The counters by service and database."""


def _uncounted(change: SchemaChange, migrated: Snapshot) -> str:
    """Return why no statistic covers the changed table, or ""."""
    table = migrated.get(change.database, {}).get(change.table)
    if table is None:
        return "a table that is gone has no statistics"
    return "a view has no statistics" if table.is_view else ""

"""The changes of a database schema that can break the old version, and what its migration did. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Literal

from msgspec import Meta, Struct, field, structs

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.stalls import delays_between
from pytest_swarm.analysis.findings import Code, FindingKind, RunFinding, Severity
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.log_errors import without_message
from pytest_swarm.analysis.metrics import LOCK_KEY
from pytest_swarm.runtime.messages import counted

Kind = Literal[
    "table-dropped",
    "table-renamed",
    "column-dropped",
    "column-renamed",
    "required-column-added",
    "column-made-required",
    "type-narrowed",
    "type-changed",
    "constraint-added",
    "unique-dropped",
]

UPSERT_ERROR = "ON CONFLICT"
"""The error of an upsert that lacks its index names neither that nor the table."""
_TABLES_SHOWN = 5
_MIN_BLOCKED_SECONDS = 1.0
_MESSAGES: Mapping[Kind, str] = {
    "table-dropped": "table {table} was dropped",
    "table-renamed": "table {table} was renamed to {detail}",
    "column-dropped": "column {table}.{column} was dropped",
    "column-renamed": "column {table}.{column} was renamed to {detail}",
    "required-column-added": "new column {table}.{column} is required and has no default",
    "column-made-required": "column {table}.{column} became required",
    "type-narrowed": "column {table}.{column} was narrowed {detail}",
    "type-changed": "column {table}.{column} changed its type {detail}",
    "constraint-added": "table {table} has the new constraint {constraint}: {detail}",
    "unique-dropped": "the unique index {constraint} of {table} was dropped or replaced: {detail}",
}
_USES: Mapping[tuple[bool | None, bool | None], str] = {
    (True, True): "the old version read it and wrote to it",
    (True, False): "the old version read it, but did not write to it",
    (False, True): "the old version wrote to it, but did not read it",
    (False, False): "not tested: the old version did not use this table",
    (True, None): "the old version read it; whether it wrote to it is unknown: {}",
    (None, True): "the old version wrote to it; whether it read it is unknown: {}",
    (False, None): "the old version did not read it; whether it wrote to it is unknown: {}",
    (None, False): "the old version did not write to it; whether it read it is unknown: {}",
    (None, None): "whether the old version used this table is unknown: {}",
}
_FAILURES_UNCOUNTED = "the statistics omit statements that fail"
_MENTIONS_COLUMN = re.compile(r"\b(?:column|field)\b", re.IGNORECASE)


class SchemaFinding(FindingKind):
    SCHEMA_NOT_COMPARED = Severity.NOTE, "the schema of {service} was not compared: {reason}"
    MIGRATION_NOT_WATCHED = Severity.NOTE, "the database {service} was not fully checked: {reason}"
    STORE_NOT_READ = Severity.NOTE, "the data in {service} was not read: {kind} is not supported"
    HOUSEKEEPING = (
        Severity.NOTE,
        "the release deletes data of {tables}, as the old version's own migration or start does",
    )
    TABLE_REWRITTEN = (
        Severity.CAVEAT,
        "the migration rewrites {tables} under an exclusive lock, which blocks queries for as long as production's "
        "rows take to copy: add a new column, and fill it in batches",
    )


class TableUse(Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    """What the old version did with a table after the migration, by the database's statistics or the tests' SQL."""

    read: Annotated[bool | None, Meta(description="Absent if unknown.")] = None
    written: Annotated[bool | None, Meta(description="Absent if unknown.")] = None
    lacks_inserts: Annotated[bool, Meta(description="Whether it is known that no row was inserted.")] = False
    reason: Annotated[str, Meta(description="Why `read` or `written` is unknown, or misleading.")] = ""
    statements: Annotated[
        int | None,
        Meta(description="How many distinct statements used the column; if present, all fields are about the column."),
    ] = None

    def __str__(self) -> str:
        if self.statements is None:
            return _USES[self.read, self.written].format(self.reason)
        verb = "only read" if self.read and not self.written else "used"
        noun = "statements" if self.statements > 1 else "statement"
        used = f"{self.statements or 'no'} {noun} of the old tests {verb} it"
        return f"{used}, but {self.reason}" if self.reason else used

    def despite_failures(self) -> TableUse:
        """Withdraw the claims that the table was not used."""
        if False not in (self.read, self.written):
            return structs.replace(self, lacks_inserts=False)
        return TableUse(read=self.read or None, written=self.written or None, reason=_FAILURES_UNCOUNTED)


class SchemaChange(Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    """A change of a schema that can break code that was written for the earlier one."""

    kind: Kind
    service: Annotated[str, Meta(description="The service that runs the database server, or mounts the SQLite file.")]
    database: Annotated[str, Meta(description="Its name, or the path of the SQLite file.")]
    table: Annotated[str, Meta(description="Prefixed with its PostgreSQL schema, unless that is `public`.")]
    column: str = ""
    constraint: str = ""
    detail: Annotated[str, Meta(description="The new name, both types, or the constraint's definition.")] = ""
    is_in_exception: Annotated[bool, Meta(description="Whether a logged exception names it.")] = False
    use: Annotated[TableUse | None, Meta(description="Absent unless the old version ran alone after a migration.")] = (
        None
    )

    def __str__(self) -> str:
        fields = {"table": self.table, "column": self.column, "constraint": self.constraint, "detail": self.detail}
        return _MESSAGES[self.kind].format_map(fields)

    def given(self, vanished: Iterable[VanishedRows]) -> SchemaChange:
        """Withdraw the guess of a rename if the data has not moved."""
        own = (self.service, self.database, self.table, self.column)
        is_lost = any(own == (each.service, each.database, each.table, each.column) for each in vanished)
        if not (is_lost and self.kind in ("table-renamed", "column-renamed")):
            return self
        return structs.replace(self, kind="column-dropped" if self.column else "table-dropped", detail="")

    def with_use(self) -> str:
        """Describe the change and its table's use. An exception that names the change already proves the use."""
        return f"{self}; {self.use}" if self.use and not self.is_in_exception else str(self)


class VanishedRows(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The rows of a table, or the values of a column, that are nowhere after a step of the release."""

    service: str
    database: str
    table: str
    before: int
    after: int
    step: State = State.MIGRATION
    gone: Annotated[int, Meta(description="How many of the followed rows, which are a sample in a large table.")] = 0
    column: Annotated[str, Meta(description="If not empty, the numbers count its values in the followed rows.")] = ""
    is_dropped: Annotated[bool, Meta(description="Whether the table or the column no longer exists.")] = False

    @property
    def subject(self) -> str:
        return f"{self.table}.{self.column}" if self.column else self.table

    @property
    def rows(self) -> int:
        """At least so many are gone."""
        return self.gone if self.is_dropped else max(self.before - self.after, self.gone)

    def __str__(self) -> str:
        had = counted(self.before, "value" if self.column else "row")
        if self.is_dropped:
            return f"{self.subject} was dropped, and at least {self.gone} of its {had} are nowhere else"
        if self.column:
            return f"at least {self.rows} of the {had} of {self.subject} were emptied or set to one constant"
        if self.after >= self.before:
            return f"{self.table} has other rows in place of at least {self.gone}"
        return f"{self.table} went from {had} to {self.after}"


class StrandedRows(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The rows that the old version wrote after the migration had copied their table to its successor."""

    service: str
    database: str
    table: str
    rows: Annotated[int, Meta(description="In a large table, only the last few hundred are counted.")]
    successor: str

    def __str__(self) -> str:
        written = f"after the migration, the old version wrote {counted(self.rows, 'row')} to {self.table}"
        return f"{written}, but the new version uses {self.successor}, which lacks them"


class RewrittenValues(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A column whose values the migration has changed. That is no harm in itself."""

    service: str
    database: str
    table: str
    column: str
    rows: Annotated[int, Meta(description="How many of the followed rows, which are a sample in a large table.")]

    def __str__(self) -> str:
        return f"the migration changed {self.table}.{self.column} in at least {self.rows} rows"


class RewrittenTable(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A table whose rows the server copied to new files during the migration, under an exclusive lock."""

    service: str
    database: str
    table: Annotated[str, Meta(description="Its name after the migration.")]


class LockWait(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A period of the migration in which statements waited for its lock, according to the database."""

    service: str
    started: Annotated[float, Meta(description="In seconds since the epoch.")]
    finished: float
    table: Annotated[str, Meta(description="Or the path of the SQLite file; absent if unknown.")] = ""
    statement: Annotated[str, Meta(description="What the blocking session ran, without its values.")] = ""
    behind: Annotated[str, Meta(description="The statement for which that session was itself waiting.")] = ""


class BlockedRoute(Struct, frozen=True, forbid_unknown_fields=True):
    """The longest wait of a route's requests that a lock in the database confirms."""

    route: str
    seconds: float
    lock: LockWait

    def __str__(self) -> str:
        return f"{self.route} waited {self.seconds:.1f} s for a lock on {self.lock.table or self.lock.service}"


class SchemaAudit(Audit, frozen=True, kw_only=True):
    """The changes of a database schema that can break the old version, and what its migration did."""

    compared: Annotated[tuple[str, ...], Meta(description="The services whose schemas were compared.")] = ()
    changes: Annotated[tuple[SchemaChange, ...], Meta(description="Those in an exception come first.")] = ()
    not_compared: Annotated[dict[str, str], Meta(description="Why a service's schema could not be read.")] = field(
        default_factory=dict
    )
    unchanged: Annotated[tuple[str, ...], Meta(description="The services whose schemas are as before.")] = ()
    unread_stores: Annotated[dict[str, str], Meta(description="The kind of each other store, by service.")] = field(
        default_factory=dict
    )
    unread_tables: Annotated[tuple[str, ...], Meta(description="Changed, but never read by the old version.")] = ()
    uninserted_tables: Annotated[tuple[str, ...], Meta(description="Changed, but without an insert by it.")] = ()
    vanished_rows: tuple[VanishedRows, ...] = ()
    housekeeping: Annotated[
        tuple[VanishedRows, ...], Meta(description="The losses that the old version's own release has too.")
    ] = ()
    stranded_rows: tuple[StrandedRows, ...] = ()
    rewritten_values: tuple[RewrittenValues, ...] = ()
    rewritten_tables: tuple[RewrittenTable, ...] = ()
    locks: Annotated[tuple[LockWait, ...] | None, Meta(description="Null if no migration was watched.")] = None
    blocked: Annotated[tuple[BlockedRoute, ...], Meta(description="The longest wait comes first.")] = ()
    not_watched: Annotated[dict[str, str], Meta(description="Why a service's rows or locks are unknown.")] = field(
        default_factory=dict
    )
    reached_limits: Annotated[tuple[str, ...], Meta(description="What a limit of the test has left out.")] = ()

    @property
    def has_changed(self) -> bool:
        """Whether a schema differs in any way, also one that cannot break the old version."""
        return not set(self.compared) <= set(self.unchanged)

    @property
    def shows_no_change(self) -> bool:
        """Whether every database was read, and has its schema, its rows and their values."""
        has_other_trace = self.not_compared or self.vanished_rows or self.rewritten_tables or self.locks
        is_same = bool(self.compared) and self.unchanged == self.compared
        return is_same and not (has_other_trace or self.rewritten_values)

    @property
    def has_untested_change(self) -> bool:
        """Whether the old version did not both read and insert into a table whose change can break it."""
        return any(change.table in (*self.unread_tables, *self.uninserted_tables) for change in self.changes)

    @property
    def deleted_rows(self) -> list[VanishedRows]:
        """The losses that make records disappear without an error of the schema."""
        return [rows for rows in self.vanished_rows if not (rows.column or rows.is_dropped)]

    def lost_rows(self) -> list[VanishedRows | StrandedRows]:
        return [*self.vanished_rows, *self.stranded_rows]

    def metrics(self) -> Mapping[str, float]:
        metrics: dict[str, float] = {"schema_changes": len(self.changes)} if self.compared else {}
        if self.locks is not None:
            metrics[LOCK_KEY] = max((route.seconds for route in self.blocked), default=0.0)
        return metrics

    def doubts(self) -> list[RunFinding]:
        return [Code.LIMIT_REACHED(reason=reason) for reason in self.reached_limits]

    def findings(self) -> Sequence[RunFinding]:
        housekeeping = list(dict.fromkeys(rows.subject for rows in self.housekeeping))
        return [
            *(SchemaFinding.SCHEMA_NOT_COMPARED(service=name, reason=why) for name, why in self.not_compared.items()),
            *(SchemaFinding.MIGRATION_NOT_WATCHED(service=name, reason=why) for name, why in self.not_watched.items()),
            *(SchemaFinding.STORE_NOT_READ(service=name, kind=kind) for name, kind in self.unread_stores.items()),
            *self._rewrite_findings(),
            *([SchemaFinding.HOUSEKEEPING(tables=_listed(housekeeping))] if housekeeping else []),
        ]

    def _rewrite_findings(self) -> list[RunFinding]:
        # A table that was emptied and filled again has new files too.
        refilled = {rows.table for rows in (*self.deleted_rows, *self.housekeeping) if rows.gone >= rows.before}
        tables = list(dict.fromkeys(each.table for each in self.rewritten_tables if each.table not in refilled))
        noun = "tables" if tables[1:] else "table"
        return [SchemaFinding.TABLE_REWRITTEN(tables=f"the {noun} {_listed(tables)}")] if tables else []

    def with_requests(self, ledger: Ledger) -> SchemaAudit:
        """Find the blocked routes. Neither a slow request nor a lock counts without the other."""
        found = [
            BlockedRoute(route, round(seconds, 3), lock)
            for lock in self.locks or ()
            for route, seconds in delays_between(ledger, lock.started, lock.finished).items()
            if seconds >= _MIN_BLOCKED_SECONDS
        ]
        longest: dict[str, BlockedRoute] = {}
        for blocked in sorted(found, key=lambda blocked: -blocked.seconds):
            longest.setdefault(blocked.route, blocked)
        return structs.replace(self, blocked=tuple(longest.values()))

    def explaining(self, lines: Iterable[str]) -> SchemaAudit:
        """Mark the changes that these exceptions name, and put them first."""
        by_line = {line: changes_named_in(self.changes, line) for line in lines}
        named = {change for changes in by_line.values() for change in changes}
        is_table_unknown = any(UPSERT_ERROR in line for line in by_line)
        failing = {(change.service, change.database, change.table) for change in named}
        changes = []
        for change in self.changes:
            has_failed = is_table_unknown or (change.service, change.database, change.table) in failing
            use = change.use.despite_failures() if change.use and has_failed else change.use
            changes.append(structs.replace(change, is_in_exception=change.is_in_exception or change in named, use=use))
        return structs.replace(self, changes=tuple(sorted(changes, key=lambda change: not change.is_in_exception)))


def changes_named_in(changes: Iterable[SchemaChange], line: str) -> tuple[SchemaChange, ...]:
    """Return the changes whose table, column or constraint an exception names. Only the closest matches count."""
    scored = [(_closeness(change, without_message(line)), change) for change in changes]
    best = max((score for score, _ in scored), default=0)
    return tuple(change for score, change in scored if score == best > 0)


def _listed(tables: Sequence[str]) -> str:
    shown = ", ".join(tables[:_TABLES_SHOWN])
    rest = tables[_TABLES_SHOWN:]
    return f"{shown}, and {len(rest)} more" if rest else shown


def _closeness(change: SchemaChange, line: str) -> int:
    has_table = _names(line, change.table.rpartition(".")[2])
    if _names(line, change.constraint) or _names(line, change.column):
        return 3 if has_table else 2
    # An error about another column of the same table has another reason.
    is_about_table = change.kind.startswith("table") or not _MENTIONS_COLUMN.search(line)
    return 1 if has_table and is_about_table else 0


def _names(line: str, name: str) -> bool:
    """Whether the name occurs as an identifier. Columns such as `value` and `key` are also words of many messages."""
    word = re.escape(name)
    marked = rf"""(?:["'`.]|\b(?:column|relation|table):? ){word}(?!\w)|(?<![\w.]){word}\.\w"""
    return bool(name) and re.search(rf"\b{word}\b" if "_" in name else marked, line, re.IGNORECASE) is not None

"""Compares what the same statements did on the old and the new schema of one database. Pure."""

from __future__ import annotations

import collections
import dataclasses
import functools
import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from pytest_swarm.analysis.audits.release.schema import SchemaChange, TableUse, changes_named_in
from pytest_swarm.analysis.audits.release.statements import FailedStatement
from pytest_swarm.checks.statements.masking import masked, words_in
from pytest_swarm.checks.statements.scripts import NO_ROW, Error, Place
from pytest_swarm.checks.statements.shapes import Shape, bare
from pytest_swarm.stack.database.catalog import name_of
from pytest_swarm.stack.database.snapshot import Table

_MAX_QUOTED = 4000
_TIMEOUTS = ("57014", "1969", "3024")
_NO_TABLE = ("42P01", "1146")
_CONSEQUENCES = ("34000", "26000", "1243")
"""The errors for a cursor or a prepared statement that is missing because its creation has failed."""
_NO_NAME = ("42703", "1054", *_NO_TABLE)
_UPSERT = re.compile(r"\bON (?:CONFLICT|DUPLICATE KEY)\b|^(?:REPLACE|INSERT IGNORE)\b", re.IGNORECASE)
_STAR = re.compile(r"(?:SELECT|RETURNING|DISTINCT|,) ?\*", re.IGNORECASE)


@dataclasses.dataclass(frozen=True)
class SqlBaseline:
    """How often each shape ran on the old `tables` of a database, and its errors."""

    service: str
    database: str
    tables: Mapping[str, Table]
    counts: collections.Counter[Shape] = dataclasses.field(repr=False)
    errors: Mapping[Place, Error] = dataclasses.field(repr=False)

    @functools.cached_property
    def judged(self) -> dict[Shape, set[str]]:
        """The shapes that work on the old schema, with their tables. `SELECT 1` and cleanups prove nothing."""
        return {shape: tables for shape in self._working if not shape.empties and (tables := self.tables_in(shape))}

    @functools.cached_property
    def without_rows(self) -> set[Shape]:
        """The updates and deletes that never matched a row, and so tested no constraint or trigger."""
        return self.judged.keys() - (self.counts - collections.Counter(shape for _, shape in self.errors)).keys()

    def rejected(self) -> dict[Shape, str]:
        """Return the shapes that name any table and never work, each with an error."""
        last = {shape: error for (_, shape), error in self.errors.items() if shape not in self._working}
        return {shape: self.masked(error.text, shape.text) for shape, error in last.items() if shape.sources}

    def failures(
        self, errors: Mapping[Place, Error], new: Mapping[str, Table], changes: Sequence[SchemaChange], code: str = ""
    ) -> list[FailedStatement]:
        """Return one failure for each shape and cause among the `errors` on the `new` tables, which have this `code`.

        A test may expect an error, so one counts unless the same execution had it on the old schema.
        """
        distinct = dict.fromkeys(
            (shape, error)
            for (index, shape), error in errors.items()
            if error.text != NO_ROW and error.code != self.errors.get((index, shape), Error("", "")).code
        )
        found: dict[tuple[Shape, str], FailedStatement] = {}
        known = self._words | _words_of(new) | words_in(code)
        for shape, error in distinct:
            text = masked(error.text, known | words_in(shape.text))[:_MAX_QUOTED]
            if (shape, text) in found or error.code in _CONSEQUENCES or (shape.empties and error.code in _NO_TABLE):
                continue
            tables = self.tables_in(shape)
            own = [change for change in changes if bare(change.table) in tables or not tables]
            # PostgreSQL does not say which column a value is too long for.
            of_types = (change for change in own if change.kind.startswith("type"))
            retyped = [change for change in of_types if self._names(shape, change, {change.column})]
            causes = changes_named_in(own, text) or (retyped if len(retyped) == 1 else ())
            found[shape, text] = FailedStatement(
                service=self.service,
                statement=quoted(shape),
                error=text,
                change=min(causes, key=lambda cause: not self._names(shape, cause, {cause.column}), default=None),
                doubt="it timed out" if error.code in _TIMEOUTS else "",
            )
        return list(found.values())

    def use_of(self, change: SchemaChange, new: Mapping[str, Table]) -> TableUse:
        """Count the statements that use what has changed."""
        table = bare(change.table)
        resolved = {shape for (_, shape), error in self.errors.items() if error.code not in _NO_NAME}
        shapes = [shape for shape in {*self.judged, *resolved} if table in self.tables_in(shape)]
        constraints = new.get(change.table, Table()).constraints
        columns = {name for key in constraints if key.name == change.constraint for name in key.columns}
        columns |= {change.column} - {""}
        writes = {shape for shape in shapes if shape.written == table}
        using = {shape for shape in shapes if not columns or self._names(shape, change, columns)}
        if change.kind == "unique-dropped":
            using = {shape for shape in shapes if _UPSERT.search(shape.text)}
        elif not change.kind.endswith(("dropped", "renamed")):  # an INSERT also tests the columns that it leaves out
            using |= {shape for shape in writes if shape.verb == "INSERT"}
        is_column_gone = change.kind in ("column-dropped", "column-renamed")
        reason = ""
        if not shapes:
            reason = "none used its table, so add a test if the old version does" if columns else ""
        elif "FOREIGN KEY" in change.detail:
            reason = "foreign keys are not tested"
        elif using & writes & self.without_rows:
            reason = "an update or a delete met no row in the replay"
        elif is_column_gone and any(self._has_star(shape, change) for shape in shapes):
            reason = "SELECT * returned it, so check that the old version does not read it from the result"
        return TableUse(read=bool(using - writes), written=bool(using & writes), statements=len(using), reason=reason)

    def tables_in(self, shape: Shape) -> set[str]:
        qualifiers = (qualifier for qualifier, _ in shape.names())
        return self._bare_tables & {shape.written, *(name for _, name in shape.sources), *qualifiers}

    def masked(self, message: str, names: str) -> str:
        return masked(message, self._words | words_in(names))[:_MAX_QUOTED]

    @functools.cached_property
    def _working(self) -> collections.Counter[Shape]:
        failed = (shape for (_, shape), error in self.errors.items() if error.text != NO_ROW)
        return self.counts - collections.Counter(failed)

    @functools.cached_property
    def _bare_tables(self) -> set[str]:
        return set(map(bare, self.tables))

    @functools.cached_property
    def _words(self) -> set[str]:
        return _words_of(self.tables) | words_in(self.database)

    def _qualifiers(self, shape: Shape, change: SchemaChange, columns: Collection[str]) -> set[str]:
        """Return what precedes these columns in the shape, unless it is another table."""
        others = self._bare_tables - {bare(change.table)}
        wanted = set(map(str.lower, columns))
        return {qualifier for qualifier, name in shape.names() if name in wanted} - others

    def _names(self, shape: Shape, change: SchemaChange, columns: Collection[str]) -> bool:
        return bool(self._qualifiers(shape, change, columns))

    def _has_star(self, shape: Shape, change: SchemaChange) -> bool:
        return bool(_STAR.search(shape.text)) or any(self._qualifiers(shape, change, {"*"}))


def implied_schemas(shapes: Iterable[Shape], tables: Iterable[str]) -> list[str]:
    """Return the schemas that alone have a table that is named without one. The log omits a connection's options."""
    homes = collections.defaultdict(list)
    for table in tables:
        homes[bare(table)].append(table.rpartition(".")[0])
    names = {name for shape in shapes for qualifier, name in shape.sources if not qualifier}
    return sorted({homes[name][0] for name in names if len(homes[name]) == 1} - {""})


def quoted(shape: Shape) -> str:
    text = name_of(shape.text.encode(errors="replace").decode())
    return text if len(text) <= _MAX_QUOTED else f"{text[: _MAX_QUOTED // 2]} ... {text[-_MAX_QUOTED // 2 :]}"


def _words_of(tables: Mapping[str, Table]) -> set[str]:
    names = ([name, *table.columns, *(key.name for key in table.constraints)] for name, table in tables.items())
    return words_in(" ".join(map(" ".join, names)))

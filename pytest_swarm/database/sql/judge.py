"""Compares what the same statements did on the old and the new schema of one database. Pure."""

from __future__ import annotations

import dataclasses
import functools
import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from pytest_swarm.audits.statements import FailedStatement
from pytest_swarm.database.audit import SchemaChange, TableUse, changes_named_in
from pytest_swarm.database.catalog import name_of
from pytest_swarm.database.comparison import CHECK, Table
from pytest_swarm.database.sql.samples import Sample, Trial
from pytest_swarm.database.sql.scripts import Error, Place
from pytest_swarm.database.sql.shapes import Shape, statements_in
from pytest_swarm.database.sql.suite_setup import syntax_of

_MAX_QUOTED = 4000
_MIN_SECRET = 4
_DUPLICATE = ("23505", "1062")
_TRANSIENT = ("57014", "55P03", "40P01", "40001", "1205", "1213", "1969", "3024")
_MISSING = ("42703", "42P01", "1054", "1146")
"""The errors for an unknown column or table."""
_OF_A_TRIGGER = ("P0", "45")
_OUT_OF_IDS = ("167", "1467")
_VALUE_IN_ERROR = re.compile(r"""(?:(?<=entry )|(?<=value: ))'(?:.*'(?= for )|.*)|(?<=: )".*""")
_QUOTED = re.compile(r"""(?<!\w)(["'])(.*?)(?:\1(?!\w)|$)""")
_CLAUSES = {"field", "list", "where", "on", "order", "having", "clause", "group", "statement", "primary", "new", "old"}
_STAR = re.compile(r"(?:SELECT|RETURNING|DISTINCT|,) ?\*", re.IGNORECASE)


@dataclasses.dataclass(frozen=True)
class Baseline:
    """The trials of a database, and their errors on its old `tables`."""

    service: str
    database: str
    dialect: str
    tables: Mapping[str, Table]
    trials: Sequence[Trial] = dataclasses.field(repr=False)
    errors: Mapping[Place, Error] = dataclasses.field(repr=False)

    def working(self, *, with_context: bool = False) -> Iterator[Sample]:
        for number, trial in enumerate(self.trials):
            works = (each for index, each in enumerate(trial) if (number, index) not in self.errors)
            yield from (each for each in works if with_context or not each.is_context)

    @functools.cached_property
    def judged(self) -> dict[Shape, set[str]]:
        """The shapes that work on the old schema, with their tables. `SELECT 1` is no evidence."""
        shapes = dict.fromkeys(each.shape for each in self.working())
        return {each: tables for each in shapes if (tables := self._tables_in(each))}

    def rejected(self) -> dict[Shape, str]:
        """Return the shapes that name any table and never work, each with an error."""
        working = {each.shape for each in self.working()}
        last = {sample.shape: place for place, sample in self._failing.items()}
        return {
            shape: self._masked(self.errors[number, index], self.trials[number][index], self._words)
            for shape, (number, index) in last.items()
            if shape.sources and shape not in working
        }

    def failures(
        self,
        errors: Mapping[Place, Error],
        new: Mapping[str, Table],
        changes: Sequence[SchemaChange],
        with_lookups: Mapping[str, bool],
    ) -> list[FailedStatement]:
        """Return one failure for each shape and cause among the `errors` on the `new` tables."""
        found: dict[tuple[Shape, str], FailedStatement] = {}
        words = self._words | _words_of(new)
        for (number, index), error in errors.items():
            sample = self.trials[number][index]
            if not _is_new(error, self.errors.get((number, index))) or _is_of_the_replay(sample, error, new, changes):
                continue
            shape, text = sample.shape, self._masked(error, sample, words)
            if (shape, text) in found and not found[shape, text].doubt:
                continue
            own = [each for each in changes if _bare(each.table) in self._tables_in(shape)]
            # PostgreSQL does not say which column a value is too long for.
            retyped = [each for each in own if each.kind.startswith("type") and self._names(shape, each, {each.column})]
            causes = changes_named_in(own, text) or (retyped if len(retyped) == 1 else ())
            # Such rows may be those of several tests, and a lookup also fails if an earlier statement has.
            is_own = not sample.is_context and error.code not in _DUPLICATE and (causes or error.state[:2] == "42")
            if self.trials[number][0].is_context and not is_own:
                continue
            found[shape, text] = FailedStatement(
                service=self.service,
                statement=quoted(shape),
                error=text,
                change=min(causes, key=lambda each: not self._names(shape, each, {each.column}), default=None),
                doubt=_doubt(sample, error, new, causes, with_lookups),
            )
        return list(found.values())

    def use_of(self, change: SchemaChange, new: Mapping[str, Table], only_planned: Collection[str] = ()) -> TableUse:
        """Count the statements that use what has changed."""
        resolved = {each.shape for place, each in self._failing.items() if self.errors[place].code not in _MISSING}
        shapes = [shape for shape, tables in self.judged.items() if _bare(change.table) in tables]
        shapes += [each for each in resolved - self.judged.keys() if _bare(change.table) in self._tables_in(each)]
        constraints = new.get(change.table, Table()).constraints
        columns = {one for each in constraints if each.name == change.constraint for one in each.columns}
        columns |= {change.column} - {""}
        writes = {each for each in shapes if each.written == _bare(change.table)}
        # An INSERT also tests the columns that it leaves out.
        inserts = {
            each for each in writes if each.verb == "INSERT" and not change.kind.endswith(("dropped", "renamed"))
        }
        using = {each for each in shapes if not columns or self._names(each, change, columns)} | inserts
        reason = ""
        if not shapes:
            reason = "none used its table, so add a test if the old version does" if columns else ""
        elif "FOREIGN KEY" in change.detail:
            reason = "foreign keys are not tested"
        elif writes and _bare(change.table) in only_planned:
            reason = "writes were only planned, because the table has no transactions and cannot be copied"
        elif change.kind in ("column-dropped", "column-renamed") and any(self._has_star(one, change) for one in shapes):
            reason = "SELECT * returned it, so check that the old version does not read it from the result"
        return TableUse(read=bool(using - writes), written=bool(using & writes), statements=len(using), reason=reason)

    @functools.cached_property
    def _failing(self) -> dict[Place, Sample]:
        samples = {(number, index): self.trials[number][index] for number, index in self.errors}
        return {place: each for place, each in samples.items() if not each.is_context}

    @functools.cached_property
    def _bare_tables(self) -> set[str]:
        return set(map(_bare, self.tables))

    @functools.cached_property
    def _words(self) -> set[str]:
        return _words_of(self.tables) | _words_in(self.database) | _CLAUSES

    def _tables_in(self, shape: Shape) -> set[str]:
        qualifiers = (qualifier for qualifier, _ in shape.names())
        return self._bare_tables & {shape.written, *(name for _, name in shape.sources), *qualifiers}

    def _qualifiers(self, shape: Shape, change: SchemaChange, columns: Collection[str]) -> set[str]:
        """Return what precedes these columns in the shape, unless it is another table."""
        others, wanted = self._bare_tables - {_bare(change.table)}, set(map(str.lower, columns))
        return {qualifier for qualifier, name in shape.names() if name in wanted} - others

    def _names(self, shape: Shape, change: SchemaChange, columns: Collection[str]) -> bool:
        return bool(self._qualifiers(shape, change, columns))

    def _has_star(self, shape: Shape, change: SchemaChange) -> bool:
        return bool(_STAR.search(shape.text)) or any(self._qualifiers(shape, change, {"*"}))

    def _masked(self, error: Error, sample: Sample, words: set[str]) -> str:
        """Keep only the quotes that are names: the server may cut or reformat a value, and a trigger may not quote."""
        known, text = words | _words_in(sample.shape.text), _VALUE_IN_ERROR.sub("?", error.text)
        for statement in statements_in(sample.text, syntax_of(self.dialect, sample.mode)):
            for value in sorted((each.strip("'\"") for each in statement.values), key=len, reverse=True):
                if len(value) >= _MIN_SECRET and value in text and not _words_in(value) <= known:
                    text = re.sub(rf"(?<!\w){re.escape(value)}(?!\w)", "?", text)
            if error.state.startswith(_OF_A_TRIGGER):  # it may show any part of a value
                own = _words_in(" ".join(statement.values)) - known
                text = "".join("?" if each.lower() in own else each for each in re.split(r"(\W+)", text))
        return name_of(_QUOTED.sub(lambda found: found[0] if _words_in(found[2]) <= known else "?", text))[:_MAX_QUOTED]


def quoted(shape: Shape) -> str:
    text = name_of(shape.text.encode(errors="replace").decode())
    return text if len(text) <= _MAX_QUOTED else f"{text[: _MAX_QUOTED // 2]} ... {text[-_MAX_QUOTED // 2 :]}"


def is_transient(error: Error) -> bool:
    """Whether it is a timeout or a deadlock, which the stack's own sessions can cause."""
    return error.code in _TRANSIENT


def _is_new(error: Error, before: Error | None) -> bool:
    """A statement may fail on the old schema for want of rows or parameter types. The server had found its names."""
    return before is None or (error.code in _MISSING and before.code not in _MISSING)


def _is_of_the_replay(sample: Sample, error: Error, new: Mapping[str, Table], changes: Sequence[SchemaChange]) -> bool:
    """No rollback resets a sequence, so a generated key may meet a test's own key only in the second replay."""
    if error.code not in _DUPLICATE:
        return error.code in _OUT_OF_IDS
    written = sample.shape.written
    has_new_key = any(_bare(each.table) == written and each.detail.startswith("UNIQUE") for each in changes)
    has_own_values = sample.shape.verb == "INSERT" and any(
        not any(table.columns[each].has_default for each in key.columns & table.columns.keys())
        for name, table in new.items()
        if _bare(name) == written
        for key in table.constraints
        if re.search(rf"""["'.]{re.escape(key.name)}["']$""", error.text)
    )
    return sample.is_widened or not (has_new_key or has_own_values)


def _doubt(
    sample: Sample,
    error: Error,
    new: Mapping[str, Table],
    causes: Sequence[SchemaChange],
    with_lookups: Mapping[str, bool],
) -> str:
    """Return why the statement may work on real rows, or ""."""
    if is_transient(error):
        return "it timed out"
    if "unrecognized configuration parameter" in error.text:
        return "it needs a session setting that the replay lacks"
    if (table := sample.shape.written) in with_lookups and not error.state.startswith(("42", "22", "21")):
        # A trigger that runs after the write cannot fill the row.
        is_of_the_row = any(_bare(each.table) == table for each in causes) and not error.state.startswith(_OF_A_TRIGGER)
        if with_lookups[table] or not is_of_the_row:
            return "a trigger reads rows that the replay lacks"
    if sample.is_widened:
        assigned = _words_in(sample.shape.text.lower().partition(" where ")[0])
        checks = (one for each in new.values() for one in each.constraints if one.kind == CHECK)
        columns = {one.lower() for each in checks if each.name in error.text for one in each.columns}
        if columns - assigned or error.state.startswith(_OF_A_TRIGGER):
            return "the error depends on the row that it updates"
    return ""


def _bare(table: str) -> str:
    return table.rpartition(".")[2].lower()


def _words_in(text: str) -> set[str]:
    return set(re.findall(r"\w+", text.lower()))


def _words_of(tables: Mapping[str, Table]) -> set[str]:
    names = ([name, *table.columns, *(each.name for each in table.constraints)] for name, table in tables.items())
    return _words_in(" ".join(map(" ".join, names)))

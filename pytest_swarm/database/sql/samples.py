"""Reduces a log of any length to a few samples of each shape, in bounded memory. Pure."""

from __future__ import annotations

import collections
import dataclasses
import functools
import re
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from pytest_swarm.database.comparison import Snapshot
from pytest_swarm.database.logins import MYSQL
from pytest_swarm.database.sql.log_formats import Entry
from pytest_swarm.database.sql.shapes import Shape, Statement, before_word, statements_in
from pytest_swarm.database.sql.suite_setup import Sent, classified, syntax_of

_MAX_BYTES = 96 << 20
"""An estimate of the memory, beyond which no new shape is kept."""
_MAX_BYTES_FOR_READS, _MAX_BYTES_FOR_WRITES = _MAX_BYTES // 4, _MAX_BYTES * 3 // 4
"""Beyond these, a shape gets no further sample."""
_MAX_FIXTURE_CHARACTERS = 100_000
_SHAPE_BYTES, _POSITION_BYTES = 2000, 1000
_MAX_POSITIONS = 100
_EXAMINED_READS = 100
_READ_VALUES, _WRITTEN_VALUES = 4, 12
"""How many different values of each position get a sample: enough for most enumerations."""
_SERIES_ROWS, _SERIES_PER_TABLE, _OPEN_SERIES = 10, 20, 200
_LOOKUPS_PER_SHAPE = 3
_COMPARED_CHARACTERS = 40
_RANKED_CHARACTERS = 4
"""With more, each new id or time would replace a sample."""
_REPLAYED = ("SELECT", "WITH", "TABLE", "INSERT", "REPLACE", "UPDATE", "DELETE", "MERGE")
_WITHOUT_EFFECT = ("SELECT", "SHOW", "SET", "BEGIN", "START", "SAVEPOINT", "RELEASE", "COMMIT", "DEALLOCATE")
_OF_A_DATABASE = re.compile(r"(?:CREATE|DROP) DATABASE (?:IF (?:NOT )?EXISTS )?[\"`]?([^\"` ]+)", re.IGNORECASE)
_CURSOR = re.compile(r"^DECLARE\s.*?\sFOR\s", re.IGNORECASE | re.DOTALL)
_COPY = re.compile(r"^COPY\s+([^\s(]+)\s*\(([^()]+)\)\s*(?:FROM|TO)\s.*", re.IGNORECASE | re.DOTALL)
_COPY_IN = re.compile(r"COPY [^()]+\([^()]+\) ?FROM ", re.IGNORECASE)
_CLEANUP = re.compile(r"SELECT [\w.]*(?:truncate|clean|reset)\w*\(\??\)$", re.IGNORECASE)
_LEFT_OUT = re.compile(
    r"\b(?:information_schema|performance_schema|pg_(?:attribute|class|constraint|index|namespace|type))\b"
    r"|\b(?:setval|pg_sleep\w*|sleep|pg_advisory_lock|get_lock|pg_\w+_backend|dblink\w*) ?\(|\bINTO (?:OUT|DUMP)FILE\b"
    r"|^SELECT set_config ?\(|^SELECT EXISTS ?\(SELECT [*?] FROM [^ ()]+\)(?: AS \S+)?$",
    re.IGNORECASE,
)
"""Queries of the catalog, and those that wait or whose effect no rollback undoes.

Also the query with which a cleanup, such as Laravel's, checks every table for rows, including those that no code uses.
"""
_TYPE = r"""(?:(?! (?:WHERE|FROM|RETURNING) )[\w". \[\]]|\(\?(?:, ?\?)?\))+"""
_VALUE = (
    rf"\w* ?\?|NULL|true|false|CURRENT_TIMESTAMP|\w+\(\??\)|ARRAY\[\??\]|CAST\((?:\?|NULL)(?:::)?{_TYPE}\)"
    r"""|[\w."`]*version["`]? ?\+ ?\?"""  # optimistic locking
)
_ASSIGNMENT = rf"""[\w."`]+ ?= ?(?:{_VALUE})(?:::{_TYPE})*"""
_PLAIN_UPDATE = re.compile(
    rf"UPDATE \S+(?: AS)?(?: \w+)? SET (?>{_ASSIGNMENT} ?, ?)*{_ASSIGNMENT}(?: WHERE | RETURNING |$)", re.IGNORECASE
)


class Sample(NamedTuple):
    shape: Shape
    text: str
    mode: str = ""
    is_widened: bool = False
    """Whether it is an UPDATE without its condition, which may thus meet a row that it was not meant for."""
    is_context: bool = False
    """Whether it only supplies a row that another statement may look up or update."""


Trial = tuple[Sample, ...]
"""Statements that run in one transaction. If the first one inserts, its table is emptied before."""


@dataclasses.dataclass(slots=True)
class _Position:
    seen: set[str] = dataclasses.field(default_factory=set)
    least: tuple[int, str] = (_MAX_BYTES, "")
    greatest: tuple[int, str] = (0, "")


@dataclasses.dataclass(slots=True)
class _Kept:
    positions: list[_Position]
    samples: dict[object, Sample]
    """By the reason for keeping each."""
    count: int = 0


class Samples:
    """What the tests have sent to a server with this `schema`."""

    def __init__(self, dialect: str, schema: Snapshot) -> None:
        self.sent = 0
        self.of_setup = 0
        self.of_services = 0
        self.omitted: collections.Counter[str] = collections.Counter()
        """The statements that cannot be replayed, by the reason."""
        self.has_changed_data = False
        """Whether they have written to one of the application's own databases."""
        self._dialect = dialect
        self._databases = {"", *schema}
        names = [name.lower().rpartition(".") for tables in schema.values() for name in tables]
        self._tables = {table for _, _, table in names}
        own = map(str.lower, schema) if dialect == MYSQL else (each or "public" for each, _, _ in names)
        self._qualifiers = {"", *own}
        self._kept: dict[Shape, _Kept] = {}
        self._open: dict[tuple[str, str, str], list[Sample]] = {}
        self._series: dict[str, dict[Trial, None]] = collections.defaultdict(dict)
        self._latest_rows: collections.deque[Sample] = collections.deque(maxlen=_SERIES_ROWS)
        self._lookups: list[Trial] = []
        """Each ends with a statement that may need the rows which were inserted before it."""
        self._fixtures: dict[str, Sample] = {}
        """The last INSERT of the suite's setup into each table."""
        self._bytes = 0

    def read(self, entries: Iterable[Entry], is_service: Callable[[str], bool]) -> None:
        """A worker's polling or a healthcheck must not pass for a test, so those hosts are left out."""

        def of_the_tests() -> Iterator[Entry]:
            for entry in entries:
                if is_service(entry.host):
                    self.of_services += 1
                elif entry.query:
                    yield entry
                else:
                    self.omitted["they are longer than 1 MB"] += 1

        for sent, is_setup in classified(of_the_tests(), self._dialect):
            self.sent += 1
            self.of_setup += is_setup
            statement = self._replayable(sent)
            self._note_effect(sent.database, statement.shape)
            if not is_setup:
                self._add(sent, statement)
            elif statement.shape.verb == "INSERT":
                self._add_fixture(Sample(statement.shape, statement.text, sent.mode, is_context=True))
        self._end_series(list(self._open))

    def trials(self) -> list[Trial]:
        """Return each sample, and each series of rows that were in a table together: a unique index needs two."""
        samples = [one for kept in self._kept.values() for one in dict.fromkeys(kept.samples.values())]
        series = [one for each in self._series.values() for one in each]
        return [*((each,) for each in (*samples, *self._fixtures.values())), *series, *self._lookups]

    def _replayable(self, sent: Sent) -> Statement:
        """Take the query out of a cursor or a COPY, and drop the name of a test's own schema or database."""
        text, shape, _ = sent.statement
        if shape.verb == "COPY" and _COPY_IN.match(shape.text):
            self.omitted["the log lacks the rows of COPY"] += 1
        if shape.verb in ("DECLARE", "COPY"):
            text = _COPY.sub(r"SELECT \2 FROM \1", _CURSOR.sub("", text))
        for qualifier, name in shape.sources:
            if name in self._tables and qualifier.strip('"`').lower() not in self._qualifiers:
                text = re.sub(rf"(?<!\w){re.escape(qualifier)}\.", "", text)
        if text == sent.statement.text:
            return sent.statement
        return next(statements_in(text, syntax_of(self._dialect, sent.mode)), sent.statement)

    def _note_effect(self, database: str, shape: Shape) -> None:
        if shape.verb in _WITHOUT_EFFECT and not _CLEANUP.match(shape.text):
            return
        if shape.verb != "ROLLBACK":
            named = _OF_A_DATABASE.match(shape.text)
            self.has_changed_data |= (named[1] if named else database) in self._databases
        if shape.verb != "INSERT":
            table = shape.written if shape.verb == "UPDATE" else ""  # a deletion may cascade
            self._end_series([key for key in self._open if key[0] == database and table in ("", key[2])])

    def _add(self, sent: Sent, statement: Statement) -> None:
        text, shape, values = statement
        if shape.verb not in _REPLAYED:
            if shape.verb in ("CALL", "DO", "EXECUTE", "LOAD", "COPY"):
                self.omitted[f"they begin with {shape.verb}"] += 1
            return
        if (kept := self._kept.get(shape)) is None:
            if _is_left_out(shape):
                return
            if self._bytes > _MAX_BYTES:
                self.omitted["the tests sent too many different statements"] += 1
                return
            kept = self._kept[shape] = _Kept([], {"first": Sample(shape, text, sent.mode)})
            self._bytes += _SHAPE_BYTES + 2 * len(text)
        kept.count += 1
        if shape.verb == "SELECT" and (self._bytes > _MAX_BYTES_FOR_READS or kept.count > _EXAMINED_READS):
            return
        if self._bytes > _MAX_BYTES_FOR_WRITES:
            self.omitted.update(["the tests wrote too many different values"] * (kept.count > 1))
            return
        if (missing := min(len(values), _MAX_POSITIONS) - len(kept.positions)) > 0:
            kept.positions += [_Position() for _ in range(missing)]
            self._bytes += missing * _POSITION_BYTES
        sample = Sample(shape, text, sent.mode)
        if reasons := _reasons(kept.positions, statement):
            before = _size(kept)
            kept.samples.update(dict.fromkeys(reasons, sample))
            self._bytes += _size(kept) - before
        if shape.inserts:
            self._add_row(sent, sample, kept.count)

    def _add_fixture(self, sample: Sample) -> None:
        table = sample.shape.written
        if table in self._tables and len(sample.text) < _MAX_FIXTURE_CHARACTERS and self._bytes < _MAX_BYTES_FOR_READS:
            self._bytes += len(sample.text) - (len(self._fixtures[table].text) if table in self._fixtures else 0)
            self._fixtures[table] = sample

    def _add_row(self, sent: Sent, sample: Sample, count: int) -> None:
        shape = sample.shape
        self._latest_rows.append(sample)
        if shape.needs_rows and count <= _LOOKUPS_PER_SHAPE:
            self._lookups.append((*(each._replace(is_context=True) for each in list(self._latest_rows)[:-1]), sample))
            self._bytes += sum(len(each.text) for each in self._latest_rows)
        if shape.verb == "INSERT" and len(self._series[shape.written]) < _SERIES_PER_TABLE:
            rows = self._open.setdefault((sent.database, sent.session, shape.written), [])
            if len(rows) < _SERIES_ROWS:
                rows.append(sample)
            if len(self._open) > _OPEN_SERIES:
                self._end_series([next(iter(self._open))])

    def _end_series(self, keys: Iterable[tuple[str, str, str]]) -> None:
        for key in keys:
            rows, series = tuple(self._open.pop(key)), self._series[key[2]]
            if len(rows) > 1 and rows not in series and len(series) < _SERIES_PER_TABLE:
                series[rows] = None
                self._bytes += sum(len(each.text) for each in rows)


def updates_of_a_row(working: Iterable[Sample], dialect: str) -> list[Trial]:
    """An UPDATE that finds no row violates nothing, so let each that sets only constants meet a row of the tests."""
    samples = sorted(dict.fromkeys(working), key=lambda each: each.is_context)
    rows = {each.shape.written: each for each in reversed(samples) if each.shape.verb == "INSERT"}
    trials = (
        (row, each._replace(text=before_word(each.text, "WHERE", syntax_of(dialect, each.mode)), is_widened=True))
        for each in samples
        if (row := rows.get(each.shape.written)) and _PLAIN_UPDATE.match(each.shape.text)
    )
    return list(dict.fromkeys(trials))


@functools.lru_cache(256)
def _is_left_out(shape: Shape) -> bool:
    return _LEFT_OUT.search(shape.text) is not None


def _size(kept: _Kept) -> int:
    return sum(map(len, {each.text for each in kept.samples.values()}))


def _reasons(positions: list[_Position], statement: Statement) -> list[object]:
    """Return why a narrower type or a new check may reject this statement, but none of the samples so far."""
    is_write = statement.shape.verb != "SELECT"
    most = _WRITTEN_VALUES if is_write else _READ_VALUES
    reasons: list[object] = []
    for index, (position, value) in enumerate(zip(positions, statement.values, strict=False)):
        start = value[:_COMPARED_CHARACTERS]
        if len(position.seen) < most and start not in position.seen:
            position.seen.add(start)
            reasons.append((index, len(position.seen)))
        if not is_write:
            continue
        rank = len(value), value[:_RANKED_CHARACTERS]  # the order of whole numbers, too
        if rank > position.greatest:
            position.greatest = rank
            reasons.append((index, "greatest"))
        if rank < position.least:
            position.least = rank
            reasons.append((index, "least"))
        if "-" in start[:2]:
            reasons.append((index, "negative"))
        if not value.isascii():
            reasons.append((index, "emoji" if max(value) > "\uffff" else "accent"))
    return reasons

"""Keeps a log of any length in a temporary file, and returns its transactions in the order in which they ended."""

from __future__ import annotations

import collections
import dataclasses
import itertools
import marshal
import operator
import re
import sqlite3
import weakref
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from pytest_swarm.checks.statements.kinds import SqlKind, kind_of
from pytest_swarm.checks.statements.log_formats import LoggedQuery
from pytest_swarm.checks.statements.scripts import ScriptStep, Transaction
from pytest_swarm.checks.statements.shapes import Shape, Statement, statements_in
from pytest_swarm.checks.statements.suite_setup import Sent, classified
from pytest_swarm.stack.database.container_access import Unreadable
from pytest_swarm.stack.database.logins import MYSQL
from pytest_swarm.stack.database.snapshot import Snapshot

_MAX_BYTES = 96 << 20
_SHAPE_BYTES = 2000
"""The estimated memory of one shape, apart from its text. No new shape is kept beyond `_MAX_BYTES`."""
_MAX_SETTINGS = _STEPS_PER_ROW = 100
_OF_THE_SESSION = (SqlKind.BEGIN, SqlKind.COMMIT, SqlKind.ROLLBACK, SqlKind.SAVEPOINT, SqlKind.SETTING)
_OF_THE_SCHEMA = (SqlKind.REBUILD, SqlKind.SETUP)
_OF_THE_SETUP = (*_OF_THE_SCHEMA, SqlKind.HOUSEKEEPING)
_OMITTED = {SqlKind.UNSAFE: "they wait, or affect the whole server", SqlKind.UNKNOWN: "they begin with {}"}
_OF_A_DATABASE = re.compile(r"(?:CREATE|DROP) DATABASE (?:IF (?:NOT )?EXISTS )?[\"`]?([^\"` ]+)", re.IGNORECASE)
_COPY = re.compile(r"^COPY\s+([^\s(]+)\s*\(([^()]+)\)\s*(?:FROM|TO)\s.*", re.IGNORECASE | re.DOTALL)
_COPY_IN = re.compile(r"COPY [^()]+\([^()]+\) ?FROM ", re.IGNORECASE)
_AUTOCOMMIT = re.compile(r"\bautocommit\s*=\s*'?(\w+)", re.IGNORECASE)
_IN_ORDER = """
SELECT unit, data FROM (SELECT unit, copy, max(rowid) AS last FROM steps GROUP BY unit ORDER BY copy, last LIMIT -1)
CROSS JOIN steps USING (unit, copy)
"""


class _Unit(NamedTuple):
    """A transaction, or consecutive statements outside one."""

    number: int
    copy: int
    session: str
    settings: tuple[str, ...]
    is_explicit: bool


@dataclasses.dataclass(slots=True)
class _ClientSession:
    settings: dict[str, str] = dataclasses.field(default_factory=dict)
    autocommits: bool = True
    is_in_transaction: bool = False
    unit: _Unit | None = None

    def advance(self, kind: SqlKind, text: str, shape: Shape) -> None:
        if kind in (SqlKind.COMMIT, SqlKind.ROLLBACK):
            self.is_in_transaction = False
            self.unit = None
        elif kind is SqlKind.SETTING:
            self._set(text, shape)
            if self.autocommits and not self.is_in_transaction:
                self.unit = None

    def _set(self, text: str, shape: Shape) -> None:
        name = text.partition(",")[0] if shape.verb == "SELECT" else shape.text
        self.settings.pop(name, None)
        if len(self.settings) < _MAX_SETTINGS:
            self.settings[name] = text
        if autocommit := _AUTOCOMMIT.search(text):
            self.autocommits = autocommit[1].upper() not in ("0", "OFF", "FALSE")


class SqlRecording:
    """What the tests have sent to a server with this `schema`."""

    def __init__(self, dialect: str, schema: Snapshot) -> None:
        self.sent = 0
        self.of_setup = 0
        self.of_services = 0
        self.omitted: collections.Counter[str] = collections.Counter()
        """The statements that cannot be replayed, by the reason."""
        self.has_changed_data = False
        """Whether the tests have written to one of the application's own databases."""
        self.shapes: dict[Shape, tuple[int, SqlKind]] = {}
        self._dialect = dialect
        self._databases = {"", *schema}
        names = [name.lower().rpartition(".") for tables in schema.values() for name in tables]
        self._tables = {table for _, _, table in names}
        self._qualifiers = set() if dialect == MYSQL else {prefix or "public" for prefix, _, _ in names}
        self._sessions: dict[str, _ClientSession] = collections.defaultdict(_ClientSession)
        self._numbers = itertools.count(1)
        self._copies: dict[str, int] = collections.defaultdict(self._numbers.__next__)
        self._used: set[int] = set()
        self._latest: _Unit | None = None
        self._bytes = 0
        self._file = sqlite3.connect("", check_same_thread=False)  # SQLite unlinks it at once
        weakref.finalize(self, self._file.close).atexit = False
        self._file.execute("CREATE TABLE steps (unit, copy, data)")

    def read(self, entries: Iterable[LoggedQuery], is_service: Callable[[str], bool]) -> None:
        """Store the entries, except for the services' own: a worker's polling or a healthcheck is not a test."""

        def of_the_tests() -> Iterator[LoggedQuery]:
            for entry in entries:
                if is_service(entry.host):
                    self.of_services += 1
                elif entry.query:
                    yield entry
                else:
                    self.omitted["they are longer than 1 MB"] += 1

        def rows() -> Iterator[tuple[int, int, bytes]]:
            steps = filter(None, itertools.starmap(self._step, classified(of_the_tests(), self._dialect)))
            for (unit, *head), group in itertools.groupby(steps, operator.itemgetter(0)):
                while batch := [step for _, step in itertools.islice(group, _STEPS_PER_ROW)]:
                    yield unit, head[0], marshal.dumps((head, batch))

        try:
            self._file.executemany("INSERT INTO steps VALUES (?, ?, ?)", rows())
            self._file.execute("CREATE INDEX units ON steps (unit, copy)")
        except sqlite3.Error as error:
            raise Unreadable(f"its log could not be kept in the temporary folder: {error}") from None

    def transactions(self) -> Iterator[Transaction]:
        """Yield the transactions, grouped by database, in the order in which they ended."""
        shapes = list(self.shapes)
        kinds = [kind for _, kind in self.shapes.values()]
        for _, rows in itertools.groupby(self._file.execute(_IN_ORDER), operator.itemgetter(0)):
            batches = (marshal.loads(data) for _, data in rows)
            (copy, session, settings, is_explicit), first = next(batches)
            saved = itertools.chain(first, itertools.chain.from_iterable(batch for _, batch in batches))
            steps = (ScriptStep(shapes[number], kinds[number], text, is_judged) for number, text, is_judged in saved)
            yield Transaction(copy, session, settings, is_explicit, steps)

    def _step(self, sent: Sent, is_migration: bool) -> tuple[_Unit, tuple[int, str, bool]] | None:
        self.sent += 1
        text, shape = self._replayable(sent)
        if (known := self.shapes.get(shape)) is None:
            if self._bytes > _MAX_BYTES:
                self.omitted["the tests sent too many different statements"] += 1
                return None
            self._bytes += _SHAPE_BYTES + 2 * len(shape.text)
            known = self.shapes[shape] = len(self.shapes), kind_of(shape, self._tables)
        number, kind = known
        self._note_effect(sent.database, shape, kind)
        if kind in _OMITTED:
            self.omitted[_OMITTED[kind].format(shape.verb)] += 1
            return None
        is_judged = not (kind in _OF_THE_SETUP or sent.is_fixture or is_migration)
        self.of_setup += not is_judged
        if kind in _OF_THE_SCHEMA or (is_migration and kind not in _OF_THE_SESSION):
            return None
        session = self._sessions[sent.session]
        if kind not in _OF_THE_SESSION:
            self._used.add(self._copies[sent.database])
        elif kind is SqlKind.BEGIN:
            session.is_in_transaction = True
            return None
        unit = self._latest = self._unit(sent, session)
        if kind in _OF_THE_SESSION:
            session.advance(kind, text, shape)
        return unit, (number, text, is_judged)

    def _unit(self, sent: Sent, session: _ClientSession) -> _Unit:
        copy = self._copies[sent.database]
        is_explicit = session.is_in_transaction or not session.autocommits
        unit = session.unit
        if unit and unit.copy == copy and (unit.is_explicit or (unit is self._latest and not is_explicit)):
            return unit
        session.unit = _Unit(next(self._numbers), copy, sent.session, tuple(session.settings.values()), is_explicit)
        return session.unit

    def _replayable(self, sent: Sent) -> Statement:
        """Take the query out of a COPY, and drop the name of a database or of a test's own schema."""
        text, shape = sent.statement
        if shape.verb == "COPY":
            self.omitted.update(["the log lacks the rows of COPY"] if _COPY_IN.match(shape.text) else [])
            text = _COPY.sub(r"SELECT \2 FROM \1", text)
        for qualifier, name in shape.sources:
            if qualifier and name in self._tables and qualifier.strip('"`').lower() not in self._qualifiers:
                text = re.sub(rf"(?<!\w){re.escape(qualifier)}\.", "", text)
        if text == sent.statement.text:
            return sent.statement
        return next(statements_in(text, sent.syntax), sent.statement)

    def _note_effect(self, database: str, shape: Shape, kind: SqlKind) -> None:
        if kind in _OF_THE_SESSION or (shape.verb in ("SELECT", "SHOW", "SET", "DEALLOCATE") and not shape.empties):
            return
        if kind is SqlKind.REBUILD:
            named = _OF_A_DATABASE.match(shape.text)
            database = named[1] if named else database
            if self._copies[database] in self._used:
                del self._copies[database]
        self.has_changed_data |= database in self._databases

"""Keeps a log of any length in a temporary file, and returns its transactions in the order in which they ended."""

from __future__ import annotations

import collections
import dataclasses
import itertools
import re
import sqlite3
import weakref
from collections.abc import Callable, Iterable, Iterator

from pytest_swarm.database.comparison import Snapshot
from pytest_swarm.database.logins import MYSQL
from pytest_swarm.database.sql.kinds import Kind, kind_of
from pytest_swarm.database.sql.log_formats import Entry
from pytest_swarm.database.sql.scripts import Step, Transaction
from pytest_swarm.database.sql.shapes import Shape, Statement, statements_in
from pytest_swarm.database.sql.suite_setup import Sent, classified
from pytest_swarm.observers.container_access import Unreadable

_MAX_BYTES, _SHAPE_BYTES = 96 << 20, 2000
"""An estimate of the memory, beyond which no new shape is kept."""
_MAX_SETTINGS = 100
_OF_THE_SESSION = (Kind.BEGIN, Kind.COMMIT, Kind.ROLLBACK, Kind.SAVEPOINT, Kind.SETTING)
_OF_A_DATABASE = re.compile(r"(?:CREATE|DROP) DATABASE (?:IF (?:NOT )?EXISTS )?[\"`]?([^\"` ]+)", re.IGNORECASE)
_COPY = re.compile(r"^COPY\s+([^\s(]+)\s*\(([^()]+)\)\s*(?:FROM|TO)\s.*", re.IGNORECASE | re.DOTALL)
_COPY_IN = re.compile(r"COPY [^()]+\([^()]+\) ?FROM ", re.IGNORECASE)
_AUTOCOMMIT = re.compile(r"\bautocommit\s*=\s*'?(\w+)", re.IGNORECASE)
_IN_ORDER = """
SELECT unit, copy, session, is_explicit, settings, shape, text, is_judged
FROM (SELECT unit, copy, max(rowid) AS last FROM steps GROUP BY unit ORDER BY copy, last LIMIT -1)
CROSS JOIN steps USING (unit, copy)
"""


@dataclasses.dataclass(slots=True)
class _Session:
    settings: dict[str, str] = dataclasses.field(default_factory=dict)
    joined: bytes = b""
    autocommits: bool = True
    is_in_transaction: bool = False
    unit: int = 0
    """The number of its open transaction, or 0."""
    copy: int = 0

    def set(self, text: str, shape: Shape) -> None:
        name = text.partition(",")[0] if shape.verb == "SELECT" else shape.text
        self.settings.pop(name, None)
        if len(self.settings) < _MAX_SETTINGS:
            self.settings[name] = text
        self.joined = "\0".join(self.settings.values()).encode(errors="surrogateescape")
        if autocommit := _AUTOCOMMIT.search(text):
            self.autocommits = autocommit[1].upper() not in ("0", "OFF", "FALSE")


class Recording:
    """What the tests have sent to a server with this `schema`."""

    def __init__(self, dialect: str, schema: Snapshot) -> None:
        self.sent = 0
        self.of_setup = 0
        self.of_services = 0
        self.omitted: collections.Counter[str] = collections.Counter()
        """The statements that cannot be replayed, by the reason."""
        self.has_changed_data = False
        """Whether they have written to one of the application's own databases."""
        self.shapes: dict[Shape, tuple[int, Kind]] = {}
        self._dialect = dialect
        self._databases = {"", *schema}
        names = [name.lower().rpartition(".") for tables in schema.values() for name in tables]
        self._tables = {table for _, _, table in names}
        self._qualifiers = {""} if dialect == MYSQL else {"", *(prefix or "public" for prefix, _, _ in names)}
        self._sessions: dict[str, _Session] = collections.defaultdict(_Session)
        self._numbers = itertools.count(1)
        self._copies: dict[str, int] = collections.defaultdict(self._numbers.__next__)
        self._used: set[int] = set()
        self._bytes = 0
        self._file = sqlite3.connect("", check_same_thread=False)  # SQLite unlinks it at once
        weakref.finalize(self, self._file.close).atexit = False
        self._file.execute("CREATE TABLE steps (unit, copy, session, is_explicit, settings, shape, text, is_judged)")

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

        rows = itertools.starmap(self._row, classified(of_the_tests(), self._dialect))
        try:
            self._file.executemany("INSERT INTO steps VALUES (?, ?, ?, ?, ?, ?, ?, ?)", filter(None, rows))
            self._file.execute("CREATE INDEX units ON steps (unit, copy)")
        except sqlite3.Error as error:
            raise Unreadable(f"its log could not be kept in the temporary folder: {error}") from None

    def transactions(self) -> Iterator[Transaction]:
        """Those on one database follow each other. A statement outside a transaction is one by itself."""
        shapes = [(shape, kind) for shape, (_, kind) in self.shapes.items()]
        for _, group in itertools.groupby(self._file.execute(_IN_ORDER), lambda row: row[0]):
            _, copy, session, is_explicit, *_ = first = next(group)
            steps = (Step(*shapes[row[5]], row[6], row[4], row[7]) for row in itertools.chain([first], group))
            yield Transaction(copy, session, is_explicit, steps)

    def _row(self, sent: Sent, is_migration: bool) -> tuple[object, ...] | None:
        self.sent += 1
        text, shape = self._replayable(sent)
        if shape not in self.shapes:
            if self._bytes > _MAX_BYTES:
                self.omitted["the tests sent too many different statements"] += 1
                return None
            self._bytes += _SHAPE_BYTES + 2 * len(shape.text)
            self.shapes[shape] = len(self.shapes), kind_of(shape, self._tables)
        number, kind = self.shapes[shape]
        session = self._sessions[sent.session]
        if kind is Kind.SETTING:
            session.set(text, shape)
        self._note_effect(sent.database, shape, kind)
        if kind is Kind.BEGIN:
            session.is_in_transaction = True
        elif kind in (Kind.REBUILD, Kind.SETUP) or (is_migration and kind not in _OF_THE_SESSION):
            self.of_setup += 1
        elif kind is Kind.UNSAFE:
            self.omitted["they wait, or affect the whole server"] += 1
        elif kind is Kind.UNKNOWN:
            self.omitted[f"they begin with {shape.verb}"] += 1
        else:
            is_judged = kind is not Kind.HOUSEKEEPING and not (sent.is_fixture or is_migration)
            self.of_setup += not is_judged
            is_explicit = session.is_in_transaction or not session.autocommits
            copy = self._copies[sent.database]
            if kind not in _OF_THE_SESSION:
                self._used.add(copy)
            unit = session.unit if session.unit and session.copy == copy else next(self._numbers)
            has_ended = kind in (Kind.COMMIT, Kind.ROLLBACK)
            session.is_in_transaction &= not has_ended
            session.unit = unit if is_explicit and not has_ended else 0
            session.copy = copy
            encoded = text.encode(errors="surrogateescape")
            return unit, copy, sent.session, is_explicit, session.joined, number, encoded, is_judged
        return None

    def _replayable(self, sent: Sent) -> Statement:
        """Take the query out of a COPY, and drop the name of a database or of a test's own schema."""
        text, shape = sent.statement
        if shape.verb == "COPY":
            self.omitted.update(["the log lacks the rows of COPY"] if _COPY_IN.match(shape.text) else [])
            text = _COPY.sub(r"SELECT \2 FROM \1", text)
        for qualifier, name in shape.sources:
            if name in self._tables and qualifier.strip('"`').lower() not in self._qualifiers:
                text = re.sub(rf"(?<!\w){re.escape(qualifier)}\.", "", text)
        if text == sent.statement.text:
            return sent.statement
        return next(statements_in(text, sent.syntax), sent.statement)

    def _note_effect(self, database: str, shape: Shape, kind: Kind) -> None:
        if kind in _OF_THE_SESSION or (shape.verb in ("SELECT", "SHOW", "SET", "DEALLOCATE") and not shape.empties):
            return
        if kind is Kind.REBUILD:
            named = _OF_A_DATABASE.match(shape.text)
            database = named[1] if named else database
            if self._copies[database] in self._used:
                del self._copies[database]
        self.has_changed_data |= database in self._databases

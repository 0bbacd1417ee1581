"""The script that replays transactions on one connection, and the parser of the client's errors. Pure.

Each statement is sent in hexadecimal on a line of its own. So the client takes nothing in it for a command, and an
error's line number identifies it.
"""

from __future__ import annotations

import array
import bisect
import re
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from pytest_swarm.checks.statements.kinds import SqlKind
from pytest_swarm.checks.statements.shapes import Shape, bare
from pytest_swarm.stack.database.logins import MYSQL, POSTGRES

NO_ROW = "no row"
"""The text of the error for an UPDATE or a DELETE that has matched no row."""
_CHUNK_BYTES = 16 << 10
# An error does not abort the transaction, so that the later statements are judged too.
_FUNCTION = f"""
CREATE FUNCTION pg_temp.run(hex text, needs_row bool) RETURNS void LANGUAGE plpgsql AS $$
DECLARE count bigint;
BEGIN
  EXECUTE convert_from(decode(hex, 'hex'), 'UTF8');
  GET DIAGNOSTICS count = ROW_COUNT;
  IF needs_row AND count = 0 THEN RAISE INFO '{NO_ROW}' USING ERRCODE = '02000'; END IF;
EXCEPTION WHEN OTHERS OR query_canceled OR assert_failure THEN RAISE INFO '%', SQLERRM USING ERRCODE = SQLSTATE;
END$$;"""
_LIMITS = "SET lock_wait_timeout = 5 /*M!100100 , max_statement_time = 30 */ /*!50708 , max_execution_time = 30000 */;"
_EXECUTE = "SET @swarm = x'{}'; PREPARE swarm FROM @swarm; EXECUTE swarm;"
_UNCHECKED = "SET @checks = @@foreign_key_checks, foreign_key_checks = 0; {} SET foreign_key_checks = @checks;"


class _Syntax(NamedTuple):
    connected: str
    new_session: str
    run: str
    run_on_rows: str
    error: re.Pattern[str]


_SYNTAX = {
    POSTGRES: _Syntax(
        connected=_FUNCTION,
        new_session="RESET SESSION AUTHORIZATION; RESET ROLE; RESET ALL;",
        run="SELECT pg_temp.run('{}', false);",
        run_on_rows="SELECT pg_temp.run('{}', true);",
        error=re.compile(r"^psql:<stdin>:(\d+): (?:INFO|ERROR):  (?!00000)(\w{5}): (.*)", re.MULTILINE),
    ),
    MYSQL: _Syntax(
        connected=_LIMITS,
        new_session=f"connect\n{_LIMITS}",
        run=_EXECUTE,
        run_on_rows=f"{_EXECUTE} SET sql_warnings = IF(ROW_COUNT() = 0, '{NO_ROW}', 'OFF');",
        error=re.compile(r"^ERROR (?=\d+ \(\w{5}\) at line (\d+))(\d+) .*?: (.*)", re.MULTILINE),
    ),
}
# A test's own schema does not exist in the copy.
_DEFAULT_PATH = "DO $$BEGIN IF current_schema() IS NULL THEN RESET search_path; END IF; END$$;"
_PLAIN_SAVEPOINT = re.compile(r"""[\w ]+(?:"[\w .-]+"|`[\w .-]+`)?""")
_TRUNCATE = re.compile(r"TRUNCATE\s+(?:TABLE\s)?(.*?)(\s+\w+\s+IDENTITY)?(?:\s+CASCADE|\s+RESTRICT)?", re.I | re.DOTALL)


class ScriptStep(NamedTuple):
    shape: Shape
    kind: SqlKind
    text: str
    is_judged: bool


class Transaction(NamedTuple):
    copy: int
    """The number of the database copy. It differs for each database, and after the tests have rebuilt one."""
    session: str
    settings: tuple[str, ...]
    """The SET statements that the session sent before the transaction."""
    is_explicit: bool
    steps: Iterable[ScriptStep]


class Error(NamedTuple):
    code: str
    text: str
    """The server's message, which may quote values."""


Place = tuple[int, Shape]
"""The index of a statement among the judged ones, and its shape."""


class Script:
    """A replay's client script. `new_copy` connects to a new copy; without it, the database itself is written.

    The suite's cleanups skip the tables that are `gone`, because most of them would find the tables in the catalog.
    """

    def __init__(self, dialect: str, new_copy: str = "", gone: Collection[str] = ()) -> None:
        self.shapes: list[Shape] = []
        """The shape of each judged statement."""
        self._dialect = dialect
        self._syntax = _SYNTAX[dialect]
        self._new_copy = new_copy
        self._gone = gone
        self._lines = array.array("L")
        self._copying: set[int] = set()
        self._count = 0
        self._settings: tuple[str, ...] | None = None
        """The connection's current settings, if they are known."""
        self._savepoints: set[str] = set()

    def chunks(self, transactions: Iterable[Transaction]) -> Iterator[bytes]:
        chunk = bytearray()
        for text in self._texts(transactions):
            self._count += text.count("\n") + 1
            chunk += f"{text}\n".encode()
            if len(chunk) > _CHUNK_BYTES:
                yield bytes(chunk)
                chunk.clear()
        yield bytes(chunk) + b"ENDED;\n\\q\n"  # its error shows that the client has come this far

    def errors_in(self, output: str) -> dict[Place, Error]:
        """Parse the client's errors. Raises ValueError if a copy could not be made, or the replay is incomplete."""
        errors: dict[int, Error] = {}  # EXECUTE fails too after a failed PREPARE
        for line, code, text in self._syntax.error.findall(output):
            is_unmet = text == NO_ROW or text.endswith(f"to the value of '{NO_ROW}'")
            errors.setdefault(int(line), Error(code, NO_ROW if is_unmet else text))
        if failed := self._copying.intersection(errors):
            raise ValueError(f"it could not be copied (error {errors[min(failed)].code})")
        if errors.pop(self._count + 1, Error("", "")).code not in ("42601", "1064"):
            raise ValueError("the replay ended early: see the server's log")
        indexes = {bisect.bisect_left(self._lines, line): line for line in sorted(errors)}
        judged = (index for index, line in indexes.items() if line in self._lines[index : index + 1])
        return {(index, self.shapes[index]): errors[self._lines[index]] for index in judged}

    def _texts(self, transactions: Iterable[Transaction]) -> Iterator[str]:
        copy = session = None
        for transaction in transactions:
            if transaction.copy != copy:
                self._copying.update(range(self._count + 1, self._count + self._new_copy.count("\n") + 1))
                yield self._new_copy + self._syntax.connected
                copy = transaction.copy
                self._settings = session = None
            if transaction.session != session and transaction.settings != self._settings:
                yield self._syntax.new_session
                yield from map(self._setting, transaction.settings)
            session = transaction.session
            self._settings = transaction.settings
            self._savepoints.clear()
            if transaction.is_explicit:
                yield "BEGIN;"
            for step in transaction.steps:
                if step.is_judged:
                    self._lines.append(self._count + 1)
                    self.shapes.append(step.shape)
                yield self._query(step.shape, step.text) if step.kind is SqlKind.QUERY else self._control(step)
            if transaction.is_explicit:  # the connection may have closed instead
                yield "ROLLBACK;"

    def _query(self, shape: Shape, text: str) -> str:
        if shape.verb in ("UPDATE", "DELETE") and not shape.empties:
            return self._syntax.run_on_rows.format(_hex(text))
        if self._dialect == POSTGRES and (cleanup := _TRUNCATE.fullmatch(text)):
            names = [name for name in cleanup[1].split(",") if bare(name).strip('" ') not in self._gone]
            text = f"TRUNCATE {','.join(names)} {cleanup[2] or ''} CASCADE" if names else "SELECT"
        line = self._syntax.run.format(_hex(text))
        is_unchecked = self._dialect == MYSQL and shape.verb == "INSERT" and self._new_copy
        return _UNCHECKED.format(line) if is_unchecked else line

    def _control(self, step: ScriptStep) -> str:
        if step.kind is SqlKind.SAVEPOINT and _PLAIN_SAVEPOINT.fullmatch(step.text):
            return self._savepoint(step)
        if step.kind in (SqlKind.COMMIT, SqlKind.ROLLBACK):
            return f"{step.kind.name};"
        return self._setting(step.text)

    def _savepoint(self, step: ScriptStep) -> str:
        """Return a savepoint command. One that predates a table rebuild is unknown, and would abort the transaction."""
        name = step.text.rpartition(" ")[2].strip('"').lower()
        if step.shape.verb == "SAVEPOINT":
            self._savepoints.add(name)
        if name in self._savepoints or self._dialect != POSTGRES:
            return f"{step.text};"
        return "ROLLBACK AND CHAIN;" if step.shape.verb == "ROLLBACK" else ""

    def _setting(self, text: str) -> str:
        self._settings = None
        return self._syntax.run.format(_hex(text)) + (_DEFAULT_PATH if self._dialect == POSTGRES else "")


def _hex(text: str) -> str:
    return text.encode(errors="surrogateescape").hex()

"""The scripts that replay trials and roll them back, and the parser of the client's errors. Pure.

Each statement is sent in hexadecimal on a line of its own. So the client takes nothing in it for a command, and an
error's line number identifies it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.database.logins import MYSQL, POSTGRES
from pytest_swarm.database.sql.log_formats import END
from pytest_swarm.database.sql.samples import Trial

# The rows that a foreign key needs are not there. The replica role would also turn off the application's triggers,
# which an expand step relies on, and ALTER TABLE would wait for the stack's sessions.
_BEGIN = {
    POSTGRES: (
        r"\set VERBOSITY verbose",
        r"\set SHOW_CONTEXT never",
        r"\set ON_ERROR_ROLLBACK on",
        "SET log_min_messages = panic; SET log_statement = none; SET log_min_duration_statement = -1;",
        "SET client_min_messages = error; SET lc_messages = 'C'; BEGIN READ WRITE;",
        "UPDATE pg_trigger SET tgenabled = 'D' WHERE tgisinternal AND tgconstrrelid <> 0;",
        "SET CONSTRAINTS ALL IMMEDIATE;",
    ),
    MYSQL: (
        "SET foreign_key_checks = 0, sql_select_limit = 1, innodb_lock_wait_timeout = 5, lock_wait_timeout = 5;",
        "SET autocommit = 0 /*M!100100 , max_statement_time = 5 */ /*!50708 , max_execution_time = 5000 */;",
    ),
}
_RUN = {
    POSTGRES: "DO $$BEGIN EXECUTE convert_from(decode('{}', 'hex'), 'UTF8'); END$$;",
    MYSQL: "SET @s = x'{}'; PREPARE s FROM @s; EXECUTE s;",
}
_ERRORS = {
    POSTGRES: re.compile(r"^psql:<stdin>:(?P<line>\d+): \w+:  (?P<code>(?P<state>\w{5})): (?P<text>.*)", re.MULTILINE),
    MYSQL: re.compile(r"^ERROR (?P<code>\d+) \((?P<state>\w{5})\) at line (?P<line>\d+): (?P<text>.*)", re.MULTILINE),
}
_NO_ARGUMENTS = "1210"
"""MariaDB logs a bulk execution without its values. The server has accepted such a statement's names."""
_NO_TABLE = "1146"
_TEMPLATE = "swarm_rollout_template"

WITHOUT_ROLLBACK = """
SELECT JSON_ARRAY(LOWER(t.table_name), MIN(
  t.engine IN ('MyISAM', 'Aria', 'MEMORY') AND t.create_options NOT LIKE '%partitioned%'
  AND t.table_name NOT IN (SELECT event_object_table FROM information_schema.triggers)
)) FROM information_schema.tables t JOIN information_schema.engines e USING (engine)
WHERE e.transactions <> 'YES' AND t.table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
GROUP BY t.table_name
"""
"""MySQL's tables without transactions, and whether a temporary copy of each would behave the same."""
_WITH_LOOKUPS = {
    POSTGRES: r"""
WITH lookups AS (
  SELECT oid, proname FROM pg_proc
  WHERE prosrc ~* '\m(select|perform)\M.*\mfrom\M' AND pronamespace <> 'pg_catalog'::regnamespace)
SELECT json_build_array(lower(c.relname), bool_or(t.tgtype & 66 <> 0)) -- BEFORE or INSTEAD OF
FROM pg_trigger t JOIN pg_proc p ON p.oid = t.tgfoid JOIN pg_class c ON c.oid = t.tgrelid
JOIN lookups l ON l.oid = p.oid OR strpos(lower(p.prosrc), lower(l.proname) || '(') > 0 GROUP BY lower(c.relname)
""",
    MYSQL: """
SELECT JSON_ARRAY(LOWER(event_object_table), MAX(action_timing = 'BEFORE')) FROM information_schema.triggers
WHERE HEX(trigger_schema) = '{database}' AND (LOWER(action_statement) LIKE '%select%from%' OR EXISTS (
  SELECT 1 FROM information_schema.routines WHERE routine_schema = trigger_schema
  AND LOWER(routine_definition) LIKE '%select%from%'
  AND INSTR(HEX(LOWER(action_statement)), HEX(LOWER(CONCAT(routine_name, '('))))))
GROUP BY event_object_table
""",
}
"""MySQL's texts may differ in their collations, so they are compared in hexadecimal."""

Place = tuple[int, int]
"""The index of a trial, and of a statement in it."""


class Error(NamedTuple):
    code: str
    state: str
    text: str
    """May quote values."""


def query_for_lookups(dialect: str, database: str) -> str:
    """Select the tables with a trigger that reads other rows, and whether one runs before a write."""
    return _WITH_LOOKUPS[dialect].format(database=database.encode().hex().upper())


class Script:
    """`schemas` are added to PostgreSQL's search path.

    A write to a table `without_rollback` goes to an empty temporary copy, or is only planned if it can have none.
    """

    def __init__(
        self, dialect: str, trials: Sequence[Trial], schemas: Iterable[str], without_rollback: Mapping[str, bool]
    ) -> None:
        self._dialect = dialect
        self._lines = list(_BEGIN[dialect])
        self._places: dict[int, Place] = {}
        if dialect == POSTGRES:
            path = "".join(', "{}"'.format(each.replace('"', '""').replace("'", "''")) for each in schemas)
            self._run(f"SELECT set_config('search_path', current_setting('search_path') || '{path}', false)")
            self._lines.append("SAVEPOINT trial;")
        self._preamble, mode = len(self._lines), ""
        self._copying: set[int] = set()
        planned = {name for name, can_be_copied in without_rollback.items() if not can_be_copied}
        for number, trial in enumerate(trials):
            first = trial[0]
            if first.mode != mode:
                self._lines.append("SET sql_mode = DEFAULT;")
                self._run((mode := first.mode) or "DO 0")
                self._lines += _BEGIN[dialect]
            copies = {
                each.shape.written: each.shape.target for each in trial if without_rollback.get(each.shape.written)
            }
            for table in copies.values():
                self._hide_behind_copy(table)
            # A seeded row may have the same key.
            if first.shape.verb == "INSERT" and first.shape.written not in without_rollback:
                self._run(f"DELETE FROM {first.shape.target}")
            for index, sample in enumerate(trial):
                self._run("EXPLAIN " * (sample.shape.written in planned) + sample.text)
                self._places[len(self._lines)] = number, index
            self._lines.append("ROLLBACK TO trial;" if dialect == POSTGRES else "ROLLBACK;")
            for table in copies.values():
                self._run(f"DROP TEMPORARY TABLE {table}")
        self._lines += ["ROLLBACK;", f"SELECT '{END}';", r"\q", ""]

    def __bytes__(self) -> bytes:
        return "\n".join(self._lines).encode()

    def errors_in(self, output: str) -> dict[Place, Error]:
        """Raises ValueError if the session or a copy could not be set up."""
        first: dict[int, Error] = {}  # EXECUTE fails too after a failed PREPARE
        for found in _ERRORS[self._dialect].finditer(output):
            first.setdefault(int(found["line"]), Error(*found.group("code", "state", "text")))
        for line, error in first.items():
            if line <= self._preamble or (line in self._copying and error.code != _NO_TABLE):
                raise ValueError(error.text)
        return {place: first[n] for n, place in self._places.items() if n in first and first[n].code != _NO_ARGUMENTS}

    def _hide_behind_copy(self, table: str) -> None:
        """A temporary table hides the one of the same name from this session, but cannot be created LIKE it."""
        for name, original in ((_TEMPLATE, table), (table, _TEMPLATE)):
            self._run(f"CREATE TEMPORARY TABLE {name} LIKE {original}")
            self._copying.add(len(self._lines))
        self._run(f"DROP TEMPORARY TABLE {_TEMPLATE}")

    def _run(self, statement: str) -> None:
        self._lines.append(_RUN[self._dialect].format(statement.encode(errors="surrogateescape").hex()))

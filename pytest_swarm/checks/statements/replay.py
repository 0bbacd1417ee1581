"""Replays a recording in a disposable server, with the server's own client. All functions raise `read_errors`."""

from __future__ import annotations

import collections
import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from pytest_swarm.analysis.audits.release.schema import SchemaChange
from pytest_swarm.analysis.audits.release.statements import FailedStatement
from pytest_swarm.checks.statements.copies import COPY, copying
from pytest_swarm.checks.statements.fullest import until_fullest
from pytest_swarm.checks.statements.judge import SqlBaseline, implied_schemas
from pytest_swarm.checks.statements.recording import SqlRecording
from pytest_swarm.checks.statements.scripts import Error, Place, Script, Transaction
from pytest_swarm.checks.statements.shapes import bare
from pytest_swarm.stack.database.catalog import checked
from pytest_swarm.stack.database.container_access import Unreadable
from pytest_swarm.stack.database.logins import MYSQL, POSTGRES
from pytest_swarm.stack.database.servers import DatabaseServer
from pytest_swarm.stack.database.snapshot import Table

_SECONDS = 1800.0
_WITHOUT_RESULTS = ("sh", "-c", 'exec "$@" >/dev/null', "sh")
_MYSQL_OPTIONS = ("--force", "--skip-reconnect", "--loose-commands")  # MySQL 9 would ignore the command to quit
_OPTIONS = ("statement_timeout=30s", "log_min_messages=panic", "log_statement=none", "log_min_duration_statement=-1")
_QUIET = ("client_min_messages=error", "lc_messages=C", "synchronous_commit=off")
_SETTINGS = """
SELECT json_build_array('search_path=' || current_setting('search_path')) UNION ALL
SELECT json_build_array(unnest(setconfig)) FROM pg_db_role_setting JOIN pg_database ON oid = setdatabase
WHERE datname = current_database() AND setrole = 0
"""
_CODE = {
    POSTGRES: "SELECT json_build_array(proname || ' ' || prosrc) FROM pg_proc WHERE oid >= 16384",
    MYSQL: """
SELECT JSON_ARRAY(action_statement) FROM information_schema.triggers WHERE trigger_schema <> 'sys';
SELECT JSON_ARRAY(routine_definition) FROM information_schema.routines WHERE routine_schema NOT IN ('sys', 'mysql')
""",
}


def on_old_schema(
    server: DatabaseServer, database: str, tables: Mapping[str, Table], recording: SqlRecording
) -> SqlBaseline:
    with copying(server, database, tables) as new_copy:
        script = Script(server.dialect, new_copy)
        errors = _errors(server, database, script, recording.transactions(), implied_schemas(recording.shapes, tables))
    return SqlBaseline(server.container.service, database, tables, collections.Counter(script.shapes), errors)


def on_new_schema(
    server: DatabaseServer,
    baseline: SqlBaseline,
    recording: SqlRecording,
    new: Mapping[str, Table],
    changes: Sequence[SchemaChange],
) -> list[FailedStatement]:
    database = baseline.database
    gone = {bare(name) for name in baseline.tables} - {bare(name) for name in new}
    schemas = implied_schemas(recording.shapes, baseline.tables)
    with copying(server, database, new) as new_copy:
        errors = _errors(server, database, Script(server.dialect, new_copy, gone), recording.transactions(), schemas)
    code = server.rows(_CODE[server.dialect], database) if errors else []
    return baseline.failures(errors, new, changes, " ".join(str(text) for (text,) in code))


def fill(server: DatabaseServer, baseline: SqlBaseline, recording: SqlRecording, wanted: Collection[str]) -> None:
    """Commit to the database itself the rows of the moment at which the `wanted` tables were fullest."""
    transactions = until_fullest(recording.transactions, wanted, baseline.errors)
    schemas = implied_schemas(recording.shapes, baseline.tables)
    _errors(server, baseline.database, Script(server.dialect), transactions, schemas)


def _errors(
    server: DatabaseServer, database: str, script: Script, transactions: Iterable[Transaction], schemas: Iterable[str]
) -> dict[Place, Error]:
    command, environment = server.command(database)
    if server.dialect == POSTGRES:
        path, *settings = (setting for (setting,) in checked(server.rows(_SETTINGS, database), list[tuple[str]]))
        path += "".join(', "{}"'.format(name.replace('"', '""')) for name in schemas)
        options = (re.sub(r"[\s\\]", r"\\\g<0>", option) for option in (*settings, path, *_OPTIONS, *_QUIET))
        environment["PGOPTIONS"] = " ".join(f"-c {option}" for option in options)
        command += ["-q", "-v", "VERBOSITY=verbose", "-v", "SHOW_CONTEXT=never", "-f", "-"]
    else:
        command += [*_MYSQL_OPTIONS, f"--database={database}"]
    output = server.container.feed([*_WITHOUT_RESULTS, *command], environment, script.chunks(transactions), _SECONDS)
    try:
        return script.errors_in(output.errors.replace(COPY, database))
    except ValueError as error:
        raise Unreadable(f"in {database}, {error}") from None

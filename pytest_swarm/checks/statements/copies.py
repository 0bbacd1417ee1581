"""Copies a database on its own server, so that the replay can commit without colliding with the stack's sessions."""

from __future__ import annotations

import contextlib
import posixpath
import re
from collections.abc import Collection, Iterator

from pytest_swarm.stack.database.catalog import checked
from pytest_swarm.stack.database.container_access import Unreadable
from pytest_swarm.stack.database.logins import POSTGRES
from pytest_swarm.stack.database.servers import DatabaseServer

COPY = "swarm_rollout_copy"
_TEMPLATE = "swarm_rollout_template"
_DUMP_SECONDS = 600.0
_WRITABLE = "SET default_transaction_read_only = off; SET statement_timeout = 0"
_DUMP = f'"$0" --no-subscriptions | "$1" -Xqw -d {_TEMPLATE} >/dev/null'
# The server may generate other keys than in the tests' run, so foreign keys only cascade.
_UNCHECKED = """
UPDATE pg_trigger SET tgenabled = 'D' WHERE tgisinternal AND tgfoid::regproc::text ~ 'RI_FKey_(check|noaction|restrict)'
"""
# TimescaleDB keeps a scheduler connected to each database that has the extension, unless it is marked as a template.
_AS_TEMPLATE = (
    f"ALTER DATABASE {_TEMPLATE} IS_TEMPLATE true",
    "DO $$ BEGIN PERFORM pg_terminate_backend(pid) FROM pg_stat_activity "
    f"WHERE datname = '{_TEMPLATE}' AND pid <> pg_backend_pid(); END $$",
)
_AS_DROPPABLE = f"""
DO $$ BEGIN
  IF EXISTS (SELECT FROM pg_database WHERE datname = '{_TEMPLATE}') THEN
    ALTER DATABASE {_TEMPLATE} IS_TEMPLATE false;
  END IF;
END $$
"""
_MYSQL_OBJECTS = """
SELECT JSON_ARRAY(IF(t.table_type = 'VIEW', 'VIEW', 'TABLE'), t.table_name, (
  SELECT COALESCE(GROUP_CONCAT(CONCAT('`', REPLACE(column_name, '`', '``'), '`')), '') FROM information_schema.columns c
  WHERE c.table_schema = DATABASE() AND c.table_name = t.table_name AND COALESCE(generation_expression, '') = ''))
FROM information_schema.tables t WHERE t.table_schema = DATABASE();
SELECT JSON_ARRAY(routine_type, routine_name, '') FROM information_schema.routines WHERE routine_schema = DATABASE();
SELECT JSON_ARRAY('TRIGGER', trigger_name, event_object_table) FROM information_schema.triggers
WHERE trigger_schema = DATABASE() ORDER BY action_order
"""
_OF_THE_ROW = re.compile(r"\b(?:old|new)`?\.`?(\w+)")
_DEFINER = re.compile(r" DEFINER=\S+")
_ESCAPE = re.compile(r"\\(.)")
_ESCAPES = {"n": "\n", "t": "\t", "0": "\0"}


@contextlib.contextmanager
def copying(server: DatabaseServer, database: str, tables: Collection[str]) -> Iterator[str]:
    """Yield the lines with which the client connects to a new copy. Raises `read_errors`."""
    is_postgres = server.dialect == POSTGRES
    try:
        yield _postgres_copy(server, database, tables) if is_postgres else _mysql_copy(server, database)
    finally:
        drops = [f"DROP DATABASE IF EXISTS {name}" for name in (COPY, _TEMPLATE)]
        server.query([_WRITABLE, _AS_DROPPABLE, *drops] if is_postgres else drops)


def _postgres_copy(server: DatabaseServer, database: str, tables: Collection[str]) -> str:
    """Return the lines that create a copy from a dump. A database cannot be a template while it has connections."""
    server.query([_WRITABLE, f"CREATE DATABASE {_TEMPLATE} TEMPLATE template0"])
    dump = posixpath.join(posixpath.dirname(server.client), "pg_dump")
    environment = server.command(database)[1] | {"PGOPTIONS": "-c log_min_messages=panic"}
    server.container.run(["sh", "-c", _DUMP, dump, server.client], environment, _DUMP_SECONDS)
    if missing := set(tables) - server.read_schema([_TEMPLATE]).get(_TEMPLATE, {}).keys():
        raise Unreadable(f"its pg_dump did not copy {min(missing)}")
    server.query([_WRITABLE, _UNCHECKED, *_AS_TEMPLATE], _TEMPLATE)
    return (
        f"\\c {_TEMPLATE}\nDROP DATABASE IF EXISTS {COPY};\nCREATE DATABASE {COPY} TEMPLATE {_TEMPLATE};\n\\c {COPY}\n"
    )


def _mysql_copy(server: DatabaseServer, database: str) -> str:
    """Return the lines that create a copy from `SHOW CREATE`, because not every image has mysqldump."""
    source = _quoted(database)
    listed = server.rows([f"USE {source}", "SET group_concat_max_len = 1000000", _MYSQL_OBJECTS])
    objects = checked(listed, list[tuple[str, str, str]])
    shows = "".join(f"SHOW CREATE {kind} {_quoted(name)};\n" for kind, name, _ in objects)
    command, environment = server.command()
    output = server.container.run([*command, "-e", shows, database], environment)
    rows = [line.split("\t") for line in output.text.split("\n")[:-1]]
    if len(rows) != len(objects):
        raise Unreadable(f"the definitions in {database} could not be read")
    names = "|".join(re.escape(name) for _, name, _ in objects)
    qualifier = re.compile(rf"(?<!\w)`?{re.escape(database)}`?\.(?=`?(?:{names})\b)")
    lines = ["connect", f"DROP DATABASE IF EXISTS {COPY}; CREATE DATABASE {COPY};", f"connect {COPY}", "DELIMITER ;;;"]
    lines.append("SET foreign_key_checks = 0, sql_mode = 'NO_AUTO_VALUE_ON_ZERO';;;")
    views = []
    tables: dict[str, str] = {}
    for (kind, name, detail), row in zip(objects, rows, strict=True):
        field = 1 if kind in ("TABLE", "VIEW") else 2
        if len(row) <= field:
            raise Unreadable(f"the definition of {name} in {database} could not be read")
        escaped = row[field]
        definition = qualifier.sub("", _ESCAPE.sub(lambda found: _ESCAPES.get(found[1], found[1]), escaped))
        definition = _DEFINER.sub("", definition, count=1)  # that account has no rights in the copy
        if kind == "TABLE":
            tables[name] = definition.lower()
            table = _quoted(name)
            lines.append(f"{definition};;;\nINSERT INTO {table} ({detail}) SELECT {detail} FROM {source}.{table};;;")
        elif kind == "VIEW":
            views.append(f"{definition};;;")
        else:
            # A trigger outlives a column that it uses, but cannot be created without it.
            used = set(_OF_THE_ROW.findall(definition.lower())) if kind == "TRIGGER" else set()
            dropped = [column for column in used if f"\n  `{column}` " not in tables.get(detail, "")]
            lines += [f"ALTER TABLE {_quoted(detail)} ADD `{column}` int;;;" for column in dropped]
            lines.append(f"SET sql_mode = '{row[1]}';;;\n{definition}\n;;;")
            lines += [f"ALTER TABLE {_quoted(detail)} DROP `{column}`;;;" for column in dropped]
    # A view may need another, and the migration may have broken one. So these share the first unchecked line.
    return "\n".join([*lines, "DELIMITER ;", " ".join(views * min(len(views), 5)).replace(";;;", ";")])


def _quoted(name: str) -> str:
    return "`{}`".format(name.replace("`", "``"))

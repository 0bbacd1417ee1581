"""The queries that count the rows of each table, and the rules for vanished rows and rewritten tables. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from pytest_swarm.analysis.audits.release.schema import MAX_ROWS, RewrittenTable, VanishedRows
from pytest_swarm.stack.database.catalog import checked, name_of

_TABLES_PER_QUERY = 100  # a query is one argument of a command, and their length is limited

# One table that is locked or forbidden must not fail the whole statement.
POSTGRES_COUNTS = f"""
SELECT json_build_array(current_database(), CASE n.nspname WHEN 'public' THEN '' ELSE n.nspname || '.' END || c.relname,
  (SELECT string_agg(attname, ',' ORDER BY attname) FROM pg_attribute
   WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped),
  CASE WHEN has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
    AND NOT row_security_active(c.oid)
    AND c.oid NOT IN (SELECT relation FROM pg_locks WHERE locktype = 'relation' AND mode = 'AccessExclusiveLock')
  THEN substring(query_to_xml(
    format('SELECT count(*) AS n FROM (SELECT FROM %s LIMIT {MAX_ROWS}) t', c.oid::regclass), false, true, ''
  )::text FROM '<n>([0-9]+)')::int END,
  (WITH RECURSIVE tree(id) AS (
     SELECT c.oid UNION ALL SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = id WHERE c.relkind = 'p')
   SELECT coalesce(json_agg(json_build_array(p.oid::bigint, p.relfilenode::bigint, concat_ws(' ',
     p.relpersistence, p.reltablespace, p.relam, p.reltoastrelid,
     (SELECT string_agg(atttypid || ':' || atttypmod, ' ' ORDER BY attnum) FROM pg_attribute
      WHERE attrelid = p.oid AND attnum > 0)))), '[]')
   FROM tree JOIN pg_class p ON p.oid = id WHERE p.relkind = 'r'))
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND n.nspname !~ '^(pg_|information_schema$|_timescaledb)'
"""
MYSQL_TABLES = """
SELECT JSON_ARRAY(table_schema, table_name, GROUP_CONCAT(column_name ORDER BY column_name))
FROM information_schema.columns WHERE table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
  AND (table_schema, table_name) NOT IN (SELECT table_schema, table_name FROM information_schema.views)
GROUP BY table_schema, table_name
"""


class Storage(NamedTuple):
    """Where PostgreSQL keeps the rows of a table, or of one of its partitions."""

    oid: int
    """The table's identifier, which survives a rename."""
    file: int
    layout: str
    """The types of the columns, and other properties that TRUNCATE leaves alone."""


class Count(NamedTuple):
    columns: str | None
    rows: int | None
    """The number of rows, at most `MAX_ROWS`; None if the table could not be read."""
    storage: tuple[Storage, ...] = ()


class _Row(NamedTuple):
    database: object
    table: object
    columns: str | None
    rows: int | None
    storage: tuple[Storage, ...] = ()


Counts = Mapping[tuple[str, str], Count]
"""The counts by database and table."""


def mysql_counts(tables: Sequence[Sequence[str]]) -> Iterator[str]:
    """Yield queries that together return one count for each row of `MYSQL_TABLES`, in order."""
    names = [".".join(f"`{part.replace('`', '``')}`" for part in table[:2]) for table in tables]
    counts = [f"SELECT JSON_ARRAY(COUNT(*)) FROM (SELECT 1 FROM {name} LIMIT {MAX_ROWS}) t" for name in names]
    for start in range(0, len(counts), _TABLES_PER_QUERY):
        yield "; ".join(["SET lock_wait_timeout = 2", *counts[start : start + _TABLES_PER_QUERY]])


def counts_of(rows: Iterable[Sequence[Any]]) -> Counts:
    """Parse the rows of a count query. Raises ValueError."""
    tables = checked(rows, list[_Row])
    return {(name_of(row.database), name_of(row.table)): Count(row.columns, row.rows, row.storage) for row in tables}


def vanished_rows(service: str, before: Sequence[Counts], after: Sequence[Counts]) -> Iterator[VanishedRows]:
    """Yield the tables that shrank between the counts `before` a migration and the counts `after` it.

    A table is treated as a queue, and skipped, if it also shrank without the migration, or lost only the rows that it
    had just gained. Dropped tables are left to the schema comparison.
    """
    old = before[-1]
    new = after[0]
    queues = {*_shrunk(before[0], old), *_shrunk(new, after[-1])}
    just_gained = {key: later - earlier for key, (later, earlier) in _shrunk(old, before[0]).items()}
    added = [new[key] for key in new if key not in old]
    gone = [old[key] for key in old if key not in new]
    for key, (had, has) in sorted(_shrunk(old, new).items()):
        # Rows may have moved to a new table of the same shape, unless that is another table under a new name.
        moved = _rows_like(old[key], added) - _rows_like(old[key], gone)
        if key not in queues and has + moved < had - just_gained.get(key, 0):
            database, table = key
            yield VanishedRows(service=service, database=database, table=table, before=had, after=has)


def rewritten_tables(service: str, before: Sequence[Counts], after: Counts) -> Iterator[RewrittenTable]:
    """Yield the tables whose rows a migration has copied to new files, under their new names."""
    earliest = {part.oid: part for count in before[0].values() for part in count.storage}
    old = {part.oid: (part, count) for count in before[-1].values() for part in count.storage}
    for (database, table), count in sorted(after.items()):
        # A table that also gets new files without the migration proves nothing.
        parts = [part for part in count.storage if part.oid in old and earliest.get(part.oid) == old[part.oid][0]]
        # A change of a partitioned table rewrites all partitions.
        if parts and all(_is_rewritten(*old[part.oid], part, count) for part in parts):
            yield RewrittenTable(service=service, database=database, table=table)


def _is_rewritten(old: Storage, had: Count, new: Storage, has: Count) -> bool:
    """Whether the rows were copied to a new file. A TRUNCATE, which keeps the layout and is fast, does not count."""
    if new.file == old.file or (had.rows and has.rows == 0):
        return False
    return new.layout != old.layout or 0 < (had.rows or 0) <= (has.rows or 0)


def _rows_like(table: Count, others: Iterable[Count]) -> int:
    return sum(other.rows or 0 for other in others if other.columns == table.columns)


def _shrunk(old: Counts, new: Counts) -> dict[tuple[str, str], tuple[int, int]]:
    pairs = {key: (old[key].rows, new[key].rows) for key in old.keys() & new.keys()}
    return {key: (had, has) for key, (had, has) in pairs.items() if had and has is not None and has < had}

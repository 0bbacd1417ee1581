"""The queries that count the rows of each table, and the rules for rewritten tables. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from pytest_swarm.analysis.audits.release.schema import RewrittenTable
from pytest_swarm.checks.schema.fingerprints import Row, quoted
from pytest_swarm.stack.database.catalog import checked, name_of

_TABLES_PER_QUERY = 100  # a query is one argument of a command, and their length is limited
MYSQL_LOCK_TIMEOUT = "SET lock_wait_timeout = 2"
POSTGRES_TIMEOUT = "SET statement_timeout = '10min'"
"""Counting may take longer than other queries. The caller gives up first, and so knows why."""

# One table that is locked or forbidden must not fail the whole statement.
POSTGRES_COUNTS = """
SELECT json_build_array(current_database(), CASE n.nspname WHEN 'public' THEN '' ELSE n.nspname || '.' END || c.relname,
  ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
  substring(counted FROM '<n>([0-9]+)')::bigint,
  (WITH RECURSIVE tree(id) AS (
     SELECT c.oid UNION ALL SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = id WHERE c.relkind = 'p')
   SELECT coalesce(json_agg(json_build_array(p.oid::bigint, p.relfilenode::bigint, concat_ws(' ',
     p.relpersistence, p.reltablespace, p.relam, p.reltoastrelid,
     (SELECT string_agg(atttypid || ':' || atttypmod, ' ' ORDER BY attnum) FROM pg_attribute
      WHERE attrelid = p.oid AND attnum > 0)))), '[]')
   FROM tree JOIN pg_class p ON p.oid = id WHERE p.relkind = 'r'),
  ARRAY(SELECT attname FROM pg_constraint k JOIN pg_attribute ON attrelid = c.oid AND attnum = ANY (conkey)
        WHERE conrelid = c.oid AND contype = 'p' ORDER BY array_position(conkey, attnum)),
  format('%I.%I', n.nspname, c.relname),
  (SELECT coalesce(string_agg(concat_ws(':', atttypid, atttypmod, attcollation), ' ' ORDER BY attname), '')
   FROM pg_constraint JOIN pg_attribute ON attrelid = c.oid AND attnum = ANY (conkey)
   WHERE conrelid = c.oid AND contype = 'p'),
  substring(counted FROM '<writes>([0-9]+)'))
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN (
  SELECT t.oid, CASE WHEN has_schema_privilege(s.oid, 'USAGE') AND has_table_privilege(t.oid, 'SELECT')
    AND NOT row_security_active(t.oid)
    AND t.oid NOT IN (SELECT relation FROM pg_locks WHERE locktype = 'relation' AND mode = 'AccessExclusiveLock')
  THEN query_to_xml(format('SELECT count(*) AS n, %s AS writes FROM %s',
    -- Only a plain table is sure to have xmin.
    CASE WHEN t.relam = 2 AND NOT t.relhassubclass THEN 'sum(xmin::text::bigint)' ELSE 'NULL' END, t.oid::regclass
  ), false, true, '')::text END AS counted
  FROM pg_class t JOIN pg_namespace s ON s.oid = t.relnamespace
  WHERE t.relkind IN ('r', 'p') AND NOT t.relispartition AND s.nspname !~ '^(pg_|information_schema$|_timescaledb)'
  OFFSET 0) tables ON tables.oid = c.oid
"""
MYSQL_COLUMNS = """
SELECT JSON_ARRAY(c.table_schema, c.table_name, c.column_name, CONCAT_WS(' ', c.column_type, c.character_set_name),
  k.ordinal_position, c.collation_name)
FROM information_schema.columns c LEFT JOIN information_schema.key_column_usage k ON k.constraint_name = 'PRIMARY'
  AND (k.table_schema, k.table_name, k.column_name) = (c.table_schema, c.table_name, c.column_name)
WHERE c.table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
  AND (c.table_schema, c.table_name) NOT IN (SELECT table_schema, table_name FROM information_schema.views)
ORDER BY c.ordinal_position
"""
# MariaDB and MySQL 5.7 have the first table, and MySQL 8 the second. Both need the privilege PROCESS.
INNODB_IDS = tuple(
    f"SELECT JSON_ARRAY(name, table_id) FROM information_schema.{table}"
    for table in ("innodb_sys_tables", "innodb_tables")
)


Rows = Mapping[str, Row]
"""Rows by the fingerprint of their key, or by their position if they have none."""


class Storage(NamedTuple):
    """Where PostgreSQL keeps the rows of a table, or of one of its partitions."""

    oid: int
    """The table's identifier, which survives a rename."""
    file: int
    layout: str
    """The types of the columns, and other properties that TRUNCATE leaves alone."""


class Count(NamedTuple):
    """One table at one time."""

    columns: tuple[str, ...]
    rows: int | None
    """The number of rows; None if the table could not be read."""
    storage: tuple[Storage, ...] = ()
    key: tuple[str, ...] = ()
    """The columns of the primary key."""
    sql_name: str = ""
    sample: Rows | None = None
    """The rows whose keys have the lowest hashes, in that order; None if they are unknown."""
    newest: Rows | None = None
    """The rows with the last keys, or all."""
    is_whole: bool = False
    """Whether the sample has every row."""
    types: tuple[str, ...] = ()
    """The type of each column, only in MySQL and MariaDB."""
    key_type: str = ""
    """The types and collations of the key's columns, in a form that serves only for comparisons."""
    writes: int | None = None
    """The sum of the rows' transaction IDs, which each write changes. Only PostgreSQL has it."""
    has_schema: bool = True
    """False for a collection, whose columns are only the fields that its sampled documents have."""

    @property
    def values(self) -> tuple[str, ...]:
        """The columns that hold data. A key of one column only numbers the rows, unless they have nothing else."""
        return tuple(column for column in self.columns if (column,) != self.key) or self.columns

    @property
    def coverage(self) -> float:
        """The share of the rows that the sample has."""
        return len(self.sample or ()) / max(self.rows or 0, 1)

    def lacks_row_of(self, earlier: Count) -> bool:
        return self.is_whole and not set(earlier.sample or ()) <= set(self.sample or ())

    def with_rows(self, sample: Sequence[Row], newest: Sequence[Row] | None) -> Count:
        """Add the rows that were read. `newest` is None if the sample has all."""

        def by_key(rows: Sequence[Row]) -> Rows:
            keys = (" ".join(row.get(column, "") for column in self.key) for row in rows)
            return dict(zip(keys if self.key else map(str, range(len(rows))), rows, strict=True))

        rows = by_key(sample)
        return self._replace(sample=rows, newest=rows if newest is None else by_key(newest), is_whole=newest is None)


class _Row(NamedTuple):
    database: object
    table: object
    columns: tuple[str, ...]
    rows: int | None
    storage: tuple[Storage, ...] = ()
    key: tuple[str, ...] = ()
    sql_name: str = ""
    key_type: str = ""
    writes: int | None = None


class _MysqlColumn(NamedTuple):
    database: str
    table: str
    name: str
    type: str
    key_position: int | None
    collation: str | None


TableName = tuple[str, str]
"""The database and the table."""
Counts = Mapping[TableName, Count]


def mysql_tables(rows: Iterable[Sequence[Any]]) -> dict[TableName, Count]:
    """Parse the rows of `MYSQL_COLUMNS` into tables without a count. Raises ValueError."""
    by_table = defaultdict(list)
    for column in checked(rows, list[_MysqlColumn]):
        by_table[column.database, column.table].append(column)
    tables = {}
    for (database, table), columns in by_table.items():
        key = sorted((column.key_position, column.name) for column in columns if column.key_position)
        tables[name_of(database), name_of(table)] = Count(
            columns=tuple(column.name for column in columns),
            rows=None,
            key=tuple(name for _, name in key),
            sql_name=f"{quoted(database, '`')}.{quoted(table, '`')}",
            types=tuple(column.type for column in columns),
            key_type=" ".join(f"{column.type}:{column.collation}" for column in columns if column.key_position),
        )
    return tables


def mysql_counts(tables: Iterable[Count]) -> Iterator[str]:
    """Yield queries that together return one count for each table, in order."""
    counts = [f"SELECT JSON_ARRAY(COUNT(*)) FROM {each.sql_name}" for each in tables]
    for start in range(0, len(counts), _TABLES_PER_QUERY):
        yield "; ".join([MYSQL_LOCK_TIMEOUT, *counts[start : start + _TABLES_PER_QUERY]])


def counts_of(rows: Iterable[Sequence[Any]]) -> dict[TableName, Count]:
    """Parse the rows of `POSTGRES_COUNTS`. Raises ValueError."""
    tables = checked(rows, list[_Row])
    return {
        (name_of(row.database), name_of(row.table)): Count(
            row.columns, row.rows, row.storage, row.key, row.sql_name, key_type=row.key_type, writes=row.writes
        )
        for row in tables
    }


def retyped_tables(before: Counts, after: Counts) -> Iterator[TableName]:
    """Yield the tables of MySQL in which a column has a new type. InnoDB rebuilds others without blocking writes."""
    for name in sorted(before.keys() & after.keys()):
        old = dict(zip(before[name].columns, before[name].types, strict=False))
        new = dict(zip(after[name].columns, after[name].types, strict=False))
        if any(old[column] != new[column] for column in old.keys() & new.keys()):
            yield name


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

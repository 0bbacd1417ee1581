"""The queries that read a database's table statistics, and what their samples prove about a period. Pure.

PostgreSQL's counters are late: a connection publishes its counts when a transaction ends, but at most once a second,
and otherwise after ten idle seconds (never, before version 15). So each sample also lists the connections.
"""

from __future__ import annotations

import dataclasses
import itertools
import math
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from pytest_swarm.analysis.audits.release.schema import TableUse
from pytest_swarm.stack.database.catalog import checked, name_of, rows_of

PUBLISH_SECONDS = 1.0
_IDLE_SECONDS = 10.0
_TIMER_SLACK_SECONDS = 0.5
_FIRST_WITH_TIMER = 150000

# The connections come first: a connection that has ended has published its counts. A partition counts for its table.
POSTGRES_SAMPLE = f"""
WITH RECURSIVE parts(root, part) AS (
  SELECT oid, oid FROM pg_class WHERE relkind IN ('r', 'p', 'm') AND NOT relispartition
  UNION ALL SELECT root, inhrelid FROM parts JOIN pg_inherits ON inhparent = part)
SELECT json_build_array('server', extract(epoch FROM now()), current_setting('track_counts')::bool,
  current_setting('server_version_num')::int >= {_FIRST_WITH_TIMER})
UNION ALL
SELECT json_build_array('connection', pid, extract(epoch FROM backend_start), state = 'idle',
  extract(epoch FROM coalesce(xact_start, state_change)))
FROM pg_stat_activity WHERE datname = current_database() AND usesysid IS NOT NULL AND pid <> pg_backend_pid()
UNION ALL
SELECT json_build_array('table', current_database(),
  CASE n.nspname WHEN 'public' THEN '' ELSE n.nspname || '.' END || c.relname,
  sum(s.seq_scan + coalesce(s.idx_scan, 0)), sum(s.n_tup_ins + s.n_tup_upd + s.n_tup_del), 0, sum(s.n_tup_ins))
FROM parts JOIN pg_stat_user_tables s ON s.relid = part JOIN pg_class c ON c.oid = root
  JOIN pg_namespace n ON n.oid = c.relnamespace GROUP BY n.nspname, c.relname
"""
# Only MariaDB runs the comments with an M, and only MySQL the others. Both count rows, so a query that finds none
# shows only in MySQL's table locks, or in MariaDB's cache of open tables, which is emptied at the start.
# MariaDB does not count inserts apart from other writes.
MYSQL_START = "SET SESSION lock_wait_timeout = 1 /*M! , GLOBAL userstat = 1 */; /*M! FLUSH LOCAL TABLES */"
MYSQL_SAMPLE = """
SELECT JSON_ARRAY('server', UNIX_TIMESTAMP(NOW(6)), /*M! @@userstat */ /*!50700 @@performance_schema */ + 0, 0)
/*M! UNION ALL SELECT JSON_ARRAY('table', table_schema, table_name, rows_read, rows_changed, 0, rows_changed)
  FROM information_schema.table_statistics */
/*!50700 UNION ALL SELECT JSON_ARRAY('table', object_schema, object_name, i.count_read, i.count_write, l.count_star,
    i.count_insert) FROM performance_schema.table_io_waits_summary_by_table i
  JOIN performance_schema.table_lock_waits_summary_by_table l USING (object_type, object_schema, object_name) */
"""
MYSQL_LAST_SAMPLE = f"{MYSQL_SAMPLE}; /*M! SHOW OPEN TABLES */"

_LATE = "PostgreSQL had not yet published the statistics of every connection"
_EARLY = "PostgreSQL's counts may date from before the end of the migration"
_NO_ROWS = "the statistics do not show statements that fail or find no row"


class TableCounts(NamedTuple):
    reads: int = 0
    writes: int = 0
    opens: int = 0
    inserts: int = 0


class Connection(NamedTuple):
    """A client connection to PostgreSQL. Its times are None if the account may not see them."""

    started: float | None
    is_idle: bool | None
    since: float | None


@dataclasses.dataclass(frozen=True)
class UseSample:
    """The statistics of one database. Times are on the server's clock."""

    time: float
    tables: Mapping[str, TableCounts]
    connections: Mapping[int, Connection] = dataclasses.field(default_factory=dict)
    is_counting: bool = True
    has_idle_timer: bool = True

    def behind(self, moment: float) -> set[int]:
        """Return the connections that may have unpublished counts from before `moment`."""
        return {pid for pid, connection in self.connections.items() if self._published_until(connection) < moment}

    def _published_until(self, connection: Connection) -> float:
        started, is_idle, since = connection
        if started is None or since is None:
            return started or -math.inf
        idle_seconds = _IDLE_SECONDS + _TIMER_SLACK_SECONDS if self.has_idle_timer else math.inf
        if is_idle and self.time - since > idle_seconds:
            return math.inf
        return max(started, since - PUBLISH_SECONDS - (0 if is_idle else idle_seconds))


class _ServerRow(msgspec.Struct, array_like=True, tag="server"):
    time: float
    is_counting: bool | None
    has_idle_timer: bool


class _ConnectionRow(msgspec.Struct, array_like=True, tag="connection"):
    pid: int
    started: float | None
    is_idle: bool | None
    since: float | None


class _TableRow(msgspec.Struct, array_like=True, tag="table"):
    database: object
    name: object
    reads: int
    writes: int
    opens: int
    inserts: int


def sample_of(output: str, database: str) -> UseSample:
    """Parse the output of a sample's query. Raises ValueError."""
    server = None
    connections = {}
    tables = {}
    for row in checked(rows_of(output) or [], list[_ServerRow | _ConnectionRow | _TableRow]):
        if isinstance(row, _ServerRow):
            server = row
        elif isinstance(row, _ConnectionRow):
            connections[row.pid] = Connection(row.started, row.is_idle, row.since)
        elif name_of(row.database) == database:
            tables[name_of(row.name)] = TableCounts(row.reads, row.writes, row.opens, row.inserts)
    if server is None:
        raise ValueError("its client did not print the server's time")
    for owner, name, *_ in (line.split("\t") for line in output.splitlines() if "\t" in line):
        if name_of(owner) == database:
            tables[name_of(name)] = tables.get(name_of(name), TableCounts())._replace(opens=1)
    return UseSample(server.time, tables, connections, bool(server.is_counting), server.has_idle_timer)


def use_of(table: str, during: Sequence[UseSample], ended: float, later: Sequence[UseSample] = ()) -> TableUse:
    """Return whether the table was read and written between the first sample of `during` and `ended`.

    The `later` samples may include other clients, so they can only prove that nothing was counted late.
    """
    if not all(sample.is_counting for sample in during):
        return TableUse(reason="the server's statistics are off; turn on track_counts or performance_schema")
    counts = [sample.tables.get(table, TableCounts()) for sample in (*during, *later)]
    if any(new.reads < old.reads or new.writes < old.writes for old, new in itertools.pairwise(counts)):
        return TableUse(reason="the server's statistics were reset")
    first = counts[0]
    last = counts[len(during) - 1]
    complete = first_complete([*during, *later], ended)
    clean = _clean_intervals(during)

    def judge(kind: int) -> tuple[bool | None, str]:
        if any(counts[index + 1][kind] > counts[index][kind] for index in clean):
            return True, ""
        if last[kind] > first[kind]:
            return None, _EARLY
        return (None, _LATE) if complete is None or counts[complete][kind] > first[kind] else (False, "")

    (read, why_read) = judge(0)
    (written, why_written) = judge(1)
    lacks_inserts = judge(3)[0] is False
    if last.opens > first.opens and not read:
        return TableUse(written=written or None, lacks_inserts=lacks_inserts, reason=_NO_ROWS)
    return TableUse(read=read, written=written, lacks_inserts=lacks_inserts, reason=why_read or why_written)


def first_complete(samples: Sequence[UseSample], ended: float) -> int | None:
    """Return the index of the first sample that has every count from before `ended`."""
    behind: set[int] | None = None
    for index, sample in enumerate(samples):
        if sample.time >= ended:
            behind = sample.behind(ended) if behind is None else behind & sample.behind(ended)
            if not behind:
                return index
    return None


def stale_connections(during: Sequence[UseSample]) -> set[int]:
    """Return the connections that may still have unpublished counts from before the period."""
    return set.intersection(*(sample.behind(during[0].time) for sample in during))


def _clean_intervals(during: Sequence[UseSample]) -> list[int]:
    """Return the indexes of the samples after which, until the next, no count from before the period can arrive."""

    def is_silent(pid: int, before: UseSample, after: UseSample) -> bool:
        state = before.connections[pid]
        if not state.is_idle or state.since is None or after.connections.get(pid) != state:
            return False
        return not after.has_idle_timer or after.time - state.since < _IDLE_SECONDS - _TIMER_SLACK_SECONDS

    return [
        index
        for index, (before, after) in enumerate(itertools.pairwise(during))
        if all(is_silent(pid, before, after) for pid in stale_connections(during[: index + 1]))
    ]

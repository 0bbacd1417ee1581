"""The queries that list a server's sessions, and the rule for which of them wait for a migration. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.stack.database.logins import MYSQL, POSTGRES

MIN_WAIT_SECONDS = 1.0
"""The shortest wait that counts. Batches and lock timeouts cause shorter ones, which must not add up."""

# A standby worker waits for an advisory lock by design, and a concurrent index for a virtual transaction.
_POSTGRES = """
SELECT json_build_array(pid, query,
  CASE state WHEN 'active' THEN extract(epoch FROM clock_timestamp() - query_start) ELSE 0 END,
  extract(epoch FROM clock_timestamp() - xact_start),
  wait_event_type IS NOT DISTINCT FROM 'Lock' AND wait_event NOT IN ('advisory', 'virtualxid'),
  CASE wait_event_type WHEN 'Lock' THEN pg_blocking_pids(pid) END)
FROM pg_stat_activity WHERE backend_type = 'client backend' AND xact_start IS NOT NULL AND pid <> pg_backend_pid()
"""
_MYSQL = """
SELECT JSON_ARRAY(p.id, COALESCE(LEFT(p.info, 4096), ''), IF(p.info IS NULL, 0, p.time), {age},
  COALESCE(p.state LIKE 'Waiting for %lock' OR {is_waiting}, 0), JSON_ARRAY({blocker}))
FROM information_schema.processlist p {join}
WHERE p.id <> CONNECTION_ID() AND p.command IN ('Query', 'Execute', 'Sleep')
"""
_INNODB = {
    "age": "COALESCE(TIMESTAMPDIFF(SECOND, t.trx_started, CONVERT_TZ(NOW(), @@time_zone, 'SYSTEM')), p.time)",
    "is_waiting": "t.trx_state = 'LOCK WAIT'",
    "join": "LEFT JOIN information_schema.innodb_trx t ON t.trx_mysql_thread_id = p.id",
}
_BLOCKER = """(SELECT b.trx_mysql_thread_id FROM {0} w JOIN information_schema.innodb_trx b ON b.trx_id = w.blocking_{1}
  WHERE w.requesting_{1} = t.trx_id ORDER BY b.trx_started LIMIT 1)"""
SESSIONS = {
    POSTGRES: (_POSTGRES,),
    MYSQL: (
        _MYSQL.format(**_INNODB, blocker=_BLOCKER.format("information_schema.innodb_lock_waits", "trx_id")),
        _MYSQL.format(
            **_INNODB, blocker=_BLOCKER.format("performance_schema.data_lock_waits", "engine_transaction_id")
        ),
        _MYSQL.format(age="p.time", is_waiting="FALSE", blocker="", join=""),
    ),
}
"""The queries to try: for MariaDB, for MySQL 8, and for an account without PROCESS, which sees no row locks."""

# PostgreSQL's comments nest, which a pattern cannot follow, so such a comment takes the rest of the statement.
_COMMENTS = {
    POSTGRES: r"--[^\n]*|/\*(?:(?!/\*).)*?\*/|/\*.*",
    MYSQL: r"(?:--(?!\S)|#)[^\n]*|/\*.*?(?:\*/|\Z)",
}
# A quoted name may contain what would otherwise begin a string or a comment.
_NAMES = {POSTGRES: r'"[^"]*"?', MYSQL: r"`[^`]*`?"}
_NUMBER = r"(?<![\w$])\d[\w.]*"
# The server cuts a long statement off, so a literal may be unterminated.
_ESCAPED = r"{0}(?:[^{0}\\]|\\.?|{0}{0})*{0}?"
_STRINGS = {
    POSTGRES: (r"\b[eE]" + _ESCAPED.format("'"), r"'(?:[^']|'')*'?", r"(?P<tag>\$\w*\$).*?(?:(?P=tag)|\Z)"),
    MYSQL: (_ESCAPED.format("'"), _ESCAPED.format('"')),
}
_DDL = re.compile(r"(?:^|;) ?(?:ALTER|CREATE|DROP|LOCK|OPTIMIZE|REINDEX|RENAME|TRUNCATE|VACUUM)\b", re.IGNORECASE)
_TABLE = re.compile(r"""\b(?:FROM|JOIN|INTO|(?<!FOR )(?<!DO )(?<!KEY )UPDATE) (?:ONLY )?([\w."`]+)""", re.IGNORECASE)


class ServerSession(NamedTuple):
    id: int
    statement: str
    """The current statement, or else the last one."""
    seconds: float
    """How long the statement has been running; 0 if it has ended."""
    transaction_seconds: float
    is_waiting: bool = False
    blockers: Sequence[int | None] | None = None


class BlockedQuery(NamedTuple):
    """A statement that waits for a lock. The text fields are as in `LockWait`."""

    seconds: float
    table: str = ""
    statement: str = ""
    behind: str = ""


def without_values(statement: str, dialect: str) -> str:
    """Return a statement on one line, without its comments, and with ? for each literal."""
    tokens = [f"(?P<comment>{_COMMENTS[dialect]})", f"(?P<name>{_NAMES[dialect]})", *_STRINGS[dialect], _NUMBER]
    pattern = re.compile("|".join(tokens), re.DOTALL)
    return " ".join(pattern.sub(lambda found: " " if found["comment"] else found["name"] or "?", statement).split())


def running_queries(sessions: Sequence[ServerSession]) -> list[ServerSession]:
    """Return the sessions that are working on a table, the oldest statement first."""
    running = [session for session in sessions if session.seconds and not session.is_waiting and _tables(session)]
    return sorted(running, key=lambda session: -session.seconds)


def waits_for_migration(sessions: Sequence[ServerSession], elapsed: float) -> Iterator[BlockedQuery]:
    """Yield the application's waits for a transaction that began in the `elapsed` seconds of the migration."""
    limit = elapsed + 1  # MySQL counts whole seconds
    for session in sessions:
        if not session.is_waiting or _DDL.search(session.statement) or not MIN_WAIT_SECONDS <= session.seconds <= limit:
            continue
        holder = _holder(session, sessions)
        tables = _tables(session)
        first_table = tables[0] if tables else ""
        if holder is None:
            yield BlockedQuery(session.seconds, first_table)
        elif holder.transaction_seconds <= limit:
            shared = _named_in(holder, tables)
            table = shared[0] if shared else first_table
            older = [query for query in running_queries(sessions) if _named_in(query, tables)]
            ahead = (_blockers(holder, sessions) or older) if holder.is_waiting else []
            yield BlockedQuery(session.seconds, table, holder.statement, ahead[0].statement if ahead else "")


def _holder(waiter: ServerSession, sessions: Sequence[ServerSession]) -> ServerSession | None:
    """Return the session that blocks the waiter: the first schema change in its lock queue, or else the head."""
    queue = [waiter]
    while not _DDL.search(queue[-1].statement):
        if not (ahead := [blocker for blocker in _blockers(queue[-1], sessions) if blocker not in queue]):
            break
        queue.append(ahead[0])
    if queue[1:]:
        return queue[-1]
    # MySQL does not say who holds a metadata lock.
    altering = (session for session in sessions if _DDL.search(session.statement))
    return next((session for session in altering if _named_in(session, _tables(waiter))), None)


def _blockers(waiter: ServerSession, sessions: Sequence[ServerSession]) -> list[ServerSession]:
    found = [session for session in sessions if session.id in (waiter.blockers or ())]
    return sorted(found, key=lambda session: -session.transaction_seconds)


def _tables(session: ServerSession) -> list[str]:
    return [re.sub('["`]', "", name) for name in _TABLE.findall(session.statement)]


def _named_in(session: ServerSession, tables: Sequence[str]) -> list[str]:
    words = re.findall(r"\w+", session.statement.lower())
    return [table for table in tables if table.rpartition(".")[2].lower() in words]

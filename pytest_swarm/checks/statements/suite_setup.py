"""Tells the statements of the application from those with which a suite builds and cleans its database. Pure.

An old data migration may read a column that the application has long stopped using. A suite may migrate at any time,
so a statement is recognised as a migration's by what follows it in its session.
"""

from __future__ import annotations

import collections
import dataclasses
import enum
import functools
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pytest_swarm.checks.statements.log_formats import LoggedQuery
from pytest_swarm.checks.statements.shapes import (
    ANSI,
    CACHED_CHARACTERS,
    CACHED_SHAPES,
    WITHOUT_ESCAPES,
    Shape,
    Statement,
    statements_in,
)
from pytest_swarm.stack.database.logins import MYSQL

_LOOKAHEAD_BYTES = 4 << 20
_STATEMENT_BYTES = 200
_MAX_SESSIONS = 1000
_HISTORY = re.compile(
    r"_*(?:(?:data|db|diesel_schema|django|doctrine|drizzle|ef|gorp|knex|kysely|mikro_orm|pg|prisma|schema|seaql|sqlx"
    r"|typeorm|yoyo)_?)?migrations?(?:_versions|history)?|alembic_version\w*|\w*schema_(?:history|version|revisions)"
    r"|databasechangelog|goose_db_version|sequelizemeta|phinxlog"
)
"""The tables in which tools list their migrations. An application may have others, such as `account_migrations`."""
_COLUMN_CHANGE = re.compile(r"ALTER TABLE .* (?:ADD|ALTER|CHANGE|MODIFY|RENAME|DROP(?! CONSTRAINT| FOREIGN)) ", re.I)
_TABLE_CHANGE = re.compile(r"(?:CREATE|DROP) (?:TABLE|SCHEMA|DATABASE) (?:IF (?:NOT )?EXISTS )?([^ (]*)", re.IGNORECASE)
_MODE = re.compile(r"SET (?!.*(?:GLOBAL|PERSIST|STATEMENT)).*\bsql_mode ?=", re.IGNORECASE)


class _SetupRole(enum.Enum):
    READS_HISTORY = enum.auto()
    WRITES_HISTORY = enum.auto()
    CHANGES_COLUMNS = enum.auto()
    CREATES_TABLES = enum.auto()
    CLEANS = enum.auto()


_OF_MIGRATIONS = {_SetupRole.READS_HISTORY, _SetupRole.WRITES_HISTORY, _SetupRole.CHANGES_COLUMNS}


class Sent(NamedTuple):
    statement: Statement
    session: str
    database: str
    syntax: str
    is_fixture: bool
    """Whether the statement is part of a script that empties tables and loads rows, which may name every column."""


@dataclasses.dataclass
class _Span:
    """Consecutive statements of a session, of which either all or none belong to a migration."""

    is_setup: bool = False


@dataclasses.dataclass
class _SetupSession:
    database: str
    span: _Span = dataclasses.field(default_factory=_Span)
    knows_history: bool = False
    is_building: bool = False
    mode: str = ""

    def end_span(self, *, is_setup: bool) -> None:
        self.span.is_setup = is_setup
        self.span = _Span()
        self.is_building = False


def _syntax_of(dialect: str, mode: str) -> str:
    syntax = ANSI if "ANSI" in mode.upper() else dialect
    return syntax + WITHOUT_ESCAPES if "NO_BACKSLASH_ESCAPES" in mode.upper() else syntax


def classified(entries: Iterable[LoggedQuery], dialect: str) -> Iterator[tuple[Sent, bool]]:
    """Yield each statement in order, and whether it is part of a migration."""
    sessions: dict[str, _SetupSession] = {}
    waiting: collections.deque[tuple[Sent, _Span]] = collections.deque()
    size = 0
    certain = _Span(is_setup=True)
    for entry in entries:
        session = sessions.pop(entry.session) if entry.session in sessions else _SetupSession(entry.database)
        sessions[entry.session] = session  # the idlest comes first
        if len(sessions) > _MAX_SESSIONS:
            del sessions[next(iter(sessions))]
        syntax = _syntax_of(dialect, session.mode) if session.mode else dialect
        statements = list(statements_in(entry.query, syntax, entry.parameters))
        roles = list(map(_role, statements))
        is_migration = any(roles) and not _OF_MIGRATIONS.isdisjoint(roles)
        is_fixture = len(roles) > 1 and any(roles) and statements[-1].shape.verb != "ROLLBACK"
        for statement, role in zip(statements, roles, strict=True):
            if role:
                _advance(session, role, sessions.values())
            elif dialect == MYSQL and _MODE.match(statement.shape.text):
                session.mode = statement.text
            sent = Sent(statement, entry.session, entry.database, syntax, is_fixture)
            waiting.append((sent, certain if is_migration else session.span))
            size += len(statement.text) + _STATEMENT_BYTES
        while size > _LOOKAHEAD_BYTES:
            sent, span = waiting.popleft()
            size -= len(sent.statement.text) + _STATEMENT_BYTES
            yield sent, span.is_setup
    yield from ((sent, span.is_setup) for sent, span in waiting)


def _advance(session: _SetupSession, role: _SetupRole, sessions: Iterable[_SetupSession]) -> None:
    """End a session's span at a statement that shows whether the span was a migration.

    A tool reads or creates its history, and writes it after each migration. Without a history, a changed column is the
    only sign. What precedes a cleanup is a test: in doubt, a statement is judged.
    """
    if role in (_SetupRole.READS_HISTORY, _SetupRole.WRITES_HISTORY):
        session.knows_history = True
        session.end_span(is_setup=role is _SetupRole.WRITES_HISTORY)
        for other in sessions if role is _SetupRole.WRITES_HISTORY else ():  # Flyway migrates in a second session
            if other.is_building and other.database == session.database:
                other.end_span(is_setup=True)
                other.is_building = True
    elif role is _SetupRole.CLEANS or not session.knows_history:
        session.end_span(is_setup=role is _SetupRole.CHANGES_COLUMNS and session.is_building)
        session.is_building = role is not _SetupRole.CLEANS


def _role(statement: Statement) -> _SetupRole | None:
    text = statement.shape.text
    return _cached_role(text) if len(text) < CACHED_CHARACTERS else _find_role(text)


def _find_role(text: str) -> _SetupRole | None:
    shape = Shape(text)
    change = _TABLE_CHANGE.match(text)
    if shape.empties or shape.verb == "ROLLBACK" or (change and shape.verb == "DROP"):
        return _SetupRole.CLEANS
    if _HISTORY.fullmatch(shape.written):
        return _SetupRole.WRITES_HISTORY
    if any(_HISTORY.fullmatch(name) for _, name in (Shape(change[1]).names() if change else shape.sources)):
        return _SetupRole.READS_HISTORY
    if _COLUMN_CHANGE.match(shape.text):
        return _SetupRole.CHANGES_COLUMNS
    return _SetupRole.CREATES_TABLES if change else None


_cached_role = functools.lru_cache(CACHED_SHAPES)(_find_role)

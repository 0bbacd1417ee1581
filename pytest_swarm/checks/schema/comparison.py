"""Compares two snapshots of a database, and finds the changes that can break code written for the first. Pure."""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Collection, Iterator, Mapping

from pytest_swarm.analysis.audits.release.schema import SchemaChange
from pytest_swarm.checks.schema.check_constraints import is_implied
from pytest_swarm.checks.schema.column_types import loses_characters, type_change
from pytest_swarm.stack.database.snapshot import CHECK, UNIQUE, Column, Constraint, Snapshot, Table

_REJECTS_NULL = re.compile(r"NULLS NOT DISTINCT|^CHECK \(+\S+ IS NOT NULL\)+$", re.IGNORECASE)
_Change = Callable[..., SchemaChange]


def breaking_changes(service: str, before: Snapshot, after: Snapshot) -> Iterator[SchemaChange]:
    """Yield the changes of the tables that existed before. The old version does not use a new table."""
    for database, tables in sorted(before.items()):
        now = after.get(database, {})
        added = {name: table for name, table in now.items() if name not in tables}
        for name, old in sorted(tables.items()):
            change = functools.partial(SchemaChange, service=service, database=database, table=name)
            if name in now:
                yield from _table_changes(old, now[name], change)
            elif successor := next((key for key, table in added.items() if table.columns == old.columns), ""):
                del added[successor]
                yield change(kind="table-renamed", detail=successor)
            else:
                yield change(kind="table-dropped")


def _table_changes(old: Table, new: Table, change: _Change) -> Iterator[SchemaChange]:
    added = {name: column for name, column in new.columns.items() if name not in old.columns}
    renamed = set()
    for name, column in old.columns.items():
        if (now := new.columns.get(name)) is not None:
            if kind := type_change(column.type, now.type):
                yield change(kind=kind, column=name, detail=f"from {column.type} to {now.type}")
            elif loses_characters(column.character_set, now.character_set):
                detail = f"from {column.character_set} to {now.character_set}"
                yield change(kind="type-narrowed", column=name, detail=detail)
            # A default does not help code that writes NULL explicitly, as object-relational mappers do.
            is_stricter = column.is_nullable > now.is_nullable or column.is_required < now.is_required
            if is_stricter and not (old.is_view or new.is_view):
                yield change(kind="column-made-required", column=name)
        elif successor := next((key for key, candidate in added.items() if candidate == column), ""):
            renamed.add(successor)
            yield change(kind="column-renamed", column=name, detail=successor)
        else:
            yield change(kind="column-dropped", column=name)
    if old.is_view or new.is_view:
        return  # The catalog does not show what a write through a view requires.
    for name, column in added.items():
        if column.is_required and name not in renamed:
            yield change(kind="required-column-added", column=name)
    gone = old.columns.keys() - new.columns.keys()
    for index in old.constraints:
        is_kept = any(_serves_same_upserts(other, index, added) for other in new.constraints)
        if UNIQUE in index.kind and not is_kept and gone.isdisjoint(re.findall(r"\w+", index.definition)):
            yield change(kind="unique-dropped", constraint=index.name, detail=index.definition)
    for constraint in new.constraints:
        if not constraint.columns & renamed and _restricts_old_writes(constraint, old.constraints, added):
            yield change(kind="constraint-added", constraint=constraint.name, detail=constraint.definition)


def _serves_same_upserts(new: Constraint, old: Constraint, added: Mapping[str, Column]) -> bool:
    """Whether the upserts that relied on the old unique index still work with the new one.

    In PostgreSQL and SQLite, ON CONFLICT needs an index on exactly its columns, so any wider key breaks it. MySQL's
    upsert names no key: it works while the same rows collide, as they do if each added column is a constant.
    """
    if new == old:
        return True
    if new.kind != UNIQUE:
        return False
    if old.kind != UNIQUE:  # an index on all rows also replaces a partial index
        return old.definition.lower().startswith(f"{new.definition} where ".lower())
    constants = {name for name, column in added.items() if column.has_mysql_constant}
    return new.columns - constants == old.columns


def _restricts_old_writes(constraint: Constraint, earlier: Collection[Constraint], added: Mapping[str, Column]) -> bool:
    if constraint in earlier:
        return False
    checks = [other.definition for other in earlier if other.kind == CHECK == constraint.kind]
    if any(is_implied(constraint.definition, check) for check in checks):
        return False
    new_columns = [added[name] for name in constraint.columns if name in added]
    # The old version leaves such a column NULL, which satisfies most keys; a required one is reported by itself.
    rejects_null = _REJECTS_NULL.search(constraint.definition)
    if constraint.kind != CHECK and not rejects_null and any(not column.has_default for column in new_columns):
        return False
    if constraint.kind == UNIQUE:
        return not any(other.kind == UNIQUE and other.columns <= constraint.columns for other in earlier)
    if rejects_null and any(not column.has_default for column in new_columns):
        return True
    # The existing rows satisfy it with the same defaults that the old version's rows will get.
    return not new_columns or len(new_columns) < len(constraint.columns)

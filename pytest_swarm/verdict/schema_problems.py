"""Names the schema change behind a problem of the old version, and its fix. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.advice import Cause
from pytest_swarm.database.audit import UPSERT_ERROR, Kind, SchemaChange
from pytest_swarm.verdict.drafts import Draft
from pytest_swarm.verdict.wording import counted

_OF_A_MIGRATION = ("migration", Cause.OLD_VERSION_MIGRATED.code)


class _Text(NamedTuple):
    what: str
    fix: str


_USED = "which the old version still uses"
_DEFAULT = "Give the column a default in the database, or keep it nullable until the next release."
_TEXTS: Mapping[Kind, _Text] = {
    "table-dropped": _Text(
        f"drops the table {{table}}, {_USED}", "Stop using the table in this release, and drop it in the next."
    ),
    "table-renamed": _Text(
        f"renames the table {{table}}, {_USED}", "Keep the old name for one release, for example as a view."
    ),
    "column-dropped": _Text(
        f"drops {{table}}.{{column}}, {_USED}", "Stop using the column in this release, and drop it in the next."
    ),
    "column-renamed": _Text(
        f"renames {{table}}.{{column}}, {_USED}",
        "Add the new column beside the old one, write to both, and drop the old one in the next release.",
    ),
    "required-column-added": _Text(
        "adds the required column {table}.{column}, which the old version does not set", _DEFAULT
    ),
    "column-made-required": _Text("makes {table}.{column} required, which the old version does not set", _DEFAULT),
    "type-narrowed": _Text(
        "narrows {table}.{column}, so values of the old version no longer fit",
        "Write only values that fit in this release, and narrow the column in the next.",
    ),
    "type-changed": _Text(
        f"changes the type of {{table}}.{{column}}, {_USED}",
        "Add a column of the new type, write to both, and drop the old one in the next release.",
    ),
    "constraint-added": _Text(
        "adds the constraint {constraint}, which the old version's writes violate",
        "Make the writes satisfy the constraint in this release, and add it in the next.",
    ),
    "unique-dropped": _Text(
        f"drops the unique index {{constraint}}, {_USED}", "Keep the old index until no upsert needs it."
    ),
}


def explain_by_schema(draft: Draft, changes: Sequence[SchemaChange], *, has_migration: bool) -> list[SchemaChange]:
    """Rewrite the draft if its exceptions name schema changes. Return the changes that it now states."""
    named = draft.schema_changes(changes)
    if not named:
        suspects = list(changes) if draft.code in _OF_A_MIGRATION else []
        if any(UPSERT_ERROR in each.line for each in draft.logged):
            suspects = [each for each in suspects if each.kind == "unique-dropped"] or suspects
        draft.add("suspect", *(each.with_use() for each in suspects))
        return suspects
    first, *others = named
    if draft.age != "old":
        draft.add("schema", *map(str, named))
        return named
    what, draft.fix = _TEXTS[first.kind]
    what = what.format(table=first.table, column=first.column, constraint=first.constraint)
    draft.title = f"{'The migration' if has_migration else 'The new version'} {what}"
    if others:
        draft.add("schema", f"{counted(len(others), 'more change')}: {'; '.join(map(str, others))}")
    return named

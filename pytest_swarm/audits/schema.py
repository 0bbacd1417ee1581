"""The changes of a database schema that can break the old version. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Literal

from msgspec import Meta, Struct, field, structs

from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity
from pytest_swarm.audits.base import Audit

Kind = Literal[
    "table-dropped",
    "table-renamed",
    "column-dropped",
    "column-renamed",
    "required-column-added",
    "column-made-required",
    "type-narrowed",
    "type-changed",
    "constraint-added",
]

_MESSAGES: Mapping[Kind, str] = {
    "table-dropped": "table {table} was dropped",
    "table-renamed": "table {table} was renamed to {detail}",
    "column-dropped": "column {table}.{column} was dropped",
    "column-renamed": "column {table}.{column} was renamed to {detail}",
    "required-column-added": "new column {table}.{column} is required and has no default",
    "column-made-required": "column {table}.{column} became required",
    "type-narrowed": "column {table}.{column} was narrowed {detail}",
    "type-changed": "column {table}.{column} changed its type {detail}",
    "constraint-added": "table {table} has the new constraint {constraint}: {detail}",
}
_CHANGES_SHOWN = 8
_MENTIONS_COLUMN = re.compile(r"\b(?:column|field)\b", re.IGNORECASE)


class SchemaFinding(FindingKind):
    SCHEMA_NOT_COMPARED = Severity.NOTE, "the schema of {service} was not compared: {reason}"


class SchemaChange(Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    """A change of a schema that can break code that was written for the earlier one."""

    kind: Kind
    service: Annotated[str, Meta(description="The service that runs the database server.")]
    database: str
    table: Annotated[str, Meta(description="Prefixed with its PostgreSQL schema, unless that is `public`.")]
    column: str = ""
    constraint: str = ""
    detail: Annotated[str, Meta(description="The new name, both types, or the constraint's definition.")] = ""
    is_in_exception: Annotated[bool, Meta(description="Whether a logged exception names it.")] = False

    def __str__(self) -> str:
        fields = {"table": self.table, "column": self.column, "constraint": self.constraint, "detail": self.detail}
        return _MESSAGES[self.kind].format_map(fields)


class SchemaAudit(Audit, frozen=True, kw_only=True):
    """The changes of a database schema that can break the old version."""

    compared: Annotated[tuple[str, ...], Meta(description="The services whose schemas were compared.")] = ()
    changes: Annotated[tuple[SchemaChange, ...], Meta(description="Those in an exception come first.")] = ()
    not_compared: Annotated[dict[str, str], Meta(description="Why a service's schema could not be read.")] = field(
        default_factory=dict
    )

    def metrics(self) -> Mapping[str, float]:
        return {"schema_changes": len(self.changes)} if self.compared else {}

    def findings(self) -> Sequence[RunFinding]:
        return [SchemaFinding.SCHEMA_NOT_COMPARED(service=name, reason=why) for name, why in self.not_compared.items()]

    def lines(self) -> Sequence[str]:
        lines = [f"{self.label(each)}: {each}" for each in self.changes[:_CHANGES_SHOWN]]
        rest = len(self.changes) - _CHANGES_SHOWN
        return [*lines, f"... and {rest} more schema changes"] if rest > 0 else lines

    def explaining(self, lines: Iterable[str]) -> SchemaAudit:
        """Mark the changes that these exceptions name, and put them first."""
        named = {each for line in lines for each in changes_named_in(self.changes, line)}
        changes = [
            structs.replace(each, is_in_exception=each.is_in_exception or each in named) for each in self.changes
        ]
        return structs.replace(self, changes=tuple(sorted(changes, key=lambda each: not each.is_in_exception)))

    def label(self, change: SchemaChange) -> str:
        """Return the words that introduce a change. They name its database if several have changed."""
        is_ambiguous = len({(each.service, each.database) for each in self.changes}) > 1
        where = f" in {change.service}/{change.database}" if is_ambiguous else ""
        if change.is_in_exception:
            return f"the schema change{where} behind the exception"
        return f"warning: a schema change{where} can break the old version"


def changes_named_in(changes: Iterable[SchemaChange], line: str) -> tuple[SchemaChange, ...]:
    """Return the changes whose table, column or constraint an exception names. Only the closest matches count."""
    scored = [(_closeness(each, line), each) for each in changes]
    best = max((score for score, _ in scored), default=0)
    return tuple(each for score, each in scored if score == best > 0)


def _closeness(change: SchemaChange, line: str) -> int:
    has_table = _names(line, change.table.rpartition(".")[2])
    if _names(line, change.constraint) or _names(line, change.column):
        return 2 + has_table
    # An error about another column of the same table has another reason.
    return int(has_table and (change.kind.startswith("table") or not _MENTIONS_COLUMN.search(line)))


def _names(line: str, name: str) -> bool:
    """Whether the name occurs as an identifier. Columns such as `value` and `key` are also words of many messages."""
    word = re.escape(name)
    marked = rf"""(?:["'`.]|\b(?:column|relation|table):? ){word}(?!\w)|(?<![\w.]){word}\.\w"""
    return bool(name) and re.search(rf"\b{word}\b" if "_" in name else marked, line, re.IGNORECASE) is not None

"""The tables, columns and constraints of a database at one moment. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

UNIQUE = "unique"
CHECK = "check"


@dataclasses.dataclass(frozen=True)
class Column:
    type: str
    is_nullable: bool
    has_default: bool
    """Whether the server supplies a value: a default, a sequence or an expression."""
    position: int
    character_set: str = ""
    has_mysql_constant: bool = dataclasses.field(default=False, compare=False)
    """Whether the server is MySQL or MariaDB, and the default is the same in every row."""

    @property
    def is_required(self) -> bool:
        return not self.is_nullable and not self.has_default


@dataclasses.dataclass(frozen=True)
class Constraint:
    """Constraints are compared by their definitions, because migrations rename and recreate them."""

    name: str = dataclasses.field(compare=False)
    kind: str
    """`UNIQUE` only for one on whole columns and all rows, `CHECK`, or another word."""
    columns: frozenset[str]
    definition: str


@dataclasses.dataclass
class Table:
    """A table or a view."""

    columns: dict[str, Column] = dataclasses.field(default_factory=dict)
    constraints: list[Constraint] = dataclasses.field(default_factory=list)
    is_view: bool = False


Snapshot = Mapping[str, Mapping[str, Table]]
"""The tables of a server, by database and by name."""

"""Which rows and columns of a table are fingerprinted, and the form of their hashes. Pure.

This also runs on a node, so it uses only the standard library.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from typing import NamedTuple

WINDOW_ROWS = 300
_MAX_COLUMNS = 12
KEY_DIGITS = 12
COLUMN_DIGITS = 3


class KeyedTable(NamedTuple):
    """`name` is as the server's SQL needs it. The columns are not quoted."""

    name: str
    key: Sequence[str]
    columns: Sequence[str]
    rows: int

    @property
    def values(self) -> list[str]:
        """The columns that show whether a row has been replaced by another with its key."""
        return [column for column in self.columns if column not in self.key][:_MAX_COLUMNS]

    @property
    def directions(self) -> tuple[str, ...]:
        return ("ASC", "DESC") if self.rows >= WINDOW_ROWS else ("ASC",)


def quoted(name: str, mark: str = '"') -> str:
    return mark + name.replace(mark, 2 * mark) + mark


def hashes_of(key: Sequence[object], values: Iterable[object], salt: str) -> str:
    """Hash a row that was read from a file, in the form in which a server returns it."""

    def digest(*parts: object) -> str:
        return hashlib.sha256(repr((salt, *parts)).encode()).hexdigest()

    return digest(*key)[:KEY_DIGITS] + "".join(digest(*key, value)[:COLUMN_DIGITS] for value in values)

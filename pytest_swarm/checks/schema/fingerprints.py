"""How many rows of a table are read, and the salted hashes that stand for their values. Pure.

This also runs on a node, so it uses only the standard library.
"""

from __future__ import annotations

import functools
import hashlib
import re
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

FEWEST_ROWS = 300
VALUE_LENGTH = 500
"""Only this beginning of a value is read."""
_MOST_ROWS = 64 * FEWEST_ROWS
_MOST_VALUES = 100_000
_MOST_WORDS = 40
_VALUE_DIGITS = 12
_WORD_DIGITS = 8
_EMPTY = ("", "null", "[]", "{}")
_WORD = re.compile(r"[^\W\d_]+|\d+(?:\.\d+)?")
_HEX_STRING = re.compile(r'"([0-9A-Fa-f]+)"')

Row = Mapping[str, str]
"""The fingerprint of each value by its column, without those that are empty or null."""


class SampledTable(NamedTuple):
    """A table or a collection, as a node reports it."""

    name: str
    columns: tuple[str, ...]
    key: tuple[str, ...]
    rows: int | None = None
    sample: list[Row] | None = None
    """The rows in the order of their keys' hashes, as far as they were read. None if they are unknown."""
    newest: list[Row] | None = None
    """The rows with the last keys. None if the sample has every row."""
    key_type: str = ""


def sample_size(tables: Collection[tuple[int, int]]) -> int:
    """Return how many rows of each table to read, given the numbers of their rows and columns."""
    size = _MOST_ROWS
    while size > FEWEST_ROWS and sum(min(rows, size) * columns for rows, columns in tables) > _MOST_VALUES:
        size //= 2
    return size


def row_of(values: Iterable[tuple[str, bytes]], salt: str) -> Row:
    """Return the fingerprints of the values, each of which follows the name of its column."""
    return {column: hashes for column, value in values if (hashes := fingerprint(value, salt))}


@functools.lru_cache(maxsize=1 << 12)
def fingerprint(value: bytes, salt: str) -> str:
    """Return the hash of a value, followed by those of its words, which survive a split or another format."""
    text = value.decode(errors="replace")
    if text in _EMPTY:
        return ""
    # A number keeps its significant digits in another unit, as when 12.50 becomes 1250.
    words = [word.replace(".", "").strip("0") for word in _WORD.findall(text.lower())[:_MOST_WORDS]]
    hashes = {_digest(word.encode(), salt)[:_WORD_DIGITS] for word in words or [text]}
    return _digest(value, salt) + "".join(sorted(hashes))


def words_of(value: str) -> frozenset[str]:
    """Return the hashes of the words in a fingerprint."""
    return frozenset(value[start : start + _WORD_DIGITS] for start in range(_VALUE_DIGITS, len(value), _WORD_DIGITS))


def _digest(value: bytes, salt: str) -> str:
    return hashlib.blake2s(salt.encode() + value, digest_size=_VALUE_DIGITS // 2).hexdigest()


def quoted(name: str, mark: str = '"') -> str:
    return mark + name.replace(mark, 2 * mark) + mark


def without_values(output: str, salt: str) -> str:
    """Replace each hexadecimal string in the complete lines of a client's output with its fingerprint."""
    lines = output[: output.rfind("\n") + 1]
    return _HEX_STRING.sub(lambda found: f'"{fingerprint(bytes.fromhex(found[1]), salt)}"', lines)

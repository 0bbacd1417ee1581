"""Decides whether a column's new type accepts every value of its old one, in PostgreSQL and MySQL. Pure."""

from __future__ import annotations

import math
import re
from typing import Literal, NamedTuple

_INTEGER_BITS = {"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "integer": 32, "bigint": 64}
_FLOAT_BITS = {"real": 32, "float": 32, "double": 64, "double precision": 64}
_STRINGS = ("character varying", "varchar", "character", "char", "citext", "tinytext", "text", "mediumtext", "longtext")
_BYTES = ("varbinary", "binary", "bytea", "tinyblob", "blob", "mediumblob", "longblob")
_LONG = 2**24 - 2  # stands for a plain `text`: above every length that can be declared, and below `mediumtext`
_LENGTHS = {"tiny": 2**8 - 1, "medi": 2**24 - 1, "long": 2**32 - 1}
# MySQL's character sets by size. An unlisted one covers only some languages.
_REPERTOIRES = {"ascii": 0, "utf8": 2, "utf8mb3": 2, "ucs2": 2, "utf8mb4": 3, "utf16": 3, "utf16le": 3, "utf32": 3}
_ARGUMENTS = re.compile(r"\((.*)\)")
_LABEL = re.compile(r"'((?:[^']|'')*)'")


class _Range(NamedTuple):
    """The values that a type accepts. A wider type of the same family has no lower limit, and has every label."""

    family: str
    limits: tuple[float, ...] = ()
    labels: frozenset[str] = frozenset()


def type_change(old: str, new: str) -> Literal["type-narrowed", "type-changed"] | None:
    """Return the kind of breaking change, or None if the new type is the same or wider."""
    if old == new:
        return None
    if old.endswith("[]") != new.endswith("[]"):
        return "type-changed"
    before = _range_of(old.removesuffix("[]"))
    after = _range_of(new.removesuffix("[]"))
    if (before.family, after.family) == ("enum", "string"):
        before = _Range("string", (max(map(len, before.labels), default=0),))
    if before.family != after.family:
        return "type-changed"
    is_wider = before.labels <= after.labels and all(a <= b for a, b in zip(before.limits, after.limits, strict=True))
    return None if is_wider else "type-narrowed"


def loses_characters(old: str, new: str) -> bool:
    """Whether the new character set is missing characters of the old one. Both are "" for non-text types."""
    before = _REPERTOIRES.get(old, 1)
    after = _REPERTOIRES.get(new, 1)
    return bool(old and new) and old != new and (after < before or after == before == 1)


def _range_of(declared: str) -> _Range:
    arguments = found[1] if (found := _ARGUMENTS.search(declared)) else ""
    words = _ARGUMENTS.sub("", declared).lower().split()
    name = " ".join(word for word in words if word not in ("unsigned", "zerofill"))
    numbers = [int(number) for number in re.findall(r"-?\d+", arguments)]
    is_signed = "unsigned" not in words
    if name in ("enum", "set"):
        return _Range(name, labels=frozenset(_LABEL.findall(arguments)))
    # The limits of a number: its maximum, whether it may be negative, and its decimal places.
    if name in _INTEGER_BITS:
        return _Range("number", (2 ** (_INTEGER_BITS[name] - is_signed), is_signed, 0))
    if name in ("numeric", "decimal"):
        digits, places = (*numbers, 0)[:2] if numbers else (0, 0)
        return _Range("number", (10 ** (digits - places), is_signed, places) if numbers else (math.inf, 1, math.inf))
    if name in _FLOAT_BITS:
        return _Range("float", (_FLOAT_BITS[name],))
    for family, names in (("string", _STRINGS), ("bytes", _BYTES)):
        if name in names:
            return _Range(family, (numbers[0] if numbers else _LENGTHS.get(name[:4], _LONG),))
    if name.startswith(("timestamp", "datetime")):
        return _Range("timestamp", (name != "timestamp",))  # MySQL's plain timestamp begins in 1970
    return _Range("json") if name in ("json", "jsonb") else _Range(declared)

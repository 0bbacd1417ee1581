"""Separates a statement into its values and its *shape*, the text with ? for each value. Pure.

NULL is part of the shape, because a column may accept every value but that. No verdict rests on what this module reads
from a shape: it only selects the statements, which the server judges.
"""

from __future__ import annotations

import dataclasses
import functools
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.stack.database.logins import MYSQL, POSTGRES

ANSI = "ansi"
"""The syntax of MySQL with ANSI_QUOTES."""
WITHOUT_ESCAPES = "-without-escapes"
"""Added to either syntax of MySQL for NO_BACKSLASH_ESCAPES."""

_ESCAPED = r"{0}(?:[^{0}\\]++|\\.|{0}{0})*{0}?"
_PLAIN = r"{0}(?:[^{0}]++|{0}{0})*{0}?"
_NUMBER = r"-?\d[\w.]*+"
CACHED_SHAPES = 4096
CACHED_CHARACTERS = 8000


def _lexer(starts: str, plain: str, tokens: str) -> re.Pattern[str]:
    """Match a stretch of plain text, and the value, comment or semicolon after it. Few long matches are fast."""
    quote = starts[0]
    words = f"[^{starts}'0-9;/-]*+"
    names = f"(?:{quote}[^{quote}]*+{quote}{words})*"
    text = rf"{words}{names}(?:(?:{plain}|(?<=\w)\d++|/(?!\*)|-(?![-\d])){words}{names})*"
    return re.compile(rf"({text})({tokens}|{_NUMBER}|--[^\n]*|/\*.*?(?:\*/|\Z)|;|\Z)", re.DOTALL)


def _mysql_lexers(suffix: str, string: str) -> dict[str, re.Pattern[str]]:
    single = string.format("'")
    double = string.format('"')
    return {
        MYSQL + suffix: _lexer('`"#', "`[^`]*+`?", rf"{single}|{double}|#[^\n]*"),
        ANSI + suffix: _lexer('`"#', '`[^`]*+`?|"[^"]*+"?', rf"{single}|#[^\n]*"),
    }


_SINGLE = _ESCAPED.format("'")
_LEXERS = {
    POSTGRES: _lexer(
        '"$',
        r'"[^"]*+"?|(?<=\w)\$|\$(?!\d|\w*\$)',
        rf"(?<=\b[eE]){_SINGLE}|'(?:[^']++|'')*'?|\$\d++|(?P<tag>\$\w*\$).*?(?:(?P=tag)|\Z)",
    ),
    **_mysql_lexers("", _ESCAPED),
    **_mysql_lexers(WITHOUT_ESCAPES, _PLAIN),
}
_COMMENTS = ("--", "/*", "#")
_NAME = r'(?:"[^"]+"|`[^`]+`|[^\W\d][\w$]*+)'
_NAMES = re.compile(rf"(?:({_NAME})\.)?({_NAME}|\*)(?!\.)")
_TABLE = rf"(?:({_NAME})\.)?({_NAME})"
_SOURCES = re.compile(rf"\b(?:FROM|JOIN|INTO|UPDATE|TRUNCATE(?: TABLE)?)[ (]+(?:ONLY )?{_TABLE}", re.IGNORECASE)
_TARGET = re.compile(
    rf"(?:(?:INSERT|REPLACE)(?: IGNORE)?(?: INTO)?|UPDATE(?: IGNORE)?|DELETE FROM|MERGE INTO) (?:ONLY )?({_TABLE})",
    re.IGNORECASE,
)
_LIST = re.compile(r"(\bIN ?\(|\[)(\?(?:::\w+)?)(?:, ?\2)+", re.IGNORECASE)
_ROWS = re.compile(r"(\([^()]*+\))(?:, ?\1)+")
_SAVEPOINT = re.compile(r'((?:RELEASE |ROLLBACK TO )?SAVEPOINT) [\w"`]+', re.IGNORECASE)
_CLEANUP = re.compile(r"TRUNCATE |SELECT [\w.]*(?:truncate|clean|reset)\w*\(\??\)$", re.IGNORECASE)
_VERB = re.compile(r"[( ]*(\w*)")


def bare(table: str) -> str:
    return table.rpartition(".")[2].lower()


def _unquoted(name: str) -> str:
    return name.strip('"`').lower()


@dataclasses.dataclass(frozen=True)
class Shape:
    """A statement's text with ? in place of each value. Names are extracted in lower case unless noted otherwise."""

    text: str

    @functools.cached_property
    def verb(self) -> str:
        return found[1].upper() if (found := _VERB.match(self.text)) else ""

    @functools.cached_property
    def target(self) -> str:
        """The table that the statement writes, as it is spelled there, or ""."""
        return found[1] if (found := _TARGET.match(self.text)) else ""

    @functools.cached_property
    def written(self) -> str:
        return _unquoted(self.target.rpartition(".")[2])

    @functools.cached_property
    def sources(self) -> frozenset[tuple[str, str]]:
        """The qualifier, as it is spelled, and the name of what follows FROM and similar words."""
        return frozenset((qualifier, _unquoted(name)) for qualifier, name in _SOURCES.findall(self.text))

    @functools.cached_property
    def empties(self) -> bool:
        """Whether the statement deletes all rows, as a cleanup between tests does."""
        is_whole = self.verb == "DELETE" and self.text[len("DELETE FROM ") :] == self.target
        return is_whole or _CLEANUP.match(self.text) is not None

    def names(self) -> set[tuple[str, str]]:
        """Return each word and star, after its qualifier or ""."""
        return {(_unquoted(qualifier), _unquoted(name)) for qualifier, name in _NAMES.findall(self.text)}


class Statement(NamedTuple):
    text: str
    shape: Shape


def statements_in(query: str, syntax: str, parameters: Mapping[str, str] | None = None) -> Iterator[Statement]:
    """Split a query at its semicolons, drop its comments, and put the `parameters` in place of $1, $2 and so on."""
    # Each savepoint has its own name, which would push the other shapes out of the cache.
    if savepoint := _SAVEPOINT.fullmatch(query):
        yield Statement(query, _cached_shape(savepoint[1]))
        return
    tokens = _cached_tokens if parameters and len(query) < CACHED_CHARACTERS else _tokens
    text = masked = ""
    for plain, found, *_ in tokens(query, syntax):
        token = parameters.get(found, found) if parameters else found
        if token in ("", ";"):
            if text := (text + plain).strip():
                masked += plain
                yield Statement(text, _cached_shape(masked) if len(masked) < CACHED_CHARACTERS else _shape(masked))
            text = masked = ""
        elif token.startswith(_COMMENTS):
            text += f"{plain} "
            masked += f"{plain} "
        else:
            text += plain + token
            masked += plain + (token if token == "NULL" else "?")


def _tokens(query: str, syntax: str) -> Sequence[Sequence[str]]:
    return _LEXERS[syntax].findall(query)


def _shape(masked: str) -> Shape:
    """Normalise the whitespace and collapse the lists, so that a list's length does not change the shape."""
    return Shape(_ROWS.sub(r"\1, ...", _LIST.sub(r"\1\2", " ".join(masked.split()))))


_cached_tokens = functools.lru_cache(CACHED_SHAPES // 2)(_tokens)
_cached_shape = functools.lru_cache(CACHED_SHAPES)(_shape)

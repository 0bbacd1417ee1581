"""The `filters` of list requests: parsing, and how each kind of filter matches.

The engine matches names with Go's regular expressions, which take linear time. Python's may take exponential time, so
risky patterns are rejected: those with a repeated group, or with more than a few quantifiers and alternatives.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

import msgspec
from aiohttp import web
from msgspec import Struct

from orchestrator.api.errors import BadRequest

MAX_PATTERN_LENGTH = 1024
MAX_BACKTRACKING_OPERATORS = 3
"""The maximum number of quantifiers and alternatives. Each may multiply the matching time by the name's length."""

_ESCAPED = re.compile(r"\\.|\[\^?\]?[^\]\\]*(?:\\.[^\]\\]*)*\]", re.DOTALL)
"""Escapes and character classes, which match one character and contain no operators."""
_BACKTRACKING_OPERATOR = re.compile(r"[*+?|{]")
_REPEATED_GROUP = re.compile(r"\)[*+?{]")


class TooComplex(ValueError):
    """The pattern could cause catastrophic backtracking."""


class Pattern(Struct, frozen=True):
    """One value of a regular-expression filter."""

    text: str
    compiled: re.Pattern[str] | None
    """None if the text is not a valid regular expression, in which case only an equal name matches."""

    def matches(self, name: str) -> bool:
        """Whether the name equals the pattern's text, or contains a match."""
        return name == self.text or (self.compiled is not None and self.compiled.search(name) is not None)


def pattern_of(text: str) -> Pattern:
    """Compile a filter value. Raises `TooComplex`."""
    if len(text) > MAX_PATTERN_LENGTH:
        raise TooComplex("it is too long")
    operators = _ESCAPED.sub("x", text)
    if _REPEATED_GROUP.search(operators) or len(_BACKTRACKING_OPERATOR.findall(operators)) > MAX_BACKTRACKING_OPERATORS:
        raise TooComplex("it repeats a group, or has more than a few alternatives")
    try:
        return Pattern(text, re.compile(text))
    except (re.error, OverflowError, RecursionError):
        return Pattern(text, None)


class Filters:
    """Filter name -> values. An object must match one value of every filter."""

    def __init__(self, values: Mapping[str, tuple[str, ...]]) -> None:
        self._values = dict(values)

    def __contains__(self, name: str) -> bool:
        return name in self._values

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def values(self, name: str) -> tuple[str, ...]:
        """The filter's values; empty when it was not given."""
        return self._values.get(name, ())

    def prefix(self, name: str, text: str) -> bool:
        """Whether `text` begins with one of the filter's values, or the filter was not given."""
        values = self.values(name)
        return not values or text.startswith(values)

    def exact(self, name: str, text: str) -> bool:
        """Whether `text` is one of the filter's values, or the filter was not given."""
        values = self.values(name)
        return not values or text in values

    def patterns(self, name: str) -> tuple[Pattern, ...]:
        """The filter's values as regular expressions. Raises `BadRequest` for one that is too complex."""
        try:
            return tuple(pattern_of(value) for value in self.values(name))
        except TooComplex as error:
            raise BadRequest(f"invalid filter '{name}': {error}") from error

    def labels(self, name: str, labels: Iterable[tuple[str, str]]) -> bool:
        """Whether the labels match all values of the filter, as in `has_label`."""
        given = dict(labels)
        return all(has_label(given, value) for value in self.values(name))

    def choice(self, name: str, known: Iterable[str]) -> tuple[str, ...]:
        """The filter's values in lower case. Raises `BadRequest` for one that is not `known`."""
        choices = set(known)
        values = tuple(value.lower() for value in self.values(name) if value)
        for value in values:
            if value not in choices:
                raise BadRequest(f"Invalid {name} filter: '{value}'")
        return values


def has_label(labels: Mapping[str, str], wanted: str) -> bool:
    """Whether the labels match `wanted`: "key" (with any value) or "key=value"."""
    key, _, value = wanted.partition("=")
    return key in labels and value in ("", labels[key])


def filters_of(request: web.Request, known: Iterable[str]) -> Filters:
    """The query's filters. Raises `BadRequest` for one that is not `known`."""
    filters = parse_filters(request.query.get("filters", ""))
    for name in filters:
        if name not in known:
            raise BadRequest(f"invalid filter '{name}'")
    return filters


def parse_filters(text: str) -> Filters:
    """The query's `filters`: {"name": {"value": true}} or the older {"name": ["value"]}. Raises `BadRequest`."""
    if not text:
        return Filters({})
    try:
        raw = msgspec.json.decode(text)
    except (ValueError, RecursionError) as error:
        raise BadRequest("invalid filter") from error
    if not isinstance(raw, dict):
        raise BadRequest("invalid filter")
    return Filters({name: _values(values) for name, values in raw.items()})


def _values(raw: object) -> tuple[str, ...]:
    if raw is None:
        return ()
    if isinstance(raw, dict) and all(isinstance(value, bool) for value in raw.values()):
        return tuple(raw)
    if isinstance(raw, list) and all(isinstance(value, str) for value in raw):
        return tuple(raw)
    raise BadRequest("invalid filter")

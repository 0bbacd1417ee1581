"""Finds known values in a text, however they are escaped. Its time grows with the text, not with the values. Pure."""

from __future__ import annotations

import itertools
import operator
import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from swarm_loadgen.escapes import end_of_truncated_escape, escape_starts, readings, with_single_backslashes

MIN_LENGTH = 4  # shorter values, such as `1` or `en`, occur in every text
_TOKEN_PREFIX_LENGTH = 12  # servers truncate long tokens, so a prefix must be enough to recognise one
_LONG_PREFIX_LENGTH = 64  # the same for phrases and URLs, whose starts are often ordinary text
_NOT_IN_A_TOKEN = re.compile(r" |:\\*/\\*/")
_MIN_SCANNED = 64  # fewer values are faster to search for one by one


class Echo(NamedTuple):
    """A span of a text that repeats a value."""

    start: int
    end: int
    value: str | None
    """None if the span has only the start of a value."""


class _Branch(NamedTuple):
    """The text before `position` spells the first `length` characters of the sorted values from `low` to `high`."""

    position: int
    length: int
    low: int
    high: int


class ValueIndex:
    """A growing set of values of at least `MIN_LENGTH` characters. They are sorted, and searched as a trie."""

    def __init__(self, values: Iterable[str] = ()) -> None:
        self._values = sorted(map(with_single_backslashes, values))
        self._prefixes = {prefix for value in self._values for prefix in _prefixes_of(value)}

    def add(self, value: str) -> None:
        value = with_single_backslashes(value)
        place = bisect_left(self._values, value)
        if self._values[place : place + 1] != [value]:
            self._values.insert(place, value)
            self._prefixes.update(_prefixes_of(value))

    def echoes(self, text: str) -> Iterator[Echo]:
        """Yield the spans that repeat a value, or enough of its start. They may overlap."""
        if not self._values:
            return
        # A value that repeats itself, such as a filler, would otherwise be followed again from each of its characters.
        covered_until: dict[str, int] = {}
        for start in sorted({*self._literal_starts(text), *self._escaped_starts(text)}):
            head = text[start : start + _LONG_PREFIX_LENGTH]
            if start + _LONG_PREFIX_LENGTH > covered_until.get(head, 0):
                for echo in self._echoes_at(text, start):
                    covered_until[head] = max(echo.end, covered_until.get(head, 0))
                    yield echo

    def _literal_starts(self, text: str) -> Iterable[int]:
        """Return where the first `MIN_LENGTH` characters of a value are."""
        if len(self._values) < _MIN_SCANNED:
            return (start for value in self._values for start in _occurrences(text, value[:MIN_LENGTH]))
        pieces = map("".join, zip(*(text[offset:] for offset in range(MIN_LENGTH)), strict=False))
        return itertools.compress(itertools.count(), map(self._prefixes.__contains__, pieces))

    def _escaped_starts(self, text: str) -> Iterator[int]:
        """Yield where a value may start that has an escape among its first `MIN_LENGTH` characters."""
        for escape in escape_starts(text):
            characters = [character for character, _ in readings(text, escape)]
            for start in range(max(0, escape - MIN_LENGTH + 1), escape + 1):
                before = text[start:escape]
                is_possible = not before or before in self._prefixes
                if is_possible and any(before + character in self._prefixes for character in characters):
                    yield start

    def _echoes_at(self, text: str, start: int) -> Iterator[Echo]:
        """Follow every reading of the text for as long as it is the start of a value."""
        furthest = _Branch(start, 0, 0, len(self._values))
        pending = [furthest]
        seen = set()
        while pending:
            branch = pending.pop()
            furthest = max(furthest, branch)
            if len(value := self._values[branch.low]) == branch.length:
                yield Echo(start, branch.position, value)
            for longer in self._continuations(text, branch):
                if longer not in seen:
                    seen.add(longer)
                    pending.append(longer)
        is_partial = len(self._values[furthest.high - 1]) > furthest.length
        end = end_of_truncated_escape(text, furthest.position)
        if is_partial and _is_recognisable(text[start:end], furthest.length):
            yield Echo(start, end, None)

    def _continuations(self, text: str, branch: _Branch) -> Iterator[_Branch]:
        next_character = operator.itemgetter(slice(branch.length, branch.length + 1))
        for character, end in readings(text, branch.position):
            low = bisect_left(self._values, character, branch.low, branch.high, key=next_character)
            high = bisect_right(self._values, character, low, branch.high, key=next_character)
            if low < high:
                yield _Branch(end, branch.length + 1, low, high)


def _prefixes_of(value: str) -> Iterator[str]:
    return itertools.accumulate(value[:MIN_LENGTH])


def _occurrences(text: str, piece: str) -> Iterator[int]:
    start = text.find(piece)
    while start >= 0:
        yield start
        start = text.find(piece, start + 1)


def _is_recognisable(spelling: str, length: int) -> bool:
    """Whether this spelling of the first `length` characters of a value is a truncated echo, and no coincidence."""
    token = _NOT_IN_A_TOKEN.split(spelling, maxsplit=1)[0]
    return length >= MIN_LENGTH and (len(token) >= _TOKEN_PREFIX_LENGTH or len(spelling) >= _LONG_PREFIX_LENGTH)

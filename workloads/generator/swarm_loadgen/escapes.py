"""Reads the escapes of JSON, string literals, HTML and URLs, in any mixture and nesting. Pure.

An escape is an introducer (a backslash, `%` or `&`) and a tail. An introducer may itself be the result of an escape,
which covers every nesting: `%26quot%3B` can be read as `%`, as `&`, and as `"`.
"""

from __future__ import annotations

import html.entities
import re
from collections.abc import Callable, Iterator

Reading = tuple[str, int]
"""A character, and the position after its spelling."""

_MAX_STEPS = 32  # a long chain such as `%252525` would otherwise take quadratic time
_MAX_CODE_POINT = 0x10FFFF
_MAX_SPELLING_LENGTH = 24
_START = re.compile(r"(?:\\|%5[cC])++|[+\xc2-\xf4]|%(?=[0-9a-fA-F]{2})|&(?=\w{1,32}[;%]|[#%])")
_BACKSLASHES = re.compile(r"\\+")
_BACKSLASH_TAIL = re.compile(
    r"""(?P<run> (?: \\++ | %5[cC] )++ )
      | (?P<code> u[0-9a-fA-F]{4} | x[0-9a-fA-F]{2} | U[0-9a-fA-F]{8} )
      | (?P<letter> [bfnrt] )
      | [!-/:-@\[-`{-~]  # punctuation stands for itself
    """,
    re.VERBOSE,
)
_CONTROL_CHARACTERS = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}
_PERCENT_TAIL = re.compile(r"[0-9a-fA-F]{2}")
_ENTITY_TAIL = re.compile(
    r"""(?: (?: \# | %(?:25)*23 ) (?: x(?P<hex>[0-9a-f]{1,8}) | (?P<decimal>[0-9]{1,8}) ) | (?P<name>[a-z0-9]{1,32}) )
        (?: ; | %(?:25)*3b )""",
    re.VERBOSE | re.IGNORECASE | re.ASCII,
)
_TRUNCATED = re.compile(
    r"""(?: %[89a-f][0-9a-f] | [\x80-\xf4] | \\ud[89ab][0-9a-f]{2} ){0,3}  # the first units of a character
        (?: %[0-9a-f]?+(?![0-9a-f]) | \\[ux][0-9a-f]{0,3}+(?![0-9a-f]) | &\#?\w{0,4}+(?![\w;=]) | \\(?![\\"/u]) )?""",
    re.VERBOSE | re.IGNORECASE,
)


def with_single_backslashes(value: str) -> str:
    """Return the value as `readings` spells it. Each nesting doubles a backslash, so a run of them is read as one."""
    return _BACKSLASHES.sub(r"\\", value) if "\\" in value else value


def escape_starts(text: str) -> Iterator[int]:
    """Yield the positions that may have more than their literal reading."""
    return (found.start() for found in _START.finditer(text))


def readings(text: str, position: int) -> list[Reading]:
    """Return each character that the text may spell at this position, the literal one first."""
    found = _unescaped(text, position)
    if found and not found[-1][0].isascii() and (joined := _joined(text, *found[-1])):
        found.append(joined)
    return found


def character_before(text: str, position: int) -> str:
    """Return the character whose spelling ends at this position, or "" at the start of the text."""
    for start in _START.finditer(text, max(0, position - _MAX_SPELLING_LENGTH), position):
        for character, end in reversed(readings(text, start.start())):
            if end == position:
                return character
    return text[max(0, position - 1) : position]


def end_of_truncated_escape(text: str, position: int) -> int:
    """Return the end of the incomplete escape at this position, or the position itself if there is none."""
    found = _TRUNCATED.match(text, position)
    return found.end() if found else position


def _unescaped(text: str, position: int) -> list[Reading]:
    """Return the literal character, and what it becomes each time that one more escape is decoded."""
    found: list[Reading] = []
    reading = (text[position], position + 1) if position < len(text) else None
    while reading and len(found) < _MAX_STEPS:
        found.append(reading)
        character, end = reading
        decode = _DECODERS.get(character)
        reading = decode(text, end) if decode else None
    return found


def _after_backslash(text: str, position: int) -> Reading | None:
    if not (tail := _BACKSLASH_TAIL.match(text, position)):
        return None
    if tail["run"]:
        return "\\", tail.end()
    if tail["code"]:
        return _from_code(int(tail["code"][1:], 16), tail.end())
    return _CONTROL_CHARACTERS.get(tail["letter"], tail[0]), tail.end()


def _after_percent(text: str, position: int) -> Reading | None:
    tail = _PERCENT_TAIL.match(text, position)
    return _from_code(int(tail[0], 16), tail.end()) if tail else None


def _after_ampersand(text: str, position: int) -> Reading | None:
    if not (tail := _ENTITY_TAIL.match(text, position)):
        return None
    if tail["name"]:
        character = html.entities.html5.get(f"{tail['name']};", "")
        return (character, tail.end()) if len(character) == 1 else None
    return _from_code(int(tail["hex"], 16) if tail["hex"] else int(tail["decimal"]), tail.end())


def _after_plus(_text: str, position: int) -> Reading:
    return " ", position


def _from_code(code: int, end: int) -> Reading | None:
    return (chr(code), end) if code <= _MAX_CODE_POINT else None


_DECODERS: dict[str, Callable[[str, int], Reading | None]] = {
    "\\": _after_backslash,
    "%": _after_percent,
    "&": _after_ampersand,
    "+": _after_plus,
}


def _joined(text: str, first: str, end: int) -> Reading | None:
    """Return the character that starts with this byte of UTF-8, or with this half of a surrogate pair.

    The bytes need no escapes: headers are decoded as Latin-1, whatever encoding the server used.
    """
    is_byte = "\xc2" <= first <= "\xf4"
    if not is_byte and not "\ud800" <= first <= "\udbff":
        return None
    following = 1 + (first >= "\xe0") + (first >= "\xf0") if is_byte else 1
    units = first
    for _ in range(following):
        if not (found := _unescaped(text, end)):
            return None
        unit, end = found[-1]
        units += unit
    try:
        if is_byte:
            return units.encode("latin-1").decode(), end
        return units.encode("utf-16", "surrogatepass").decode("utf-16"), end
    except UnicodeError:
        return None

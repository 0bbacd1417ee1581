"""Reads the level that a line of a text log declares. Pure.

A level's name is also an ordinary word. So the less it stands out, the more its position must show that it is a level.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import IntEnum
from typing import NamedTuple


class Level(IntEnum):
    INFO = 1
    """Or any lower level."""
    WARN = 2
    ERROR = 3
    """Or any higher level."""


_NAMES = {
    Level.INFO: "trace trce trc verbose vrb debug dbug dbg info information inf",
    Level.WARN: "notice note warn warning wrn",
    Level.ERROR: "error err fail severe critical crit alert emergency emerg fatal ftl panic dpanic pnc",
}
_LEVELS = {name: level for level, names in _NAMES.items() for name in names.split()}
_LETTERS = {"D": Level.INFO, "I": Level.INFO, "W": Level.WARN, "E": Level.ERROR, "F": Level.ERROR}
_UNMISTAKABLE = {"DEBUG", "DBG", "INFO", "INF", "NOTICE", "WARN", "WARNING", "WRN"}
_UNMISTAKABLE |= {"ERROR", "ERR", "SEVERE", "CRITICAL", "FATAL", "PANIC"}
"""These count anywhere in a line, because a format may put any number of names before the level."""
_MAX_HEADER = 200

_WORD = re.compile(r"\b[A-Za-z]{3,11}\b")
_LETTER = re.compile(r"^([IWEF])\d{4} \d\d:|(?<!\w)\[([DIWEF]) *\]")  # glog's `E0102 15:04:05`, and `[E]`
_IMPLIED_WARNING = re.compile(
    r"(?:[Ww]arning|Deprecated|Notice): |\bLOG:  |^npm warn "
    r"|\bAH0055[78]: "  # Apache's advice to set ServerName has no level
)
_IMPLIED_ERROR = re.compile(r"\b(?:Fatal|Parse) error: ")
_LOGFMT = re.compile(r"[\w.@]+=")
_LEVEL_KEY = re.compile(r"""(?:^|[\s{,])["']?(?:log\.)?(?:level(?:_?name)?|lvl|severity)(?:=|["']: ?)["']?$""")
_OPENING_BRACKET = re.compile(r"(?<!\w)\[(?:\w*:)?$")  # Apache names the module: `[php:error]`
_CLOSING_BRACKET = re.compile(r" *\]")
_COLUMN_START = re.compile(r"(?:^|\t|\| ?)$")
_COLUMN_END = re.compile(r" *[\t|]")
_TAG = re.compile(r"\[[^\[\]]*\]")
_PLAIN_WORD = re.compile(r"(?<!\S)(?![A-Z][a-z]{2},? +[A-Z\d]|[AP]M |UTC )[A-Za-z_]+[:,]?\s")
"""A word of a message, and not of a time such as `Mon Jan 2 3:04 PM`."""


class DeclaredLevel(NamedTuple):
    level: Level
    column: int
    name: str = ""


def level_named(name: str) -> Level | None:
    return _LEVELS.get(name.lower())


def levels_in(line: str) -> list[DeclaredLevel]:
    """Return the levels that a line names. The first is its own, and the others belong to what it quotes."""
    found = list(_named_levels(line))
    if letter := _LETTER.search(line):
        found.append(DeclaredLevel(_LETTERS[letter[1] or letter[2]], letter.start()))
    if warning := _IMPLIED_WARNING.search(line):
        found.append(DeclaredLevel(Level.WARN, warning.start()))
    return sorted(found, key=lambda declared: declared.column)


def relays_error(line: str) -> bool:
    """Whether an error level follows the line's own. A supervisor such as PHP-FPM logs its workers' errors so."""
    names = [declared.name for declared in levels_in(line) if declared.level is Level.ERROR]
    # Redis starts each refusal with ERR, which its clients quote.
    return any(name.isupper() and name != "ERR" for name in names) or bool(_IMPLIED_ERROR.search(line))


def _named_levels(line: str) -> Iterator[DeclaredLevel]:
    for word in _WORD.finditer(line):
        name = word[0]
        if (level := level_named(name)) is None:
            continue
        before = line[max(0, word.start() - _MAX_HEADER) : word.start()]
        if _LEVEL_KEY.search(before):
            # The fields of logfmt have no order, so its level applies to the whole line.
            yield DeclaredLevel(level, -1 if _LOGFMT.match(line) else word.start(), name)
        elif _is_level(name, before, line[word.end() :]):
            yield DeclaredLevel(level, word.start(), name)


def _is_level(name: str, before: str, after: str) -> bool:
    is_value = before.endswith(("=", "/")) and not after.startswith("]")
    is_quoted = before.endswith(("'", '"')) and after.startswith(before[-1])
    if is_value or is_quoted:
        return False
    if name in _UNMISTAKABLE:
        return True
    if _OPENING_BRACKET.search(before) and _CLOSING_BRACKET.match(after):
        # Node prints `[Error]` for an object that it leaves out.
        return name != "Error" or _is_header(before)
    if name.isupper():
        follows_channel = before.endswith(".") and after.startswith(": ")  # Monolog: `app.ALERT: `
        return follows_channel or _is_header(before)
    is_column = bool(_COLUMN_START.search(before) and _COLUMN_END.match(after))
    is_label = name.islower() and after.startswith(": ") and before[-1:] in ("", " ")
    return (is_column or is_label) and _is_header(before)


def _is_header(text: str) -> bool:
    """Whether the start of a line has only times, numbers and tags. An indented line continues another one."""
    if len(text) >= _MAX_HEADER or text.isspace():
        return False
    return not _PLAIN_WORD.search(_TAG.sub("", text))

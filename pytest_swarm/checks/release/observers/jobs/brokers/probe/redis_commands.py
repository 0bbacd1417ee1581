"""Parses the lines of Redis's MONITOR, and says which commands push to a queue or pop from one. Pure."""

from __future__ import annotations

import dataclasses
import functools
import math
import re
from collections.abc import Sequence

LIST = "list"
STREAM = "stream"
SORTED_SET = "zset"
SCHEDULE = "schedule"
"""A queue of arq: a sorted set whose scores are due times in milliseconds. Its workers poll it instead of popping."""

PUSHES = {"lpush": LIST, "rpush": LIST, "lpushx": LIST, "rpushx": LIST, "xadd": STREAM, "zadd": SORTED_SET}
RECORDS = ("hset", "hmset", "hincrby", "incr", "incrby")
FLUSHES = ("flushdb", "flushall")
MOVES = ("rpoplpush", "brpoplpush", "lmove", "blmove")
_POPS = {
    **dict.fromkeys(("lpop", "rpop", "blpop", "brpop", "lmpop", "blmpop", *MOVES), LIST),
    **dict.fromkeys(("zpopmin", "zpopmax", "bzpopmin", "bzpopmax", "zmpop", "bzmpop"), SORTED_SET),
    **dict.fromkeys(("xread", "xreadgroup"), STREAM),
}
_LINE = re.compile(r'\+?([\d.]+) \[(\d+) (.*?)\] "(\w+)"( (?="))?')
_ARGUMENT = re.compile(r'"([^"\\]*(?:\\.[^"\\]*)*)"')
_NUMBER = re.compile(r"\d+(?:\.\d+)?")
_ENTRY_ID = re.compile(r"\*|\d+(?:-(?:\d+|\*))?")
_ERROR = re.compile(r"failed|error|exception|stacktrace|traceback", re.IGNORECASE)
_NOTHING = ("", "0", "null", "false", "[]", "{}")
_CELERY_PRIORITY = re.compile("\x06\x16\\d+$")

Key = tuple[int, str]
"""A database and a key. All text from the server is decoded as Latin-1, with one character for each byte."""


@dataclasses.dataclass
class Command:
    time: float
    database: int
    client: str
    name: str
    text: str
    """The quoted arguments. Most commands carry cached values, which are never parsed."""

    @functools.cached_property
    def arguments(self) -> list[str]:
        return list(map(_unescaped, _ARGUMENT.findall(self.text)))

    @functools.cached_property
    def key(self) -> Key:
        found = _ARGUMENT.match(self.text)
        return self.database, _unescaped(found[1]) if found else ""

    @property
    def stream_ids(self) -> list[str]:
        """The entries that a command names after its group. The newer commands have options, and `IDS COUNT`."""
        words = [word.lower() for word in self.arguments[2:]]
        if "ids" not in words:
            return words
        start = words.index("ids") + 2
        return words[start : start + int(number_in(words[start - 1 :], 0))]

    @property
    def popped_kind(self) -> str:
        """The kind of queue that this command consumes, or ""."""
        # Other libraries poll their timers with the same command.
        if self.name == "zrangebyscore" and self.key[1].startswith("arq:"):
            return SCHEDULE
        return _POPS.get(self.name, "")

    @property
    def popped_keys(self) -> list[Key]:
        return [(self.database, key) for key in _popped_keys(self.name, self.arguments)]

    @property
    def pops_last(self) -> bool:
        """Whether the command pops from the right end of a list."""
        sides = [word.lower() for word in self.arguments[1:] if word.lower() in ("left", "right")]
        return "rpop" in self.name or sides[:1] == ["right"]

    @property
    def pop_count(self) -> float:
        if self.name in ("lpop", "rpop"):
            return number_in(self.arguments[1:], 1)
        return number_in(self._after("count"), math.inf if self.popped_kind == STREAM else 1)

    @property
    def block_seconds(self) -> float:
        """How long this pop waits for an element."""
        if self.popped_kind == STREAM and self._after("block"):
            return number_in(self._after("block"), 0) / 1000 or math.inf
        if not self.name.startswith("b"):
            return 0.0
        return number_in(self.arguments if self.name.endswith("mpop") else self.arguments[-1:], 0) or math.inf

    @property
    def stream_entry(self) -> tuple[str, Sequence[str]]:
        """The id that XADD requests, and the entry's fields and values."""
        words = self.arguments
        for index in range(1, len(words)):
            is_threshold = words[index - 1].lower() in ("maxlen", "minid", "limit", "~", "=") and index > 1
            if _ENTRY_ID.fullmatch(words[index]) and not is_threshold:
                return words[index], words[index + 1 :]
        return "*", ()

    @property
    def group_reads(self) -> list[Key]:
        """The streams from which XREADGROUP takes new entries. Any other id than `>` reads pending ones again."""
        keys = self.popped_keys
        return [key for key, start in zip(keys, self.arguments[-len(keys) :], strict=False) if start == ">"]

    @property
    def skips_acknowledgement(self) -> bool:
        return "noack" in map(str.lower, self.arguments[3:])

    @property
    def records_error(self) -> bool:
        """Whether the command stores an error in a hash, or counts one."""
        if self.name in ("incr", "incrby"):
            return _ERROR.search(self.key[1].rpartition(":")[2]) is not None
        fields = zip(self.arguments[1::2], self.arguments[2::2], strict=False)
        return any(_ERROR.search(name) and value not in _NOTHING for name, value in fields)

    def _after(self, option: str) -> Sequence[str]:
        words = [argument.lower() for argument in self.arguments]
        return words[words.index(option) + 1 :] if option in words else ()


class Parser:
    """Parses MONITOR's lines, and attributes the commands of a Lua script to the client that called the script."""

    def __init__(self) -> None:
        self._caller = ""

    def parse(self, line: bytes) -> Command | None:
        """Return the line's command, or None if it has no arguments and changes nothing."""
        text = line.decode("latin-1")
        found = _LINE.match(text)
        if not found or not (found[5] or found[4].lower() in FLUSHES):
            return None
        if found[3] != "lua":
            self._caller = found[3]
        return Command(float(found[1]), int(found[2]), self._caller, found[4].lower(), text[found.end() :])


def number_in(words: Sequence[str], default: float) -> float:
    """Return the number at the start of the first word. MONITOR also shows commands with invalid arguments."""
    found = _NUMBER.match(words[0]) if words else None
    return float(found[0]) if found else default


def queue_name(database: int, key: str) -> str:
    """Return the name to show. Celery keeps a further list for each priority."""
    name = _CELERY_PRIORITY.sub("", key).encode("latin-1").decode(errors="replace")
    return f"{name} (db {database})" if database else name


def _unescaped(text: str) -> str:
    return text.encode("latin-1").decode("unicode_escape")


def _popped_keys(command: str, arguments: Sequence[str]) -> Sequence[str]:
    if command in ("blpop", "brpop", "bzpopmin", "bzpopmax"):
        return arguments[:-1]
    if command.endswith("mpop"):
        counted = arguments[1:] if command.startswith("b") else arguments
        return counted[1 : 1 + int(number_in(counted, 0))]
    if command.startswith("xread"):
        words = [argument.lower() for argument in arguments]
        start = 3 if command == "xreadgroup" else 0  # a group may have any name
        keys_and_ids = arguments[words.index("streams", start) + 1 :] if "streams" in words[start:] else []
        return keys_and_ids[: len(keys_and_ids) // 2]
    return arguments[:1]

"""Distinguishes queues from feeds and indexes by what the clients do with them. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_commands import (
    LIST,
    PUSHES,
    SORTED_SET,
    STREAM,
    Command,
    Key,
)

_MAX_KEYS = 1000
_MAX_KEY_LENGTH = 1000
_READS = {
    **dict.fromkeys(("lrange", "ltrim", "lrem"), LIST),
    **dict.fromkeys(("xrange", "xrevrange", "xtrim"), STREAM),
}
_REMOVALS = ("del", "unlink", "rename", "expire", "pexpire", "expireat", "pexpireat")


@dataclasses.dataclass
class Use:
    """What the clients have done with a key since the watch began."""

    kind: str
    pushed: int = 0
    is_popped: bool = False
    is_feed: bool = False
    """Whether the key is read, trimmed or removed as a whole, as a feed or a log is."""

    def state(self, waiting: int) -> tuple[int, bool, bool]:
        """Return the fields of a `QueueState`."""
        # MONITOR does not show a blocking pop that began before the watch. The missing elements do.
        has_lost = self.kind == LIST and not self.is_feed and waiting < self.pushed
        is_consumed = self.is_popped or has_lost
        has_grown = self.pushed > 0 and waiting > 0 and (is_consumed or not self.is_feed)
        return waiting, has_grown, is_consumed


class KeyUses:
    """The use of each key that may be a queue. `known` are the queues of earlier watches, with their kinds."""

    def __init__(self, known: Iterable[tuple[int, str, str]]) -> None:
        self.uses = {(database, key): Use(kind) for database, key, kind in known}
        self.is_full = False

    def add(self, command: Command) -> None:
        if kind := command.popped_kind:
            for key in command.popped_keys:
                self._use(key, kind, is_certain=True).is_popped = True
        elif command.name in PUSHES:
            self._push(command)
        elif command.name in _READS:
            self._use(command.key, _READS[command.name]).is_feed = True
        elif command.name in _REMOVALS:
            for name in command.arguments if command.name in ("del", "unlink") else command.arguments[:1]:
                self._use((command.database, name)).is_feed = True

    def _push(self, command: Command) -> None:
        kind = PUSHES[command.name]
        # Most sorted sets are indexes: only a consumer makes one a queue.
        use = self._use(command.key, "" if kind == SORTED_SET else kind)
        use.pushed += len(command.arguments) - 1 if command.name in ("lpush", "rpush") else 1
        is_capped = kind == STREAM and not {"maxlen", "minid"}.isdisjoint(map(str.lower, command.arguments[1:3]))
        # LPUSHX adds only to a list that exists, which a queue cannot rely on.
        use.is_feed |= is_capped or command.name.endswith("pushx")

    def _use(self, key: Key, kind: str = "", *, is_certain: bool = False) -> Use:
        """Return the record of a key's use. A new key's record is kept only if `kind` is given."""
        if kind and key not in self.uses and len(key[1]) <= _MAX_KEY_LENGTH:
            # A key that is certainly a queue still finds room among many other keys.
            if len(self.uses) < _MAX_KEYS * (2 if is_certain else 1):
                self.uses[key] = Use(kind)
            else:
                self.is_full |= is_certain or kind == LIST
        return self.uses.get(key, Use(kind))

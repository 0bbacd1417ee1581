"""Watches the queues of a Redis server. Runs with the node's Python, in the server's network namespace.

An empty list has no key, so only MONITOR shows that a worker waits for it. MONITOR also shows every value, which is why
this program aggregates on the node. It reads its plan from the first line of its input, and prints one report for that
line and for each further one. It ends with its input.
"""

from __future__ import annotations

import dataclasses
import json
import os
import re
import select
import signal
import socket
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

_TIMEOUT_SECONDS = 5.0
_LIFE_SECONDS = 900
_MAX_KEYS = 1000
_MAX_KEY_LENGTH = 1000
_MAX_ENTRIES = 1000
_COMMAND = re.compile(rb'\+[\d.]+ \[(\d+) .*?\] "(\w+)" ')
_ARGUMENT = re.compile(rb'"([^"\\]*(?:\\.[^"\\]*)*)"')

LIST = "list"
STREAM = "stream"
SORTED_SET = "zset"
SCHEDULE = "schedule"
"""A queue of arq: a sorted set whose scores are due times in milliseconds. Its workers poll it instead of popping."""

_PUSHES = {"lpush": LIST, "rpush": LIST, "lpushx": LIST, "rpushx": LIST, "xadd": STREAM, "zadd": SORTED_SET}
_POPS = {
    **dict.fromkeys(("lpop", "rpop", "rpoplpush", "brpoplpush", "lmove", "blmove"), LIST),
    **dict.fromkeys(("blpop", "brpop", "lmpop", "blmpop"), LIST),
    **dict.fromkeys(("zpopmin", "zpopmax", "bzpopmin", "bzpopmax", "zmpop", "bzmpop"), SORTED_SET),
    **dict.fromkeys(("xread", "xreadgroup"), STREAM),
}
_READS = {
    **dict.fromkeys(("lrange", "ltrim", "lrem"), LIST),
    **dict.fromkeys(("xrange", "xrevrange", "xtrim"), STREAM),
}
_REMOVALS = ("del", "unlink", "rename", "expire", "pexpire", "expireat", "pexpireat")
_RELEVANT = {*_PUSHES, *_POPS, *_READS, *_REMOVALS, "zrangebyscore"}


class Refused(Exception):
    """An error reply of the server."""


@dataclasses.dataclass
class Use:
    """What the clients have done with a key since the watch began."""

    kind: str
    pushed: int = 0
    is_popped: bool = False
    is_feed: bool = False
    """It is read, trimmed or removed as a whole, as a feed or a log is."""

    def state(self, waiting: int) -> tuple[int, bool, bool]:
        """Return the fields of a `QueueState`."""
        # MONITOR does not show a blocking pop that began before the watch. The missing elements do.
        has_lost = self.kind == LIST and not self.is_feed and waiting < self.pushed
        is_consumed = self.is_popped or has_lost
        has_grown = self.pushed > 0 and waiting > 0 and (is_consumed or not self.is_feed)
        return waiting, has_grown, is_consumed


class Tally:
    """The use of each key that may be a queue, by database and key. `known` are the queues of earlier watches."""

    def __init__(self, known: Iterable[tuple[int, str, str]]) -> None:
        self.uses = {(database, key.encode("latin-1")): Use(kind) for database, key, kind in known}
        self.is_full = False

    def add(self, line: bytes) -> None:
        """Count a line of MONITOR. The commands of a Lua script have lines of their own."""
        found = _COMMAND.match(line)
        if not found or (command := found[2].decode().lower()) not in _RELEVANT:
            return
        database = int(found[1])
        arguments = _ARGUMENT.findall(line, found.end())
        if command in _POPS:
            for key in _popped_keys(command, arguments):
                self._use(database, key, _POPS[command], is_certain=True).is_popped = True
        elif command in _PUSHES:
            self._push(database, command, arguments)
        elif command in _READS:
            self._use(database, arguments[0], _READS[command]).is_feed = True
        elif command in _REMOVALS:
            for key in arguments if command in ("del", "unlink") else arguments[:1]:
                self._use(database, key).is_feed = True
        elif arguments[0].startswith(b"arq:"):  # other libraries poll their timers with the same command
            self._use(database, arguments[0], SCHEDULE, is_certain=True).is_popped = True

    def _push(self, database: int, command: str, arguments: Sequence[bytes]) -> None:
        kind = _PUSHES[command]
        # Most sorted sets are indexes: only a consumer makes one a queue.
        use = self._use(database, arguments[0], "" if kind == SORTED_SET else kind)
        use.pushed += len(arguments) - 1 if command in ("lpush", "rpush") else 1
        is_capped = kind == STREAM and not {b"maxlen", b"minid"}.isdisjoint(map(bytes.lower, arguments[1:3]))
        # LPUSHX adds only to a list that exists, which a queue cannot rely on.
        use.is_feed |= is_capped or command.endswith("pushx")

    def _use(self, database: int, escaped: bytes, kind: str = "", *, is_certain: bool = False) -> Use:
        """A new key is kept only with a `kind`. A certain queue still finds room among many other keys."""
        if len(escaped) > _MAX_KEY_LENGTH:
            return Use(kind)
        key = database, escaped.decode("unicode_escape").encode("latin-1")
        if kind and key not in self.uses:
            if len(self.uses) < _MAX_KEYS * (2 if is_certain else 1):
                self.uses[key] = Use(kind)
            else:
                self.is_full |= is_certain or kind == LIST
        return self.uses.get(key, Use(kind))


def _popped_keys(command: str, arguments: Sequence[bytes]) -> Sequence[bytes]:
    if command in ("blpop", "brpop", "bzpopmin", "bzpopmax"):
        return arguments[:-1]
    if command.endswith("mpop"):
        count, *rest = arguments[1:] if command.startswith("b") else arguments
        return rest[: int(count)] if count.isdigit() else []
    if command.startswith("xread"):
        words = [argument.lower() for argument in arguments]
        start = 3 if command == "xreadgroup" else 0  # a group may have any name
        keys_and_ids = arguments[words.index(b"streams", start) + 1 :] if b"streams" in words[start:] else []
        return keys_and_ids[: len(keys_and_ids) // 2]
    return arguments[:1]


class Connection:
    """A client of the Redis protocol. Raises OSError."""

    def __init__(self, host: str, port: int) -> None:
        self.socket = socket.create_connection((host, port), _TIMEOUT_SECONDS)
        self._buffer = bytearray()

    def call(self, *command: object) -> Any:
        """Raises Refused."""
        (reply,) = self.pipeline([command])
        if isinstance(reply, Refused):
            raise reply
        return reply

    def pipeline(self, commands: Sequence[Sequence[object]]) -> list[Any]:
        """Return the replies, with a `Refused` for each error."""
        self.socket.sendall(b"".join(map(_encoded, commands)))
        return [self._reply() for _ in commands]

    def receive(self) -> None:
        if not (data := self.socket.recv(1 << 20)):
            raise ConnectionError("it closed the connection")
        self._buffer += data

    def lines(self) -> list[bytes]:
        """Take the complete lines that have been received."""
        return self._take(self._buffer.rfind(b"\n") + 1).splitlines()

    def _take(self, size: int) -> bytes:
        while len(self._buffer) < size:
            self.receive()
        data = bytes(self._buffer[:size])
        del self._buffer[:size]
        return data

    def _reply(self) -> Any:
        while (end := self._buffer.find(b"\r\n")) < 0:
            self.receive()
        line = self._take(end + 2)[:-2]
        kind, rest = line[:1], line[1:]
        if kind == b"+":
            return rest
        if kind == b"-":
            return Refused(rest.decode(errors="replace"))
        if kind not in (b":", b"$", b"*"):
            raise ConnectionError("it does not speak the Redis protocol without TLS")
        number = int(rest)
        if kind == b"$":
            return None if number < 0 else self._take(number + 2)[:-2]
        return number if kind == b":" else [self._reply() for _ in range(number)]


def _encoded(command: Sequence[object]) -> bytes:
    words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)


class Monitor:
    """Raises OSError and Refused."""

    def __init__(self, plan: Mapping[str, Any]) -> None:
        self._tally = Tally(plan["known"])
        self._marker = f"swarm-rollout-{os.getpid()}".encode()
        self._feed = Connection(plan["host"], plan["port"])
        self._queries = Connection(plan["host"], plan["port"])
        if login := self._start(plan["logins"]):
            self._queries.call("AUTH", *login)
        # A replica repeats the pushes of its master, but not what the workers wait for.
        (replication,) = self._queries.pipeline([("INFO", "replication")])
        self._is_replica = isinstance(replication, bytes) and b"role:slave" in replication

    def _start(self, logins: Sequence[Sequence[str]]) -> Sequence[str]:
        """Return the first login that may run MONITOR."""
        errors = []
        for login in [(), *logins]:
            if login and isinstance(self._feed.pipeline([("AUTH", *login)])[0], Refused):
                continue
            try:
                self._feed.call("MONITOR")
            except Refused as error:
                errors.append(str(error))
            else:
                return login
        if errors[-1].startswith("NOAUTH"):
            raise Refused("its password was not found; give the service the variable REDIS_PASSWORD")
        raise Refused(f"it refuses MONITOR: {errors[-1]}")

    def follow_until_input(self) -> None:
        while sys.stdin not in select.select([sys.stdin, self._feed.socket], [], [])[0]:
            self._count()

    def report(self) -> dict[str, Any]:
        self._catch_up()
        uses = {} if self._is_replica else self._tally.uses
        queues = []
        for database in sorted({database for database, _ in uses}):
            self._queries.call("SELECT", database)
            own = {key: use for (number, key), use in uses.items() if number == database}
            replies = self._queries.pipeline([_length_query(key, use.kind) for key, use in own.items()])
            for (key, use), reply in zip(own.items(), replies, strict=True):
                state = self._state(key, use, reply)
                queues.append((database, key.decode("latin-1"), use.kind, state))
        return {"queues": queues, "is_full": self._tally.is_full}

    def _state(self, key: bytes, use: Use, reply: Any) -> tuple[int, bool, bool]:
        if isinstance(reply, Refused):  # a missing stream, or a key of another type
            return 0, False, use.is_popped
        if use.kind != STREAM:
            return use.state(reply)
        # A stream keeps the entries that were delivered, so only its groups know what waits.
        groups = [dict(zip(group[::2], group[1::2], strict=True)) for group in reply]
        if groups:
            return dataclasses.replace(use, is_feed=False).state(min(self._lag(key, group) for group in groups))
        return use.state(0 if use.is_popped or use.is_feed else self._queries.call("XLEN", key))

    def _lag(self, key: bytes, group: Mapping[bytes, Any]) -> int:
        if group.get(b"lag") is not None:  # since Redis 7
            return int(group[b"lag"])
        last = group[b"last-delivered-id"]
        entries = self._queries.call("XRANGE", key, last, "+", "COUNT", _MAX_ENTRIES)
        return sum(entry[0] != last for entry in entries)

    def _catch_up(self) -> None:
        """Count all commands that the server has run so far."""
        self._queries.call("ECHO", self._marker)
        deadline = time.monotonic() + _TIMEOUT_SECONDS
        while not self._count():
            if time.monotonic() > deadline:
                raise TimeoutError("it runs more commands than can be followed")

    def _count(self) -> bool:
        """Count the next commands, and return whether the marker was among them."""
        self._feed.receive()
        lines = self._feed.lines()
        for line in lines:
            self._tally.add(line)
        ending = b'"%b"' % self._marker
        return any(line.endswith(ending) for line in lines)


def _length_query(key: bytes, kind: str) -> tuple[object, ...]:
    if kind == SCHEDULE:
        return "ZCOUNT", key, "-inf", int(time.time() * 1000)
    return {LIST: ("LLEN", key), SORTED_SET: ("ZCARD", key), STREAM: ("XINFO", "GROUPS", key)}[kind]


def _print(report: Mapping[str, Any]) -> None:
    sys.stdout.write(json.dumps(report) + "\n")
    sys.stdout.flush()


def main() -> None:
    signal.alarm(_LIFE_SECONDS)  # in case the engine does not close the input of a client that was killed
    try:
        monitor = Monitor(json.loads(sys.stdin.readline()))
        while True:
            _print(monitor.report())
            monitor.follow_until_input()
            if not sys.stdin.readline():
                return
    except (OSError, Refused) as error:
        _print({"problem": str(error)})
        # Until the next request, which would otherwise meet a closed connection instead of this message.
        sys.stdin.readline()


if __name__ == "__main__":
    main()

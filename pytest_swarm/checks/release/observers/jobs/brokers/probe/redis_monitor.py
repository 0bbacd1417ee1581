"""Watches the queues and the jobs of a Redis server, from its network namespace.

An empty list has no key, so only MONITOR shows that a worker waits for it.
"""

from __future__ import annotations

import dataclasses
import os
import re
import select
import sys
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_client import (
    TIMEOUT_SECONDS,
    ErrorReply,
    RedisConnection,
)
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_commands import (
    FLUSHES,
    LIST,
    SCHEDULE,
    SORTED_SET,
    STREAM,
    Command,
    Key,
    Parser,
)
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_jobs import RedisJobs
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_keys import KeyUses, Use
from pytest_swarm.checks.release.observers.jobs.brokers.probe.serving import serve

_MAX_ENTRIES = 1000
_MAX_LISTS = 100
_MAX_ELEMENTS = 200
_CORRECTION_SECONDS = 0.5
_CLIENT = re.compile(r"^id=(\d+) addr=(\S+) ", re.MULTILINE)


class Monitor:
    """Follows the queues and jobs of a Redis server through MONITOR. The methods raise OSError."""

    def __init__(self, plan: Mapping[str, Any]) -> None:
        self._keys = KeyUses(())
        self._jobs = RedisJobs()
        self._parser = Parser()
        self._lists: dict[Key, list[str]] = {}
        """The replies to the probe's own LRANGE, kept until MONITOR shows their position among the other commands."""
        self._marker = f"swarm-rollout-{os.getpid()}"
        self._own_client = ""
        self._flushes = 0
        self._feed = RedisConnection(plan["host"], plan["port"])
        self._queries = RedisConnection(plan["host"], plan["port"])
        if login := self._start(plan["logins"]):
            self._queries.call("AUTH", *login)
        # A replica repeats the pushes of its master, but not what the workers wait for.
        (replication,) = self._queries.pipeline([("INFO", "replication")])
        self._is_replica = isinstance(replication, bytes) and b"role:slave" in replication

    def _start(self, logins: Sequence[Sequence[str]]) -> Sequence[str]:
        """Return the first login that may run MONITOR."""
        errors = []
        for login in [(), *logins]:
            if login and isinstance(self._feed.pipeline([("AUTH", *login)])[0], ErrorReply):
                continue
            try:
                self._feed.call("MONITOR")
            except ErrorReply as error:
                errors.append(str(error))
            else:
                return login
        if errors[-1].startswith("NOAUTH"):
            raise ErrorReply("its password was not found; give the service the variable REDIS_PASSWORD")
        raise ErrorReply(f"it refuses MONITOR: {errors[-1]}")

    def follow_until_input(self) -> None:
        corrected = time.monotonic()
        while sys.stdin not in (ready := select.select([sys.stdin, self._feed.socket], [], [], _CORRECTION_SECONDS)[0]):
            if ready:
                self._count()
            if time.monotonic() > corrected + _CORRECTION_SECONDS:
                self._correct()
                corrected = time.monotonic()

    def report(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Return the queues, the jobs and their consumers.

        In the request, `known` begins a new period for the queues, and `paused` lists the clients that must get no job.
        """
        self._correct(request.get("paused", ()))
        if "known" in request:
            self._keys = KeyUses(request["known"])
        if self._is_replica:
            return {"jobs": []}
        return {
            "queues": list(self._queues()),
            "jobs": self._jobs.jobs(),
            "consumers": self._jobs.consumers,
            "flushes": self._flushes,
            "is_full": self._keys.is_full or self._jobs.is_full,
        }

    def _queues(self) -> Iterator[tuple[int, str, str, tuple[int, bool, bool]]]:
        uses = self._keys.uses
        for database in sorted({database for database, _ in uses}):
            self._queries.call("SELECT", database)
            own = {key.encode("latin-1"): use for (number, key), use in uses.items() if number == database}
            replies = self._queries.pipeline([_length_query(key, use.kind) for key, use in own.items()])
            for (key, use), reply in zip(own.items(), replies, strict=True):
                yield database, key.decode("latin-1"), use.kind, self._state(key, use, reply)

    def _state(self, key: bytes, use: Use, reply: Any) -> tuple[int, bool, bool]:
        if isinstance(reply, ErrorReply):  # a missing stream, or a key of another type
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

    def _correct(self, paused: Collection[str] = ()) -> None:
        """Compare the model of the jobs with the server's clients and lists."""
        self._catch_up()
        (reply,) = self._queries.pipeline([("CLIENT", "LIST")])
        if isinstance(reply, bytes):  # an ACL may forbid it
            ids = {address: number for number, address in _CLIENT.findall(reply.decode("latin-1"))}
            # A client that waits without a timeout may crash on an empty reply.
            unblocked = [client for client in paused if client in ids and self._jobs.expects_timeout(client)]
            self._queries.pipeline([("CLIENT", "UNBLOCK", ids[client]) for client in unblocked])
            self._jobs.keep_blocked(ids.keys() - unblocked)
        for database, key in self._jobs.lists()[:_MAX_LISTS]:
            read = ("LRANGE", key.encode("latin-1"), 0, _MAX_ELEMENTS)
            _, elements = self._queries.pipeline([("SELECT", database), read])
            if isinstance(elements, list) and len(elements) <= _MAX_ELEMENTS:
                self._lists[database, key] = [element.decode("latin-1") for element in elements]
        self._catch_up()

    def _catch_up(self) -> None:
        """Count all commands that the server has run so far."""
        self._queries.call("ECHO", self._marker)
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not self._count():
            if time.monotonic() > deadline:
                raise TimeoutError("it runs more commands than can be followed")

    def _count(self) -> bool:
        """Count the next commands, and return whether the marker was among them."""
        self._feed.receive()
        has_marker = False
        for command in filter(None, map(self._parser.parse, self._feed.lines())):
            if command.name == "echo" and command.arguments == [self._marker]:
                self._own_client = command.client
                has_marker = True
            else:
                self._add(command)
        return has_marker

    def _add(self, command: Command) -> None:
        if command.client != self._own_client:
            self._flushes += command.name in FLUSHES
            self._keys.add(command)
            self._jobs.add(command)
        elif command.name == "lrange" and command.key in self._lists:
            self._jobs.correct(command.key, self._lists.pop(command.key), command.time)


def _length_query(key: bytes, kind: str) -> tuple[object, ...]:
    if kind == SCHEDULE:
        return "ZCOUNT", key, "-inf", int(time.time() * 1000)
    return {LIST: ("LLEN", key), SORTED_SET: ("ZCARD", key), STREAM: ("XINFO", "GROUPS", key)}[kind]


def main() -> None:
    serve(Monitor)

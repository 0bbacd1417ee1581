"""The probe of a Redis server: its rules, and the program against a fake server."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import socketserver
import subprocess
import sys
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.broker_probe import probe_modules
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_commands import Parser, queue_name
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_keys import KeyUses
from pytest_swarm.checks.release.observers.jobs.brokers.redis_watch import MODULES
from pytest_swarm.cluster.node_program import invocation

GROWING = (2, True, False)
BUSY = (2, True, True)
CONSUMED = (2, False, True)
FEED = (2, False, False)


def line_of(command: str, source: str = "0 [::1]:5") -> bytes:
    words = " ".join(f'"{word}"' for word in shlex.split(command))
    return f"+1700000000.1 [{source}] {words}".encode()


def states_after(commands: str, known: tuple[tuple[int, str, str], ...] = ()) -> dict[bytes, tuple[int, bool, bool]]:
    """Each key has two waiting elements."""
    keys = KeyUses(known)
    for command in commands.split(";"):
        keys.add(Parser().parse(line_of(command)))
    return {key.encode("latin-1"): use.state(2) for (_, key), use in keys.uses.items()}


@pytest.mark.parametrize(
    ("commands", "expected"),
    [
        ("LPUSH a x; GET b; DEL c; ZADD d 1 x", {b"a": GROWING}),
        ("rpush a x; BRPOP a b 1", {b"a": BUSY, b"b": CONSUMED}),
        ("RPUSH a x y z", {b"a": BUSY}),
        ("BLMOVE a b LEFT RIGHT 0", {b"a": CONSUMED}),
        ("BLMPOP 0 2 a b LEFT; ZMPOP 1 c MIN", dict.fromkeys([b"a", b"b", b"c"], CONSUMED)),
        ("XREADGROUP GROUP streams me STREAMS a b > >", {b"a": CONSUMED, b"b": CONSUMED}),
        ("LPUSH a x y z; LTRIM a 0 1", {b"a": FEED}),
        ("LRANGE a 0 9; LPUSH a x", {b"a": FEED}),
        ("LPUSH a x; EXPIRE a 60", {b"a": FEED}),
        ("XADD a MAXLEN ~ 9 * k v; XADD b * k v", {b"a": FEED, b"b": GROWING}),
        ("LPUSH a x; LRANGE a 0 9; RPOP a", {b"a": BUSY}),
        ("ZRANGEBYSCORE arq:queue -inf 9; ZADD arq:queue 9 x", {b"arq:queue": BUSY}),
        ("ZRANGEBYSCORE deadlines -inf 9; ZADD deadlines 9 x", {}),
        (r"""LPUSH 'a\"\xc3\xa4\\' x""", {'a"ä\\'.encode(): GROWING}),
        ("LMPOP x a LEFT; XREAD COUNT 1", {}),
    ],
)
def test_what_the_commands_say_about_a_key(commands: str, expected: dict[bytes, tuple[int, bool, bool]]) -> None:
    assert states_after(commands) == expected


def test_a_sorted_set_of_an_earlier_watch_is_still_a_queue() -> None:
    assert states_after("ZADD a 1 x", known=((0, "a", "zset"),)) == {b"a": GROWING}


def test_many_lists_leave_room_for_a_consumed_one() -> None:
    keys = KeyUses([])
    for number in range(1500):
        keys.add(Parser().parse(line_of(f"LPUSH {number} x")))
    keys.add(Parser().parse(line_of("RPOP jobs", "3 lua")))

    assert keys.is_full
    assert len(keys.uses) == 1001
    assert keys.uses[3, "jobs"].is_popped


def test_a_name_has_its_database_but_no_priority() -> None:
    assert [queue_name(0, "celery\x06\x163"), queue_name(2, "\xc3\xa4")] == ["celery", "ä (db 2)"]


class FakeRedis(socketserver.StreamRequestHandler):
    """Has the password `right`. Every list has two elements, and the stream's group has one entry left."""

    server: Any
    disable_nagle_algorithm = True

    def handle(self) -> None:
        is_known = False
        while header := self.rfile.readline():
            name, *arguments = (self._word() for _ in range(int(header[1:])))
            is_known |= (name, arguments) == ("AUTH", ["right"])
            if not is_known:
                self.wfile.write(b"-NOAUTH Authentication required.\r\n")
                continue
            if name == "MONITOR":
                self.server.monitor = self.wfile
            if name == "ECHO":
                self.server.monitor.write(line_of(f"ECHO {arguments[0]}", "0 [::1]:6") + b"\r\n")
            replies = {
                "LLEN": b":2\r\n",
                "XINFO": b"*1\r\n*4\r\n$3\r\nlag\r\n$-1\r\n$17\r\nlast-delivered-id\r\n$3\r\n1-0\r\n",
                "XRANGE": b"*2\r\n*2\r\n$3\r\n1-0\r\n*0\r\n*2\r\n$3\r\n2-0\r\n*0\r\n",
            }
            self.wfile.write(replies.get(name, b"+OK\r\n"))

    def _word(self) -> str:
        return self.rfile.read(int(self.rfile.readline()[1:]) + 2)[:-2].decode()


@contextlib.contextmanager
def probing(*passwords: str) -> Iterator[tuple[Any, subprocess.Popen[str]]]:
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), FakeRedis) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        plan = {"host": "127.0.0.1", "port": server.server_address[1], "known": []}
        arguments, variables = invocation(probe_modules(MODULES))
        try:
            with subprocess.Popen(
                [sys.executable, *arguments],
                env=os.environ | variables,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                bufsize=1,
            ) as probe:
                probe.stdin.write(json.dumps({**plan, "logins": [[each] for each in passwords]}) + "\n")
                yield server, probe
        finally:
            server.shutdown()


@pytest.mark.integration
def test_the_probe_reports_no_values_and_ends_with_its_input() -> None:
    with probing("wrong", "right") as (server, probe):
        assert json.loads(probe.stdout.readline())["queues"] == []
        for command in ("RPOP mail", "LPUSH mail private", "XADD events MAXLEN 9 * key private"):
            server.monitor.write(line_of(command) + b"\r\n")
        probe.stdin.write("{}\n")
        report = json.loads(probe.stdout.readline())

    queues = [[0, "mail", "list", [2, True, True]], [0, "events", "stream", [1, True, False]]]
    assert (report["queues"], len(report["jobs"])) == (queues, 1)
    assert "private" not in str(report)
    assert probe.returncode == 0


@pytest.mark.integration
def test_an_unknown_password_is_a_problem() -> None:
    with probing("wrong") as (_, probe):
        assert "password was not found" in json.loads(probe.stdout.readline())["problem"]

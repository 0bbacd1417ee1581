"""Runs the probe of a Redis server on its node, and requests its reports."""

from __future__ import annotations

import contextlib
import json
import posixpath
import re
import struct
from collections.abc import Iterable
from pathlib import Path

import msgspec

from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.stack.database.container_access import Container, Unreadable, read_errors
from pytest_swarm.stack.queues import redis_settings
from pytest_swarm.stack.queues.states import QueueState

_REPORT_SECONDS = 15.0
_MAX_FILE_BYTES = 256 << 10  # the sample redis.conf has 100 KiB
_MAX_KNOWN = 500
_FRAME = struct.Struct(">BxxxL")
_STDOUT = 1
_CELERY_PRIORITY = re.compile("\x06\x16\\d+$")

KnownKeys = dict[tuple[int, str], str]
"""The kind of each key that was consumed, by database and key."""


class _Report(msgspec.Struct):
    queues: list[tuple[int, str, str, QueueState]] = []
    is_full: bool = False
    problem: str = ""


class RedisWatch:
    """`start` and `read` raise what `read_errors` lists.

    `known` outlasts the watch: without its consumer, nothing shows that a sorted set is a queue.
    """

    def __init__(
        self, container: Container, title: str, node: Node, neighbours: Iterable[Container], known: KnownKeys
    ) -> None:
        self._container = container
        self._title = title
        self._node = node
        self._neighbours = neighbours
        self._known = known
        self._cleanup = contextlib.ExitStack()
        self._has_failed = False
        self.passwords: list[str] = []
        self.caveat = ""

    def start(self) -> None:
        plan = self._plan()
        source = Path(__file__).with_name("redis_probe.py").read_text("utf-8")
        namespace = f"--net=/proc/{self._container.details['State']['Pid']}/ns/net"
        api = self._node.container.client.api
        run = api.exec_create(self._node.container.id, ["nsenter", namespace, "python3", "-ISc", source], stdin=True)
        stream = api.exec_start(run["Id"], socket=True)
        self._connection = getattr(stream, "_sock", stream)
        for each in (self._connection, stream, stream._response):
            self._cleanup.callback(each.close)
        self._connection.settimeout(_REPORT_SECONDS)
        # The plan has passwords, and command lines are logged.
        self._request(json.dumps(plan))

    def read(self, *, is_final: bool = False) -> list[tuple[str, QueueState]]:
        if self._has_failed:
            return []
        report = self._request("")
        if report.is_full:
            self.caveat = "it has too many lists to watch them all"
        for database, key, kind, state in report.queues:
            if state.is_consumed and len(self._known) < _MAX_KNOWN:
                self._known[database, key] = kind
        return [(queue_name(database, key), state) for database, key, _, state in report.queues]

    def close(self) -> None:
        """The probe ends with its input."""
        self._cleanup.close()

    def _plan(self) -> dict[str, object]:
        config = self._container.details["Config"]
        words = [*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ())]
        variables = self._container.variables
        paths = redis_settings.files_named(words, variables)
        files = [_read_file(self._container, posixpath.join(config.get("WorkingDir") or "/", path)) for path in paths]
        host, port = redis_settings.address(self._title, words, files)
        logins = redis_settings.logins(words, variables, files, map(_variables, self._neighbours))
        self.passwords = [login[-1] for login in logins]
        known = [(*key, kind) for key, kind in self._known.items()]
        return {"host": host, "port": port, "logins": logins, "known": known}

    def _request(self, line: str) -> _Report:
        try:
            self._connection.sendall(f"{line}\n".encode())
            report = msgspec.json.decode(self._response(), type=_Report)
            if report.problem:
                raise Unreadable(report.problem)
        except read_errors():
            # A late response would pass for that of the next request.
            self._has_failed = True
            self.close()
            raise
        return report

    def _response(self) -> bytes:
        output = b""
        errors = b""
        while not output.endswith(b"\n"):
            header = self._receive(_FRAME.size)
            if len(header) < _FRAME.size:
                raise Unreadable(f"the probe on {self._node.name} ended: {failure_line(errors)}")
            stream, size = _FRAME.unpack(header)
            if stream == _STDOUT:
                output += self._receive(size)
            else:
                errors += self._receive(size)
        return output

    def _receive(self, size: int) -> bytes:
        data = b""
        while len(data) < size and (chunk := self._connection.recv(size - len(data))):
            data += chunk
        return data


def queue_name(database: int, key: str) -> str:
    """The key has one character for each byte. Celery keeps a further list for each priority."""
    name = _CELERY_PRIORITY.sub("", key).encode("latin-1").decode(errors="replace")
    return f"{name} (db {database})" if database else name


def _variables(container: Container) -> dict[str, str]:
    """Return none if the container is gone."""
    try:
        return container.variables
    except read_errors():
        return {}


def _read_file(container: Container, path: str) -> str:
    with contextlib.suppress(*read_errors()), container.archive(path) as entries:
        _, file = next(entries, (None, None))
        if file and (content := file.read(_MAX_FILE_BYTES)):
            return content.decode(errors="replace")
    return container.read_text(path)

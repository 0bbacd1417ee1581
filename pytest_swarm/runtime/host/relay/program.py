"""The relay's program: it serves the connections on its standard streams, and exits when they close.

It runs with the node image's Python, and uses only the standard library. The target of a connection is a JSON list:

    ["unix", PATH], ["tcp", ADDRESS, PORT]   a socket on the engine's machine
    ["time"], ["routes"], ["cpu"]            that machine's clock, its routing table, or its CPU counters
    ["load", FOLDER]                         a mirror of the load's `files` and `results`, which are removed afterwards
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import socket
import threading
import time
from pathlib import Path

from pytest_swarm.runtime.host.relay.mirror import Mirror
from pytest_swarm.runtime.host.relay.multiplexer import CHUNK_BYTES, Multiplexer

READY = b"ready\n"
FILES = "files"
RESULTS = "results"
_END_SECONDS = 5.0


class _StandardStreams:
    reader = 0
    writer = 1

    def receive(self) -> bytes:
        if not (data := os.read(self.reader, CHUNK_BYTES)):
            raise EOFError
        return data

    def send(self, data: bytes) -> int:
        try:
            return os.write(self.writer, data)
        except BlockingIOError:
            return 0


def main() -> None:
    streams = _StandardStreams()
    os.write(streams.writer, READY)
    os.set_blocking(streams.writer, False)
    with contextlib.closing(Multiplexer(streams, connect)) as multiplexer, contextlib.suppress(EOFError, OSError):
        multiplexer.run()
    # A load's folder may hold credentials, and its thread removes it.
    for thread in threading.enumerate():
        if thread is not threading.current_thread():
            thread.join(_END_SECONDS)


def connect(target: bytes) -> socket.socket:
    """Begin to connect to a target, without blocking. Raises OSError."""
    kind, *arguments = json.loads(target)
    if kind == "unix":
        return _connect_socket(socket.AF_UNIX, arguments[0])
    if kind == "tcp":
        connection = _connect_socket(socket.AF_INET, tuple(arguments))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection
    if kind == "time":
        return _respond(repr(time.time()).encode())
    if kind == "routes":
        return _respond(Path("/proc/net/route").read_bytes())
    if kind == "cpu":
        return _respond(Path("/proc/pressure/cpu").read_bytes() + Path("/proc/stat").read_bytes())
    ours, theirs = socket.socketpair()
    threading.Thread(target=_mirror_load, args=(ours, Path(arguments[0])), daemon=True).start()
    return theirs


def _connect_socket(family: socket.AddressFamily, address: str | tuple[str | int, ...]) -> socket.socket:
    connection = socket.socket(family)
    connection.setblocking(False)
    try:
        with contextlib.suppress(BlockingIOError):  # the first read or write reports a failure
            connection.connect(address)
    except OSError:
        connection.close()
        raise
    return connection


def _respond(content: bytes) -> socket.socket:
    ours, theirs = socket.socketpair()

    def send() -> None:
        with ours, contextlib.suppress(OSError):
            ours.sendall(content)

    threading.Thread(target=send, daemon=True).start()
    return theirs


def _mirror_load(connection: socket.socket, folder: Path) -> None:
    try:
        with connection:
            (folder / RESULTS).mkdir(parents=True)
            Mirror(connection, folder / RESULTS, folder / FILES).wait()
    finally:
        shutil.rmtree(folder, ignore_errors=True)

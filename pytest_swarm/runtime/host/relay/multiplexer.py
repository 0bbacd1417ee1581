"""Carries many connections over one stream. It also runs in the relay, so it uses only the standard library.

One thread does all the I/O, because a TLS socket cannot be shared between threads. Each connection has a window, so one
that is not being read, such as a task's log, does not block the others.
"""

from __future__ import annotations

import contextlib
import enum
import itertools
import select
import socket
import struct
import threading
from collections.abc import Callable
from typing import Protocol

CHUNK_BYTES = 256 * 1024
WINDOW_BYTES = 1024 * 1024
_HEADER = struct.Struct(">BII")  # kind, channel, length of the payload
_RESET_ON_CLOSE = struct.pack("ii", 1, 0)
_FAILED = select.POLLHUP | select.POLLERR


class _Kind(enum.IntEnum):
    OPEN = 1  # the payload names the target
    DATA = 2
    CREDIT = 3  # the payload is the number of bytes that have been delivered
    END = 4  # no more data follows in this direction
    RESET = 5  # the sender has dropped the connection


class Stream(Protocol):
    """A non-blocking byte stream. `reader` and `writer` are file descriptors, and may be the same."""

    reader: int
    writer: int

    def receive(self) -> bytes:
        """Return the bytes that have arrived, if any. Raises EOFError at the end of the stream, or OSError."""

    def send(self, data: bytes) -> int:
        """Return how many bytes were accepted. Raises OSError."""


class _Channel:
    """One connection. `incoming` holds the peer's data until the local socket accepts it."""

    def __init__(self, number: int, connection: socket.socket) -> None:
        connection.setblocking(False)
        self.number = number
        self.connection = connection
        self.incoming = bytearray()
        self.credit = WINDOW_BYTES
        self.delivered = 0
        self.is_reading = True
        self.is_writing = True
        self.has_peer_ended = False
        self.is_reset = False
        self.has_write_failed = False

    @property
    def events(self) -> int:
        reading = select.POLLIN if self.is_reading and self.credit > 0 else 0
        writing = select.POLLOUT if self.incoming else 0
        return reading | writing


class Multiplexer:
    """One end of the stream. Only one end opens channels; the other has `connect`, which may raise OSError."""

    def __init__(self, stream: Stream, connect: Callable[[bytes], socket.socket] | None = None) -> None:
        self._stream = stream
        self._connect = connect
        self._channels: dict[int, _Channel] = {}
        self._numbers = itertools.count(1)
        self._received = bytearray()
        self._unsent = bytearray()
        self._lock = threading.Lock()
        self._opening: list[tuple[socket.socket, bytes]] = []
        self._is_stopped = False
        self._waker, self._woken = socket.socketpair()
        self._waker.setblocking(False)

    def open(self, connection: socket.socket, target: bytes) -> None:
        """Take over a socket, and connect it to a target at the other end. It is closed if that fails. Thread-safe."""
        with self._lock:
            if self._is_stopped:
                connection.close()
                return
            self._opening.append((connection, target))
            self._wake()

    def stop(self) -> None:
        """Make `run` return. Thread-safe."""
        with self._lock:
            self._is_stopped = True
            self._wake()

    def run(self) -> None:
        """Serve until `stop`. Raises EOFError or OSError if the stream ends first. Call `close` afterwards."""
        while not self._is_stopped:
            self._step()

    def close(self) -> None:
        """Close every connection."""
        with self._lock:
            self._is_stopped = True
            self._waker.close()
        self._woken.close()
        for connection, _ in self._opening:
            connection.close()
        for channel in list(self._channels.values()):
            channel.is_reset = True
            self._drop(channel)

    def _wake(self) -> None:
        with contextlib.suppress(OSError):  # it is awake already, or has ended
            self._waker.send(b"\0")

    def _step(self) -> None:
        stream = self._stream
        channels = {channel.connection.fileno(): channel for channel in self._channels.values() if channel.events}
        wanted = {descriptor: channel.events for descriptor, channel in channels.items()}
        wanted |= {stream.reader: select.POLLIN, self._woken.fileno(): select.POLLIN}
        if self._unsent:
            wanted[stream.writer] = wanted.get(stream.writer, 0) | select.POLLOUT
        poll = select.poll()
        for descriptor, events in wanted.items():
            poll.register(descriptor, events)
        ready = dict(poll.poll())

        for descriptor in channels.keys() & ready.keys():
            self._serve(channels[descriptor], ready[descriptor])
        if self._woken.fileno() in ready:
            self._open_channels()
        if ready.get(stream.reader, 0) & (select.POLLIN | _FAILED):
            self._receive()
        if self._unsent:
            del self._unsent[: stream.send(bytes(self._unsent[:CHUNK_BYTES]))]

    def _send(self, kind: _Kind, number: int, payload: bytes = b"") -> None:
        self._unsent += _HEADER.pack(kind, number, len(payload))
        self._unsent += payload

    def _open_channels(self) -> None:
        self._woken.recv(CHUNK_BYTES)
        with self._lock:
            opening = self._opening
            self._opening = []
        for connection, target in opening:
            number = next(self._numbers)
            self._channels[number] = _Channel(number, connection)
            self._send(_Kind.OPEN, number, target)

    def _receive(self) -> None:
        self._received += self._stream.receive()
        while len(self._received) >= _HEADER.size:
            kind, number, length = _HEADER.unpack_from(self._received)
            end = _HEADER.size + length
            if len(self._received) < end:
                return
            payload = bytes(self._received[_HEADER.size : end])
            del self._received[:end]
            if kind == _Kind.OPEN:
                self._accept(number, payload)
            elif number in self._channels:
                self._handle(self._channels[number], kind, payload)

    def _accept(self, number: int, target: bytes) -> None:
        assert self._connect is not None
        try:
            self._channels[number] = _Channel(number, self._connect(target))
        except OSError:
            self._send(_Kind.RESET, number)

    def _handle(self, channel: _Channel, kind: int, payload: bytes) -> None:
        if kind == _Kind.DATA and channel.is_writing:
            channel.incoming += payload
            self._write(channel)
        elif kind == _Kind.CREDIT:
            channel.credit += int(payload)
        elif kind == _Kind.END:
            channel.has_peer_ended = True
        elif kind == _Kind.RESET:
            channel.is_reset = True
            channel.is_reading = False
        self._settle(channel)

    def _serve(self, channel: _Channel, events: int) -> None:
        if channel.incoming:
            self._write(channel)
        if channel.events & select.POLLIN and events & (select.POLLIN | _FAILED):
            self._read(channel)
        self._settle(channel)

    def _read(self, channel: _Channel) -> None:
        try:
            data = channel.connection.recv(min(channel.credit, CHUNK_BYTES))
        except BlockingIOError:
            return
        except OSError:
            self._reset(channel)
            return
        channel.credit -= len(data)
        channel.is_reading = bool(data)
        self._send(_Kind.DATA if data else _Kind.END, channel.number, data)

    def _write(self, channel: _Channel) -> None:
        try:
            written = channel.connection.send(channel.incoming)
        except BlockingIOError:
            return
        except OSError:
            # Reading goes on: a server may respond with an error before it has read the whole request.
            channel.has_write_failed = True
            channel.is_writing = False
            channel.incoming.clear()
            return
        del channel.incoming[:written]
        channel.delivered += written
        if channel.delivered >= CHUNK_BYTES:
            self._send(_Kind.CREDIT, channel.number, b"%d" % channel.delivered)
            channel.delivered = 0

    def _reset(self, channel: _Channel) -> None:
        channel.is_reset = True
        channel.is_reading = False
        channel.incoming.clear()
        self._send(_Kind.RESET, channel.number)

    def _settle(self, channel: _Channel) -> None:
        """Pass on the end of the peer's data, and drop a channel that has nothing left to carry."""
        if channel.incoming:
            return
        if channel.has_peer_ended and channel.is_writing:
            channel.is_writing = False
            with contextlib.suppress(OSError):
                channel.connection.shutdown(socket.SHUT_WR)
        if channel.has_write_failed and not channel.is_reading and not channel.is_reset:
            self._reset(channel)
        if channel.is_reset or not (channel.is_reading or channel.is_writing):
            self._drop(channel)

    def _drop(self, channel: _Channel) -> None:
        # Otherwise a TCP client would take a truncated response for a complete one.
        if channel.is_reset and not channel.has_peer_ended:
            with contextlib.suppress(OSError):
                channel.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
        channel.connection.close()
        del self._channels[channel.number]

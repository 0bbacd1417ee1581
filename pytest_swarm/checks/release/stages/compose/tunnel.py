"""Reaches containers on internal networks through the Engine API, so that no port is published anywhere.

Starting a command in a container takes a tenth of a second, so one shell in the relay serves connection after
connection. It reads "ADDRESS PORT", then frames of "LENGTH\\nBYTES" up to a length of 0. It writes what the server
sends, and then a random boundary.

The relay of the clusters cannot do this job: it needs the node image's Python, and opens no connection in reverse.
"""

from __future__ import annotations

import contextlib
import secrets
import select
import socket
import threading
from collections.abc import Callable, Collection
from typing import Any

from pytest_swarm.runtime.host import frames
from pytest_swarm.runtime.host.engine_client import engine_errors, using_stream
from pytest_swarm.runtime.host.relay.container import Target
from pytest_swarm.runtime.host.relay.listeners import Listeners

_CHUNK_BYTES = 64 * 1024
_IDLE_SECONDS = 150.0
_CLOSE_SECONDS = 1.0
_HOLD_SECONDS = 0.05
_MAX_CHANNELS = 64
# If its channel closes first, the shell ends the connection: it may hold a lock in a database.
# BusyBox's cat uses sendfile, which locks the pipe against its reader while it waits for the socket.
_PRELUDE = """
export FRAMES='while read size && [ "$size" != 0 ]; do dd bs="$size" count=1 iflag=fullblock; done
  [ "$size" = 0 ] || kill 0'
export BOUNDARY="$1" COPY="dd bs=65536"
exec 3<&0 4>&1 2>/dev/null
"""
# The two versions of BusyBox's nc differ in when they exit, but not in what -e does.
_CONNECT = """
while read address port; do
  nc -w 5 "$address" "$port" -e /bin/sh -c \
    'exec 5<&0; { $COPY <&5; printf %s "$BOUNDARY"; } >&4 & eval "$FRAMES" <&3; wait; exit 0' </dev/null >/dev/null ||
    { printf %s "$BOUNDARY"; eval "$FRAMES" >/dev/null; }
done
"""
# Each accepted connection gets two pipes, and is announced as "NUMBER PORT". The count of -l is nc's backlog.
_LISTEN = f"""
shift
for port; do
  nc -{"l" * _MAX_CHANNELS} -p "$port" -e /bin/sh -c 'busybox mkfifo /dev/$$.in /dev/$$.out; echo $$ $0 >&4
    exec 5<&0 6>/dev/$$.out; $COPY <&5 >&6 & exec 6>&-; $COPY </dev/$$.in; kill $!; busybox rm /dev/$$.*' "$port" &
  until busybox netstat -ltn | busybox grep -q ":$port "; do kill -0 $! || kill 0; done
done
echo
read _; kill 0
"""
_ACCEPT = """
while read number; do
  { $COPY <"/dev/$number.out"; printf %s "$BOUNDARY"; } & eval "$FRAMES" >"/dev/$number.in"; wait
done
"""


class Tunnel:
    """Forwards connections through `relay`, a running BusyBox container on all networks. The caller closes it."""

    _script = _CONNECT

    def __init__(self, api: Any, relay: str, idle_seconds: float = _IDLE_SECONDS) -> None:
        self._idle_seconds = idle_seconds
        self._is_closed = False
        self._api = api
        self._relay = relay
        self._idle: list[_Shell] = []
        self._slots = threading.BoundedSemaphore(_MAX_CHANNELS)
        self._listeners = Listeners(self._carry_in_thread)

    def forward(self, address: str, port: int) -> int:
        """Return the port on 127.0.0.1 that leads to a container's port."""
        return self._listeners.serve_port(address, port)

    def close(self) -> None:
        self._is_closed = True
        self._listeners.close()
        while self._idle:
            self._idle.pop().close()

    def carry(self, client: socket.socket, target: bytes) -> None:
        """Serve one connection. If the engine fails, the client sees the connection close.

        Waiting for a socket that another thread has closed raises ValueError.
        """
        if not self._slots.acquire(timeout=_IDLE_SECONDS):
            return
        try:
            with contextlib.suppress(*engine_errors(), ValueError), contextlib.ExitStack() as discard:
                try:
                    channel = self._idle.pop()
                except IndexError:
                    channel = _Shell(self._api, self._relay, self._script)
                discard.callback(channel.close)
                if channel.carry(client, target, self._idle_seconds) and not self._is_closed:
                    discard.pop_all()
                    self._idle.append(channel)
        finally:
            self._slots.release()

    def _carry_in_thread(self, client: socket.socket, target: Target) -> None:
        def serve() -> None:
            _, address, port = target
            with contextlib.suppress(OSError), client:
                client.settimeout(_IDLE_SECONDS)
                self.carry(client, f"{address} {port}\n".encode())
                client.shutdown(socket.SHUT_WR)  # with unread data, closing alone would reset the connection

        threading.Thread(target=serve, name="tunnel", daemon=True).start()


class ReverseTunnel(Tunnel):
    """Forwards ports of a BusyBox container to this machine, which the container cannot reach otherwise."""

    _script = _ACCEPT
    _listener: _Shell | None = None

    def listen(self, ports: Collection[int], local_port: Callable[[int], int]) -> None:
        """Forward the ports to the port on 127.0.0.1 that `local_port` returns. Raises the engine's errors."""
        listener = self._listener = _Shell(self._api, self._relay, f"read _{_LISTEN}", *map(str, ports))
        listener.handshake()

        def serve(number: bytes, port: bytes) -> None:
            with socket.socket() as server:
                server.settimeout(_IDLE_SECONDS)
                server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                with contextlib.suppress(*engine_errors()):  # the client then sees its connection close
                    server.connect(("127.0.0.1", local_port(int(port))))
                self.carry(server, number + b"\n")

        def accept() -> None:
            rest = b""
            with contextlib.suppress(OSError):
                while not self._is_closed:
                    with contextlib.suppress(TimeoutError):
                        *lines, rest = (rest + listener.read()).split(b"\n")
                        for line in lines:
                            threading.Thread(target=serve, args=line.split(), name="tunnel", daemon=True).start()

        threading.Thread(target=accept, name="tunnel", daemon=True).start()

    def close(self) -> None:
        super().close()
        if self._listener:
            self._listener.close()


class _Shell:
    """One shell in the relay."""

    def __init__(self, api: Any, relay: str, script: str, *arguments: str) -> None:
        self._passes_end = script is _ACCEPT  # nc cannot close only one direction
        self._boundary = b"\1" + secrets.token_hex(16).encode()
        command = ["/bin/sh", "-c", _PRELUDE + script, "sh", self._boundary.decode(), *arguments]
        self._stream = api.exec_start(api.exec_create(relay, command, stdin=True)["Id"], socket=True)
        self._socket: socket.socket = getattr(self._stream, "_sock", self._stream)
        self._socket.settimeout(_IDLE_SECONDS)
        self._received = b""

    def close(self) -> None:
        with contextlib.suppress(*engine_errors()), using_stream():
            self._stream._response.close()
        self._socket.close()

    def handshake(self) -> None:
        """Release the shell, and wait until it is ready. docker-py would lose output that came with the headers."""
        self._socket.sendall(b"\n")
        while not self.read():
            pass

    def carry(self, client: socket.socket, target: bytes, idle_seconds: float) -> bool:
        """Copy both ways until the server has closed the connection. Returns whether the shell is ready for another."""
        self._socket.sendall(target)
        sources = [self._socket, client]
        output = b""
        while not output.endswith(self._boundary):
            is_buffered = getattr(self._socket, "pending", int)()  # TLS
            limit = idle_seconds if client in sources or self._passes_end else _CLOSE_SECONDS
            seconds = _HOLD_SECONDS if output else limit
            ready = [self._socket] if is_buffered else select.select(sources, [], [], seconds)[0]
            if not ready and not output:
                return False
            if client in ready:
                data = _receive(client)
                if data or self._passes_end:
                    self._socket.sendall(b"%d\n%s" % (len(data), data))
                sources = sources if data else [self._socket]
            if self._socket in ready:
                output += self.read()
            # The end of the output may be the beginning of the boundary, unless nothing follows.
            start = output.rfind(self._boundary[:1], -len(self._boundary))
            is_partial = ready and start >= 0 and self._boundary.startswith(output[start:])
            data, output = (output[:start], output[start:]) if is_partial else (output, b"")
            with contextlib.suppress(OSError):  # the client has left
                client.sendall(data)
        if client in sources or not self._passes_end:
            self._socket.sendall(b"0\n")
        return True

    def read(self) -> bytes:
        """Return the payload of the engine's complete frames."""
        if not (data := self._socket.recv(_CHUNK_BYTES)):
            raise ConnectionResetError
        self._received = self._received + data
        payload = b""
        while len(self._received) >= frames.HEADER.size:
            end = frames.HEADER.size + frames.HEADER.unpack_from(self._received)[1]
            if len(self._received) < end:
                break
            payload = payload + self._received[frames.HEADER.size : end]
            self._received = self._received[end:]
        return payload


def _receive(client: socket.socket) -> bytes:
    try:
        return client.recv(_CHUNK_BYTES)
    except OSError:
        return b""

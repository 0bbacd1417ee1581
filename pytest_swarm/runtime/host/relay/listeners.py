"""Listens on this machine, and hands each connection to a relay."""

from __future__ import annotations

import contextlib
import selectors
import socket
import threading
from collections.abc import Callable
from pathlib import Path

from pytest_swarm.runtime.host.relay.container import Target

LOOPBACK = "127.0.0.1"
_BACKLOG = 1024


class Listeners:
    """Local sockets that lead to targets on the engine's machine. The caller closes them."""

    def __init__(self, carry: Callable[[socket.socket, Target], None]) -> None:
        self._carry = carry
        self._targets: dict[socket.socket, Target] = {}
        self._ports: dict[Target, int] = {}
        self._lock = threading.Lock()
        self._waker, self._woken = socket.socketpair()
        self._thread = threading.Thread(target=self._accept, name="relay-listeners", daemon=True)
        self._thread.start()

    def serve_socket(self, path: Path, remote_path: str) -> None:
        """Listen at `path`, in place of any earlier socket. Its folder must be private. Raises OSError."""
        path.parent.mkdir(exist_ok=True)
        path.unlink(missing_ok=True)
        with self._lock:
            self._listen(socket.AF_UNIX, str(path), ("unix", remote_path))

    def serve_port(self, address: str, port: int) -> int:
        """Return the port on the loopback address that leads to `address` and `port`."""
        target = ("tcp", address, port)
        with self._lock:
            if target not in self._ports:
                self._ports[target] = self._listen(socket.AF_INET, (LOOPBACK, 0), target).getsockname()[1]
            return self._ports[target]

    def close(self) -> None:
        self._waker.close()
        self._thread.join()
        for listener in (self._woken, *self._targets):
            listener.close()

    def _listen(self, family: socket.AddressFamily, address: str | tuple[str, int], target: Target) -> socket.socket:
        listener = socket.socket(family)
        try:
            listener.bind(address)
            listener.listen(_BACKLOG)
            listener.setblocking(False)
            self._waker.send(b"\0")
        except OSError:
            listener.close()
            raise
        self._targets[listener] = target
        return listener

    def _accept(self) -> None:
        with selectors.DefaultSelector() as selector:
            selector.register(self._woken, selectors.EVENT_READ)
            while True:
                for key, _ in selector.select():
                    if key.data is not None:
                        self._accept_one(key.data)
                    elif not self._woken.recv(_BACKLOG):
                        return
                    else:
                        self._register_new(selector)

    def _register_new(self, selector: selectors.BaseSelector) -> None:
        with self._lock:
            for listener in self._targets:
                if listener not in selector.get_map():
                    selector.register(listener, selectors.EVENT_READ, listener)

    def _accept_one(self, listener: socket.socket) -> None:
        try:
            connection, _ = listener.accept()
        except OSError:  # the client has left
            return
        with contextlib.suppress(OSError):  # a Unix socket has no such option
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._carry(connection, self._targets[listener])

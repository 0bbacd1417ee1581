"""Serves the ports that a Compose file publishes on the loopback interface, while tests run."""

from __future__ import annotations

import contextlib
import dataclasses
import errno
import os
import select
import socket
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping

from pytest_swarm.cluster.compose.translation import BadStack, Body

_TAKEN = "another server has port {0.port} of {0.service}, so the tests could write to it: stop it, or use --run-in"


@dataclasses.dataclass(frozen=True)
class Published:
    service: str
    target: int
    port: int
    addresses: tuple[str, ...] = ("127.0.0.1", "::1")
    host_ip: str = ""
    """The address in the Compose file. Tests may use it, but only `addresses` are served."""


def published_in(services: Mapping[str, Body]) -> list[Published]:
    """Return the fixed TCP ports of Compose's model."""
    found = {}
    for name, body in services.items():
        for entry in body.get("ports") or ():
            port = str(entry.get("published", "")).partition("-")[0]
            address = entry.get("host_ip", "")
            if port.isdecimal() and int(port) and entry.get("protocol", "tcp") == "tcp":
                is_own = address.startswith("127.") and address != "127.0.0.1"
                addresses = (address,) if is_own else Published.addresses
                found[port, addresses] = Published(name, entry["target"], int(port), addresses, address)
    return list(found.values())


def require_free(ports: Iterable[Published]) -> None:
    """Raise BadStack if another server has one of the ports: the tests would write to it."""
    for port in ports:
        if any(_is_taken(address, port.port) for address in (*port.addresses, port.host_ip) if address):
            raise BadStack(_TAKEN.format(port))


def _is_taken(address: str, port: int) -> bool:
    try:
        _listen(address, port).close()
    except PermissionError:  # for a privileged port, this error hides whether it is in use
        with contextlib.suppress(OSError), socket.create_connection((address, port), timeout=1):
            return True
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def _listen(address: str, port: int) -> socket.socket:
    return socket.create_server((address, port), family=socket.AF_INET6 if ":" in address else socket.AF_INET)


@contextlib.contextmanager
def listening(
    ports: Iterable[Published], serve: Callable[[Published, socket.socket], None], warn: Callable[[str], None]
) -> Iterator[None]:
    """Listen on the ports until the block ends, and call `serve` in a new thread for each connection."""
    listeners: dict[socket.socket, Published] = {}
    connections: set[socket.socket] = set()

    def handle(port: Published, connection: socket.socket) -> None:
        with contextlib.suppress(OSError), connection:
            connection.setblocking(True)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            serve(port, connection)
        connections.discard(connection)

    def accept() -> None:
        while ended not in (ready := select.select([ended, *listeners], [], [])[0]):
            for listener in ready:
                with contextlib.suppress(OSError):
                    connections.add(connection := listener.accept()[0])
                    threading.Thread(target=handle, args=(listeners[listener], connection), daemon=True).start()

    with contextlib.ExitStack() as resources:
        wanted = [(port, address) for port in ports for address in port.addresses]
        for port, address in wanted:
            try:
                listener = resources.enter_context(_listen(address, port.port))
            except OSError as error:
                if error.errno == errno.EADDRINUSE:
                    raise BadStack(_TAKEN.format(port)) from None
                if ":" not in address:  # the machine may have no IPv6
                    warn(_warning(port, error))
            else:
                listener.setblocking(False)
                listeners[listener] = port
        ended, end = map(resources.enter_context, socket.socketpair())
        (thread := threading.Thread(target=accept, name="published-ports", daemon=True)).start()
        try:
            yield
        finally:
            end.close()
            thread.join()
            for connection in list(connections):
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)


def _warning(port: Published, error: OSError) -> str:
    name = f"port {port.port} of {port.service}"
    reason = os.strerror(error.errno or 0).lower()
    return f"{name} cannot be opened ({reason}), so tests that use it miss this stack: use $BASE_URL or --run-in"

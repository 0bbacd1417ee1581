"""Reads from the kernel where a task listens, and what it has read from a connection."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import errno
import socket
import struct
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

Address = tuple[str, int]

_ESTABLISHED = 1
_LISTEN = 10
# The layouts of sock_diag(7).
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_NLM_F_DUMP = 0x300
_REPLY_BYTES = 32 * 1024
_ALL_STATES = 0xFFFFFFFF
_NO_COOKIE = b"\xff" * 8
_HEADER = struct.Struct("=IHHII")
_ERROR = struct.Struct("=i")
_QUERY = struct.Struct("=BBxxI")
_ENDPOINTS = struct.Struct("!HH16s16s4x8s")
_ENDPOINTS_OFFSET = 4
_STATE_AND_QUEUES = struct.Struct("=xB54xII4xI")


@dataclasses.dataclass(frozen=True)
class Listener:
    """A listening TCP socket. `host` reaches it from within the task."""

    host: str
    port: int
    inode: str


@dataclasses.dataclass(frozen=True)
class ServerEnd:
    """The server's end of an established connection."""

    unread: int
    unsent: int
    """The bytes that the server has written, and the client's kernel has not acknowledged."""
    inode: int
    """The socket's inode; 0 while no process has the socket: before `accept`, and after `close`."""


class SocketLookup:
    """Looks up sockets of this network namespace. That takes microseconds, and /proc/net/tcp milliseconds."""

    def __init__(self) -> None:
        self._netlink = socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG)

    def close(self) -> None:
        self._netlink.close()

    def server_end(self, server: Address, client: Address) -> ServerEnd | None:
        """Return the server's end of a connection, or None if that is not established."""
        hosts = socket.inet_aton(server[0]), socket.inet_aton(client[0])
        endpoints = _ENDPOINTS.pack(server[1], client[1], *hosts, _NO_COOKIE)
        self._send(_QUERY.pack(socket.AF_INET, socket.IPPROTO_TCP, _ALL_STATES) + endpoints)
        reply = self._netlink.recv(_REPLY_BYTES)
        if _HEADER.unpack_from(reply)[1] != _SOCK_DIAG_BY_FAMILY:
            return None
        state, unread, unsent, inode = _STATE_AND_QUEUES.unpack_from(reply, _HEADER.size)
        return ServerEnd(unread, unsent, inode) if state == _ESTABLISHED else None

    def has_read_all(self, server: Address, client: Address) -> bool:
        """Whether the server has accepted a connection, keeps it open, and has no unread data on it."""
        end = self.server_end(server, client)
        return end is not None and end.inode != 0 and end.unread == 0

    def count_listeners(self, port: int) -> int:
        """Count the listening sockets of a port. With SO_REUSEPORT, each worker has its own. Raises OSError."""
        count = 0
        for family in (socket.AF_INET, socket.AF_INET6):
            self._send(_QUERY.pack(family, socket.IPPROTO_TCP, 1 << _LISTEN) + bytes(_ENDPOINTS.size), _NLM_F_DUMP)
            count += sum(_ENDPOINTS.unpack_from(body, _ENDPOINTS_OFFSET)[0] == port for body in self._dump())
        return count

    def _send(self, query: bytes, flags: int = 0) -> None:
        header = _HEADER.pack(_HEADER.size + len(query), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST | flags, 0, 0)
        self._netlink.send(header + query)

    def _dump(self) -> Iterator[bytes]:
        while True:
            data = self._netlink.recv(_REPLY_BYTES)
            while data:
                length, kind = _HEADER.unpack_from(data)[:2]
                if kind != _SOCK_DIAG_BY_FAMILY:
                    # Both an error and the end of a dump begin with an error number.
                    if _ERROR.unpack_from(data, _HEADER.size)[0] == -errno.ENOENT:
                        raise OSError(errno.ENOENT, "the engine's kernel lacks CONFIG_INET_DIAG or its modules")
                    return
                yield data[_HEADER.size : length]
                data = data[length:]


def listeners_of(pid: int, port: int | None) -> list[Listener]:
    """Return the listeners on a port in a process's network namespace, or else all that other containers can reach.

    The listeners with the most recent clients come first.
    """
    listeners = []
    clients = collections.Counter[int]()
    for local, remote, state, inode, _ in _tcp_sockets(pid):
        host, local_port = _parse_address(local)
        is_wanted = local_port == port if port else not host.startswith("127.")
        if state == _LISTEN and host and is_wanted:
            listeners.append(Listener("127.0.0.1" if host == "0.0.0.0" else host, local_port, inode))
        elif state != _LISTEN and not _parse_address(remote)[0].startswith("127."):
            clients[local_port] += 1
    return sorted(listeners, key=lambda listener: (-clients[listener.port], listener.port))


def listening_ports(pid: int) -> set[int]:
    return {_parse_address(local)[1] for local, _, state, _, _ in _tcp_sockets(pid) if state == _LISTEN}


def waiting_clients(
    pid: int, listening: Collection[int], selects: Callable[[Address], bool] | None = None
) -> dict[int, int]:
    """Return the local port of each connection to another host that has data to send, by inode."""
    waiting = {}
    for local, remote, state, inode, unsent in _tcp_sockets(pid):
        if state != _ESTABLISHED or not unsent or (selects and not selects(_parse_address(remote))):
            continue
        port = _parse_address(local)[1]
        if port not in listening and local.partition(":")[0] != remote.partition(":")[0]:
            waiting[int(inode)] = port
    return waiting


def _tcp_sockets(pid: int) -> Iterator[tuple[str, str, int, str, int]]:
    """Yield both addresses, the state, the inode and the unsent bytes of each socket."""
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # no IPv6, or the process has exited
            for line in Path(f"/proc/{pid}/net/{table}").read_text("ascii").splitlines()[1:]:
                fields = line.split()
                yield fields[1], fields[2], int(fields[3], 16), fields[9], int(fields[4].partition(":")[0], 16)


def _parse_address(text: str) -> Address:
    """Parse an address of /proc/net/tcp or tcp6. The host is empty if IPv4 cannot reach it."""
    host, _, port = text.partition(":")
    packed = b"".join(struct.pack("=I", int(host[start : start + 8], 16)) for start in range(0, len(host), 8))
    prefix = packed[:-4]
    is_ipv4 = not prefix or not any(packed) or prefix == bytes(10) + b"\xff\xff"
    return (socket.inet_ntoa(packed[-4:]) if is_ipv4 else "", int(port, 16))

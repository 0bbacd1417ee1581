"""Reads from the kernel which processes a task has, where it listens, and whether it has read a request."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import os
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

Address = tuple[str, int]

_ESTABLISHED = 1
_LISTEN = 10
_MAX_PROCESSES = 200
# The layouts of sock_diag(7).
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_NLM_F_DUMP = 0x300
_REPLY_BYTES = 32 * 1024
_ALL_STATES = 0xFFFFFFFF
_NO_COOKIE = b"\xff" * 8
_HEADER = struct.Struct("=IHHII")
_QUERY = struct.Struct("=BBxxI")
_ENDPOINTS = struct.Struct("!HH16s16s4x8s")
_ENDPOINTS_OFFSET = 4
_STATE_AND_UNREAD = struct.Struct("=xB54xI")


@dataclasses.dataclass(frozen=True)
class Listener:
    """A listening TCP socket. `host` reaches it from within the task."""

    host: str
    port: int
    inode: str


@dataclasses.dataclass(frozen=True)
class TaskProcess:
    """A process of a task. `pid` and `parent` are as the task sees them, and `node_pid` as the node does."""

    pid: int
    parent: int
    node_pid: int
    argv: list[str]
    listens: bool
    """Whether it has the listening socket, or has forked a worker that has it."""
    handles_signal: bool


class SocketLookup:
    """Looks up sockets of this network namespace. That takes microseconds, and /proc/net/tcp milliseconds."""

    def __init__(self) -> None:
        self._netlink = socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG)

    def close(self) -> None:
        self._netlink.close()

    def has_read_all(self, server: Address, client: Address) -> bool:
        """Whether the server's end of a connection is open, and has no unread data."""
        hosts = socket.inet_aton(server[0]), socket.inet_aton(client[0])
        endpoints = _ENDPOINTS.pack(server[1], client[1], *hosts, _NO_COOKIE)
        self._send(_QUERY.pack(socket.AF_INET, socket.IPPROTO_TCP, _ALL_STATES) + endpoints)
        reply = self._netlink.recv(_REPLY_BYTES)
        if _HEADER.unpack_from(reply)[1] != _SOCK_DIAG_BY_FAMILY:
            return False
        return _STATE_AND_UNREAD.unpack_from(reply, _HEADER.size) == (_ESTABLISHED, 0)

    def count_listeners(self, port: int) -> int:
        """Count the listening sockets of a port. With SO_REUSEPORT, each worker has its own."""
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
                    return
                yield data[_HEADER.size : length]
                data = data[length:]


def listeners_of(pid: int, port: int | None) -> list[Listener]:
    """Return the listeners on a port in a process's network namespace, or else all that other containers can reach.

    Those that had most clients lately come first.
    """
    listeners = []
    clients = collections.Counter[int]()
    for local, remote, state, inode in _tcp_sockets(pid):
        host, local_port = _parse_address(local)
        is_wanted = local_port == port if port else not host.startswith("127.")
        if state == _LISTEN and host and is_wanted:
            listeners.append(Listener("127.0.0.1" if host == "0.0.0.0" else host, local_port, inode))
        elif state != _LISTEN and not _parse_address(remote)[0].startswith("127."):
            clients[local_port] += 1
    return sorted(listeners, key=lambda listener: (-clients[listener.port], listener.port))


def _tcp_sockets(pid: int) -> Iterator[tuple[str, str, int, str]]:
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(FileNotFoundError):  # the kernel may lack IPv6
            for line in Path(f"/proc/{pid}/net/{table}").read_text("ascii").splitlines()[1:]:
                fields = line.split()
                yield fields[1], fields[2], int(fields[3], 16), fields[9]


def _parse_address(text: str) -> Address:
    """Parse an address of /proc/net/tcp or tcp6. The host is empty if IPv4 cannot reach it."""
    host, _, port = text.partition(":")
    packed = b"".join(struct.pack("=I", int(host[start : start + 8], 16)) for start in range(0, len(host), 8))
    prefix = packed[:-4]
    is_ipv4 = not prefix or not any(packed) or prefix == bytes(10) + b"\xff\xff"
    return (socket.inet_ntoa(packed[-4:]) if is_ipv4 else "", int(port, 16))


def processes_of(root: int, port: int, signal_number: int) -> list[TaskProcess]:
    """Return a process and its descendants, parents first. A healthcheck's processes are not among them."""
    sockets = {f"socket:[{listener.inode}]" for listener in listeners_of(root, port)}
    statuses = dict(_statuses())
    processes: list[TaskProcess] = []
    pending = collections.deque([(root, 0)])
    while pending and len(processes) < _MAX_PROCESSES:
        node_pid, parent = pending.popleft()
        with contextlib.suppress(OSError, KeyError):  # it has exited
            process = _describe(node_pid, parent, statuses[node_pid], sockets, signal_number)
            processes.append(process)
            children = sorted(pid for pid, status in statuses.items() if int(status["PPid"]) == node_pid)
            pending.extend((child, process.pid) for child in children)
    return _with_masters(processes)


def _with_masters(processes: list[TaskProcess]) -> list[TaskProcess]:
    by_pid = {process.pid: process for process in processes}
    for pid in reversed(by_pid):
        worker = by_pid[pid]
        master = by_pid.get(worker.parent)
        if worker.listens and master is not None and master.argv == worker.argv:
            by_pid[master.pid] = dataclasses.replace(master, listens=True)
    return list(by_pid.values())


def _statuses() -> Iterator[tuple[int, dict[str, str]]]:
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            lines = Path(f"/proc/{name}/status").read_text("utf-8", "replace").splitlines()
            status = dict(line.split(":", 1) for line in lines if ":" in line)
            if not status["State"].strip().startswith("Z"):
                yield int(name), status


def _describe(node_pid: int, parent: int, status: dict[str, str], sockets: set[str], signal_number: int) -> TaskProcess:
    command = Path(f"/proc/{node_pid}/cmdline").read_text("utf-8", "replace")
    # A process that reads the signal with sigwait or signalfd blocks it instead of catching it.
    handled = int(status["SigCgt"], 16) | int(status["SigBlk"], 16)
    return TaskProcess(
        pid=int(status["NSpid"].split()[-1]),
        parent=parent,
        node_pid=node_pid,
        argv=command.rstrip("\0 ").split("\0"),
        listens=not sockets.isdisjoint(_open_files(node_pid)),
        handles_signal=bool(handled >> (signal_number - 1) & 1),
    )


def _open_files(pid: int) -> Iterator[str]:
    for descriptor in os.listdir(f"/proc/{pid}/fd"):
        with contextlib.suppress(OSError):
            yield os.readlink(f"/proc/{pid}/fd/{descriptor}")

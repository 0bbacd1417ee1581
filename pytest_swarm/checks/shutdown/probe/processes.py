"""Reads from the kernel which processes a task has, and what they do."""

from __future__ import annotations

import collections
import contextlib
import ctypes
import dataclasses
import errno
import os
import signal
import socket
import threading
from collections.abc import Iterable, Iterator
from pathlib import Path

from pytest_swarm.checks.shutdown.probe.sockets import Listener

_MAX_PROCESSES = 200
_PIDFD_GETFD = 438
"""The number of the system call, on every architecture that Docker supports."""
_CPU_FIELDS = slice(11, 15)
"""The times in user and kernel mode, including ended children, in /proc/PID/stat after the command."""


class CopyRefused(OSError):
    """The kernel does not let the probe copy a socket of another process."""


@dataclasses.dataclass(frozen=True)
class NodeProcess:
    """A process of a task. `pid` and `parent` are as the task sees them, and `node_pid` as the node does."""

    pid: int
    parent: int
    node_pid: int
    argv: list[str]
    listens: bool
    """Whether the process has the listening socket, or has forked a worker that has it."""
    handles_signal: bool
    handles_sigint: bool


def processes_of(root: int, stop_signal: int = signal.SIGTERM, listeners: Iterable[Listener] = ()) -> list[NodeProcess]:
    """Return a process and its descendants, parents first. A healthcheck's processes are not among them."""
    sockets = {f"socket:[{listener.inode}]" for listener in listeners}
    statuses = dict(_statuses())
    processes: list[NodeProcess] = []
    pending = collections.deque([(root, 0)] if root in statuses else [])
    while pending and len(processes) < _MAX_PROCESSES:
        node_pid, parent = pending.popleft()
        with contextlib.suppress(OSError):  # it has exited
            process = _describe(node_pid, parent, statuses[node_pid], sockets, stop_signal)
            processes.append(process)
            children = sorted(pid for pid, status in statuses.items() if int(status["PPid"]) == node_pid)
            pending.extend((child, process.pid) for child in children)
    return _with_masters(processes)


def _with_masters(processes: list[NodeProcess]) -> list[NodeProcess]:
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


def _describe(node_pid: int, parent: int, status: dict[str, str], sockets: set[str], stop_signal: int) -> NodeProcess:
    command = Path(f"/proc/{node_pid}/cmdline").read_text("utf-8", "replace")
    # A process that reads the signal with sigwait or signalfd blocks it instead of catching it.
    handled = int(status["SigCgt"], 16) | int(status["SigBlk"], 16)
    return NodeProcess(
        pid=int(status["NSpid"].split()[-1]),
        parent=parent,
        node_pid=node_pid,
        argv=command.rstrip("\0 ").split("\0"),
        listens=bool(sockets) and any(name in sockets for _, name in _open_files(node_pid)),
        handles_signal=bool(handled >> (stop_signal - 1) & 1),
        handles_sigint=bool(handled >> (signal.SIGINT - 1) & 1),
    )


def _open_files(pid: int) -> Iterator[tuple[int, str]]:
    for descriptor in os.listdir(f"/proc/{pid}/fd"):
        with contextlib.suppress(OSError):
            yield int(descriptor), os.readlink(f"/proc/{pid}/fd/{descriptor}")


def cpu_seconds(processes: Iterable[NodeProcess]) -> float:
    """Return the CPU time that the processes have used so far."""
    ticks = 0
    for process in processes:
        with contextlib.suppress(OSError):
            fields = Path(f"/proc/{process.node_pid}/stat").read_bytes().rpartition(b")")[2].split()
            ticks += sum(map(int, fields[_CPU_FIELDS]))
    return ticks / os.sysconf("SC_CLK_TCK")


def is_any_runnable(pids: Iterable[int]) -> bool:
    """Whether a thread of the processes, other than the caller, is running or waiting for a CPU or the disk."""
    own = str(threading.get_native_id())
    for pid in pids:
        for stat in Path(f"/proc/{pid}/task").glob("*/stat"):
            with contextlib.suppress(OSError):
                if stat.parent.name != own and stat.read_bytes().rpartition(b")")[2].startswith((b" R", b" D")):
                    return True
    return False


def shell_of(pid: int) -> list[str]:
    """Return the command of a shell that can sleep in the task's image; empty if it has none."""

    def exists(path: str) -> bool:
        return os.path.lexists(f"/proc/{pid}/root{path}")

    if exists("/bin/sh") and (exists("/bin/sleep") or exists("/usr/bin/sleep")):
        return ["/bin/sh"]
    return ["/bin/busybox", "sh"] if exists("/bin/busybox") else []


@contextlib.contextmanager
def opened_process(pid: int) -> Iterator[int]:
    """Open a descriptor of a process: unlike a PID, it can never refer to another one."""
    try:
        descriptor = os.pidfd_open(pid)
    except OSError as error:
        if error.errno == errno.ENOSYS:
            raise OSError(error.errno, "the nodes need Linux 5.3 or later, for pidfd_open") from None
        raise
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def copy_socket(processes: Iterable[NodeProcess], inode: int) -> socket.socket | None:
    """Return a copy of the socket, if one of the processes has it. Raises CopyRefused and OSError."""
    for process in processes:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            for descriptor, name in _open_files(process.node_pid):
                if name == f"socket:[{inode}]":
                    return _copy_descriptor(process.node_pid, descriptor)
    return None


def _copy_descriptor(pid: int, descriptor: int) -> socket.socket:
    libc = ctypes.CDLL(None, use_errno=True)
    with opened_process(pid) as process:
        copy = libc.syscall(_PIDFD_GETFD, process, descriptor, 0)
    if copy < 0:
        code = ctypes.get_errno()
        kind = ProcessLookupError if code == errno.ESRCH else CopyRefused  # an ended process refuses nothing
        raise kind(code, f"pidfd_getfd: {os.strerror(code)}")
    # The server shares the blocking mode. Without a default timeout, Python leaves it as it is.
    return socket.socket(fileno=copy)


def signal_number(given: str) -> int:
    """Return the number of a signal in any form that Docker accepts: `SIGQUIT`, `quit`, `3` or `RTMIN+3`."""
    if given.isdecimal():
        return int(given)
    name = given.upper().removeprefix("SIG")
    if name.startswith(("RTMIN", "RTMAX")):
        return signal.Signals[f"SIG{name[:5]}"] + int(name[5:] or 0)
    return signal.Signals[f"SIG{name}"]


def signal_name(number: int) -> str:
    return signal.Signals(number).name if number <= signal.SIGRTMIN else f"SIGRTMIN+{number - signal.SIGRTMIN}"

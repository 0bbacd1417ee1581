"""Labels every resource with the process that owns it, and determines whether that process is still alive.

PIDs are reused, and are local to a machine or container, so the label adds the start time, the boot ID and the PID
namespace. An owner counts as dead only with proof: a run on another machine or in another container that shares the
engine is invisible from here.
"""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import hashlib
import os
import secrets
import socket
from pathlib import Path

LABEL = "org.pytest-swarm-rollout"
DIRECTORY_LABEL = f"{LABEL}.directory"
REUSE_LABEL = f"{LABEL}.reuse"
"""On the network of a reusable cluster: describes the cluster's configuration."""
SERVICE_LABEL = f"{LABEL}.service"
"""On everything that a session deploys in a cluster. A later session removes only what has this label."""
PREFIX = "swarm-"

_INITIAL_NAMESPACE = "4026531836"
"""The inode number of the kernel's initial PID namespace, from which every process is visible."""
_NO_NAMESPACES = "0"


@dataclasses.dataclass(frozen=True)
class Owner:
    """A pytest process. `run` is a short random ID that also appears in the names of its resources."""

    run: str
    process_id: int
    start_ticks: int
    boot_id: str
    namespace: str = ""
    """The inode number of the PID namespace; empty if the label does not include it."""

    @classmethod
    def current(cls) -> Owner:
        process_id = os.getpid()
        return cls(secrets.token_hex(4), process_id, start_ticks(process_id) or 0, boot_id(), namespace())

    @classmethod
    def parse(cls, label: str) -> Owner | None:
        """Parse a label value. Return None if it has another format."""
        parts = label.split("/")
        if len(parts) not in (4, 5) or not parts[1].isdigit() or not parts[2].isdigit():
            return None
        return cls(parts[0], int(parts[1]), int(parts[2]), *parts[3:])

    @property
    def label(self) -> str:
        label = f"{self.run}/{self.process_id}/{self.start_ticks}/{self.boot_id}"
        return f"{label}/{self.namespace}" if self.namespace else label

    @property
    def labels(self) -> dict[str, str]:
        return {LABEL: self.label}

    @property
    def name(self) -> str:
        """The name of the owner's network, and the prefix of its other resources' names."""
        return f"{PREFIX}{self.run}"

    def name_of(self, what: str) -> str:
        return f"{self.name}-{what}"


def start_ticks(process_id: int) -> int | None:
    """Return a process's start time, or None if it does not exist or is hidden from this user."""
    try:
        stat = Path(f"/proc/{process_id}/stat").read_text()
    except OSError:
        return None if _has_proc() else _start_without_proc(process_id)
    # The start time is field 22. Split after the command, which is in parentheses and may contain spaces.
    return int(stat.rpartition(")")[2].split()[19])


def boot_id() -> str:
    """Return the ID of this boot of this machine, or "" if it is unavailable."""
    if not _has_proc():
        return _boot_without_proc()
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return ""


def namespace() -> str:
    """Return the inode number of this process's PID namespace, or "" if it is unavailable."""
    if not _has_proc():
        return _NO_NAMESPACES
    try:
        return str(os.stat("/proc/self/ns/pid").st_ino)
    except OSError:
        return ""


def _has_proc() -> bool:
    return os.path.exists("/proc/self")


def _start_without_proc(process_id: int) -> int | None:
    try:
        import psutil
    except OSError:  # on Linux, it reads /proc
        return None
    try:
        return int(psutil.Process(process_id).create_time())
    except (psutil.Error, OSError, OverflowError):
        return None


def _boot_without_proc() -> str:
    """Combine the machine's name with the time of its boot, if the system tells it."""
    booted = 0
    with contextlib.suppress(OSError):
        import psutil

        booted = int(psutil.boot_time())
    return hashlib.sha256(f"{socket.gethostname()} {booted}".encode()).hexdigest()[:32]


class OwnerState(enum.Enum):
    ALIVE = "alive"
    DEAD = "dead"
    UNKNOWN = "unknown"


@dataclasses.dataclass(frozen=True)
class ProcessView:
    """What this process can observe about an owner."""

    boot_id: str
    namespace: str
    started: int | None = None  # start time of the process with the owner's PID; None if absent or hidden
    is_hidden: bool = False  # a process has the owner's PID, but this user cannot inspect it
    all_started: frozenset[int] | None = None  # start times of all processes; None unless all are visible


def infer_state(owner: Owner, view: ProcessView) -> OwnerState:
    if not owner.boot_id or owner.boot_id != view.boot_id:
        return OwnerState.UNKNOWN  # another machine, or this one before a reboot
    if not owner.namespace:
        if owner.start_ticks == view.started:
            return OwnerState.ALIVE
        is_gone = view.all_started is not None and owner.start_ticks not in view.all_started
        return OwnerState.DEAD if is_gone else OwnerState.UNKNOWN
    if owner.namespace != view.namespace or view.is_hidden:
        return OwnerState.UNKNOWN
    return OwnerState.ALIVE if owner.start_ticks == view.started else OwnerState.DEAD


def owner_state(owner: Owner) -> OwnerState:
    """Determine whether the owner's process is alive."""
    started = start_ticks(owner.process_id)
    is_hidden = started is None and _exists(owner.process_id)
    all_started = None if owner.namespace else _all_started()  # only a label without a namespace needs the search
    return infer_state(owner, ProcessView(boot_id(), namespace(), started, is_hidden, all_started))


def _exists(process_id: int) -> bool:
    """Whether the process exists, even if it is hidden from this user."""
    try:
        os.kill(process_id, 0)
    except ProcessLookupError:
        return False
    except (PermissionError, OverflowError):
        pass
    return True


def _all_started() -> frozenset[int] | None:
    # If other users' processes are hidden, so is PID 1.
    if namespace() != _INITIAL_NAMESPACE or start_ticks(1) is None:
        return None
    times = (start_ticks(int(path.name)) for path in Path("/proc").glob("[0-9]*"))
    return frozenset(time for time in times if time is not None) or None

"""Secrets and configs of this node's tasks as files in memory. They never reach the node's disk.

Calls return immediately, because a tmpfs needs no disk.
"""

import asyncio
import hashlib
import logging
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from orchestrator.executor.container_rules import resolver_settings
from orchestrator.executor.task_files_rules import TaskFile, files_of
from orchestrator.interfaces import TaskFiles, TaskRejected
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.files import FilePayload
from orchestrator.model.node import NodeDescription
from orchestrator.model.resolver_settings import ResolverSettings, render_resolv_conf
from orchestrator.model.task import Task
from orchestrator.model.templates import expand_payload

# The resolv.conf of this node's tasks, which lists only the cluster's DNS server.
#
# It is mounted over the engine's file, which points to the engine's embedded resolver. That resolver behaves
# differently: it knows only this node's containers, under the engine's name for the network, and on internal networks
# it forwards no queries (moby's `libnetwork/resolver.go`, since 26.0).


class ResolvConfFiles:
    """Writes one file per task, and shared files for standalone containers. The engine must see the same `directory`.

    `assignment_populator` returns the node's resolver settings. Containers without a search list or options inherit the
    node's.
    """

    def __init__(self, directory: Path, node_settings: Callable[[], ResolverSettings]) -> None:
        self._directory = directory
        self._node_settings = node_settings

    async def write(self, task: Task, nameservers: tuple[str, ...]) -> str:
        """Write the task's file and return its path; "" if none of the task's networks has DNS. Raises `OSError`."""
        if not nameservers:
            return ""
        return await asyncio.to_thread(self._write, task.id, resolver_settings(task, nameservers))

    async def write_shared(self, settings: ResolverSettings) -> str:
        """Write a file with these settings, and return its path. Equal settings share a file. Raises `OSError`."""
        return await asyncio.to_thread(self._write, None, settings)

    async def remove(self, task_id: str) -> None:
        """Remove the task's file. Idempotent. Raises `OSError`."""
        await asyncio.to_thread((self._directory / task_id).unlink, missing_ok=True)

    def _write(self, task_id: str | None, settings: ResolverSettings) -> str:
        text = render_resolv_conf(settings, self._node_settings())
        self._directory.mkdir(parents=True, exist_ok=True)
        path = self._directory / (task_id or f"shared-{hashlib.sha256(text.encode()).hexdigest()[:16]}")
        if not path.exists() or path.read_text("utf-8") != text:
            # The file is replaced atomically, because a container may have it mounted.
            temporary = path.with_suffix(".new")
            temporary.write_text(text, "utf-8")
            temporary.chmod(0o644)
            temporary.replace(path)
        return str(path)


MEMORY_FILE_SYSTEMS = ("tmpfs", "ramfs")
_MOUNT_INFO = Path("/proc/self/mountinfo")
_MOUNT = re.compile(r"^\S+ \S+ \S+ \S+ (\S+) (\S+) (?:.* )?- (\S+) ", re.MULTILINE)
"""Mount point, options and file system type in a line of `_MOUNT_INFO`."""
_RESTRICTIONS = frozenset({"noexec", "nosuid", "nodev"})
_MOUNT_TIMEOUT_S = 10.0

logger = logging.getLogger(__name__)


class MemoryTaskFiles(TaskFiles):
    """Keeps one directory per task under `directory`, which must be on a tmpfs. Only root can read them.

    `node` returns this node's description, for expanding templates.
    """

    def __init__(self, directory: Path, node: Callable[[], NodeDescription]) -> None:
        self._directory = directory
        self._node = node

    def write(self, task: Task, payloads: Mapping[str, FilePayload]) -> None:
        try:
            files = files_of(task)
            missing = [f"{file.kind} {file.object_name}" for file in files if file.object_id not in payloads]
            if missing:
                raise TaskRejected(f"not available on this node: {', '.join(missing)}")
            contents = [expand_payload(payloads[file.object_id], task, self._node(), payloads) for file in files]
        except InvalidArgument as error:
            raise TaskRejected(str(error)) from error
        if not files:
            return
        try:
            self._write(task.id, files, contents)
        except OSError as error:
            self.remove(task.id)
            raise TaskRejected(f"secrets and configs cannot be written: {error}") from error

    def remove(self, task_id: str) -> None:
        shutil.rmtree(self._directory / task_id, ignore_errors=True)

    def task_ids(self) -> Sequence[str]:
        return sorted(path.name for path in self._directory.iterdir()) if self._directory.is_dir() else ()

    def _write(self, task_id: str, files: Sequence[TaskFile], contents: Sequence[bytes]) -> None:
        directory = self._directory / task_id
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if file_system_of(directory) not in MEMORY_FILE_SYSTEMS:
            raise OSError(f"{self._directory} is not in memory: mount a tmpfs there")
        remount_unrestricted(self._directory)
        for file, content in zip(files, contents, strict=True):
            path = directory / file.name
            # The file is recreated: a container may have the old one mounted, and its mode may forbid writing.
            path.unlink(missing_ok=True)
            handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            with os.fdopen(handle, "wb") as stream:
                stream.write(content)
                os.fchown(handle, file.uid, file.gid)
                os.fchmod(handle, file.mode)


class _MountPoint(Struct, frozen=True):
    path: Path
    options: frozenset[str]
    file_system: str


def _mount_of(path: Path, mounts: Path) -> _MountPoint | None:
    points = {
        Path(point): _MountPoint(Path(point), frozenset(options.split(",")), kind)
        for point, options, kind in _MOUNT.findall(mounts.read_text())
    }
    real = path.resolve()
    return next((points[target] for target in (real, *real.parents) if target in points), None)


def file_system_of(path: Path, mounts: Path = _MOUNT_INFO) -> str:
    found = _mount_of(path, mounts)
    return found.file_system if found else ""


def remount_unrestricted(directory: Path) -> None:
    """Remount the directory without noexec, nosuid and nodev, so that containers can execute its files.

    A bind mount inherits the options of the node's mount, and /run is usually `noexec`. So the directory becomes a
    separate mount of the same file system. If mounting is not permitted, the options stay.
    """
    mount = _mount_of(directory, _MOUNT_INFO)
    if mount is None or mount.options.isdisjoint(_RESTRICTIONS):
        return
    target = str(directory.resolve())
    commands = [["mount", "-o", "remount,bind,exec,suid,dev", target]]
    if str(mount.path) != target:
        commands.insert(0, ["mount", "--bind", target, target])
    for command in commands:
        try:
            subprocess.run(command, check=True, capture_output=True, text=True, timeout=_MOUNT_TIMEOUT_S)
        except (OSError, subprocess.SubprocessError) as error:
            reason = getattr(error, "stderr", None) or error
            logger.warning("secrets and configs will not be executable: %s", str(reason).strip())
            return

"""`swarmd backup` and `swarmd restore`: a manager's state directory, including the swarm's keys, as one file.

`swarmd` pauses while its directory is copied or replaced. Its tasks keep running, and API clients wait.
"""

import contextlib
import gzip
import os
import shutil
import socket
import tarfile
import tempfile
import zlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path, PurePath

from orchestrator.admin import signals, units
from orchestrator.admin.commands import run
from orchestrator.config import host_and_port
from orchestrator.durable_files import sync_path, temporary_path
from orchestrator.model.errors import FailedPrecondition, InvalidArgument
from orchestrator.node.membership_storage import MEMBERSHIP, RAFT_DIRECTORY, STATE_FILES, MembershipStorage
from orchestrator.preflight import lock_state
from orchestrator.raft import recovery, snapshots
from orchestrator.raft.journal import CorruptData

CONNECT_TIMEOUT_S = 2.0
"""The timeout for connecting to the other managers, which are probed in parallel."""
START_TIMEOUT_S = 400.0
"""More than `TimeoutStartSec` in `swarmd.service`."""
_CHUNK = 1 << 20


def backup(directory: Path, file: Path) -> None:
    """Archive the state files of `directory` into `file`, which only its owner can read.

    Raises `InvalidArgument` for an invalid path, `FailedPrecondition` and `OSError`.
    """
    if not file.parent.is_dir() or (file.exists() and not file.is_file()):
        raise InvalidArgument(f"{file} cannot be written: specify a file in an existing directory")
    if not (directory / RAFT_DIRECTORY).is_dir():
        raise FailedPrecondition("this node is not a manager: only managers have the full swarm state")
    temporary = temporary_path(file)
    temporary.unlink(missing_ok=True)
    try:
        with (
            os.fdopen(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as target,
            # The file is unlinked, so no failure leaves the keys behind.
            tempfile.TemporaryFile(dir=file.parent) as copy,
        ):
            with _paused(directory), tarfile.open(fileobj=copy, mode="w") as archive:
                for name in filter(lambda each: (directory / each).exists(), STATE_FILES):
                    archive.add((directory / name).resolve(), arcname=name)
            copy.seek(0)
            with gzip.open(target, "wb", compresslevel=1) as packed:
                shutil.copyfileobj(copy, packed, _CHUNK)
        sync_path(temporary)
        temporary.replace(file)
        sync_path(file.parent)
    finally:
        temporary.unlink(missing_ok=True)


def restore(directory: Path, file: Path) -> None:
    """Restore this node from the backup as the only manager. A failure leaves the directory unchanged.

    Raises `InvalidArgument` if the file is no backup, `FailedPrecondition` if this node is a member or another manager
    is reachable, and `OSError`.
    """
    _reject_if_member(directory)
    is_new = not directory.exists()
    # Unpack inside the directory: it may be a mount point, and a rename cannot cross file systems.
    temporary = temporary_path(directory / RAFT_DIRECTORY)
    shutil.rmtree(temporary, ignore_errors=True)
    restored, previous = temporary / "fresh", temporary / "before"
    try:
        for each in (directory, temporary, restored, previous):
            each.mkdir(mode=0o700, parents=True, exist_ok=True)
        _unpack(file, restored)
        with _paused(directory):
            _reject_if_member(directory)
            _swap_files(directory, restored, previous)
    finally:
        shutil.rmtree(temporary, ignore_errors=True)
        if is_new:
            with contextlib.suppress(OSError):
                directory.rmdir()


def _reject_if_member(directory: Path) -> None:
    if MembershipStorage(directory).exists:
        raise FailedPrecondition("this node is in a swarm: use docker swarm leave --force first")


def _unpack(file: Path, target: Path) -> None:
    """Unpack the backup and force a new cluster: nodes may be ahead of the backup, and the other managers are lost."""
    try:
        with gzip.open(file) as unpacked:
            with tarfile.open(fileobj=unpacked, mode="r|") as archive:
                for member in archive:
                    _extract(archive, member, target)
            # The checksum comes last, and is compared when all has been read.
            while unpacked.read(_CHUNK):
                pass
        if not (target / MEMBERSHIP).is_file() or not (target / RAFT_DIRECTORY / "journal").is_file():
            raise InvalidArgument(f"{file} is not a manager backup: create one with swarmd backup")
        _reject_if_peer_reachable(target / RAFT_DIRECTORY)
        recovery.force_new_cluster(target / RAFT_DIRECTORY)
    except (tarfile.TarError, gzip.BadGzipFile, zlib.error, EOFError, CorruptData) as error:
        raise InvalidArgument(f"{file} is not a manager backup, or is damaged: {error}") from error
    for path in (target, *target.rglob("*")):
        sync_path(path)


def _reject_if_peer_reachable(log: Path) -> None:
    """Raise `FailedPrecondition` if another manager is reachable: the swarm would split and lose changes."""
    others = snapshots.read_members(log / "members.json")
    if not others:
        return
    with ThreadPoolExecutor(len(others)) as pool:
        reachable = list(pool.map(_is_reachable, others))
    if any(reachable):
        address = others[reachable.index(True)].rpartition(":")[0]
        raise FailedPrecondition(
            f"the manager {address} is still reachable: join this machine as a new manager, or, if most managers are "
            f"lost, use docker swarm init --force-new-cluster on {address}, whose state is newer than a backup"
        )


def _is_reachable(manager: str) -> bool:
    try:
        socket.create_connection(host_and_port(manager), CONNECT_TIMEOUT_S).close()
    except OSError:
        return False
    return True


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, target: Path) -> None:
    """Extract a state file. Debian 12's Python lacks the extraction filters of `tarfile`."""
    parts = PurePath(member.name).parts
    if not parts or parts[0] not in STATE_FILES:
        return  # backups of earlier versions contain the whole directory
    if ".." in parts or not (member.isfile() or member.isdir()):
        raise tarfile.TarError(f"{member.name!r} is not a file of the state directory")
    path = target.joinpath(*parts)
    (path if member.isdir() else path.parent).mkdir(mode=0o700, parents=True, exist_ok=True)
    if source := archive.extractfile(member):
        with open(path, "wb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            shutil.copyfileobj(source, file, _CHUNK)


def _swap_files(directory: Path, restored: Path, previous: Path) -> None:
    """Move the current state files into `previous`, and the restored ones into place. A failure is rolled back."""
    existing = [name for name in STATE_FILES if (directory / name).exists()]
    moves = [(directory / name, previous / name) for name in existing]
    # The membership file moves last: without its log, `swarmd` would bootstrap a new, empty swarm.
    moves += [(restored / name, directory / name) for name in STATE_FILES if (restored / name).exists()]
    try:
        for source, target in moves:
            source.replace(target)
        sync_path(directory)
    except BaseException:
        for source, target in reversed(moves):
            if not source.exists():
                target.replace(source)
        raise


@contextlib.contextmanager
def _paused(directory: Path) -> Iterator[None]:
    """Stop `swarmd` and lock the directory. Raises `FailedPrecondition` if a `swarmd` runs outside of systemd.

    A signal may interrupt the block, but not the commands that stop and start `swarmd`.
    """
    is_service = units.are_installed()
    with signals.blocked():
        try:
            if is_service:
                # The socket stays open, so clients wait. Socket activation may start `swarmd` again, but it exits
                # immediately without the lock.
                run(["systemctl", "stop", "swarmd.service"])
            lock = lock_state(directory)
            try:
                with signals.unblocked():
                    yield
            finally:
                os.close(lock)
        finally:
            if is_service:
                run(["systemctl", "start", "swarmd.service"], timeout_s=START_TIMEOUT_S)

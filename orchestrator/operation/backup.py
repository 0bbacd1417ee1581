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

from orchestrator.config import host_and_port
from orchestrator.durable_files import draft_of, sync_path
from orchestrator.model.errors import FailedPrecondition, InvalidArgument
from orchestrator.node.kept_membership import LOG, MEMBERSHIP, OWN_FILES, KeptMembership
from orchestrator.operation import signals, units
from orchestrator.operation.commands import run
from orchestrator.raft import recovery, snapshots
from orchestrator.raft.journal import DamagedData
from orchestrator.start_conditions import lock_state

ANSWER_DEADLINE_S = 2.0
"""How long the other managers have to answer, all at once."""
START_DEADLINE_S = 400.0
"""More than `TimeoutStartSec` in `swarmd.service`."""
_CHUNK = 1 << 20


def backup(directory: Path, file: Path) -> None:
    """Write what is ours in the folder into the file, which only its owner can read.

    Raises `InvalidArgument` for a path where no file can be, `FailedPrecondition` and `OSError`.
    """
    if not file.parent.is_dir() or (file.exists() and not file.is_file()):
        raise InvalidArgument(f"{file} cannot be written: specify a file in an existing directory")
    if not (directory / LOG).is_dir():
        raise FailedPrecondition("this node is not a manager: only managers have the full swarm state")
    draft = draft_of(file)
    draft.unlink(missing_ok=True)
    try:
        with (
            os.fdopen(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as target,
            # It has no name, so whatever happens, nothing is left of it.
            tempfile.TemporaryFile(dir=file.parent) as copy,
        ):
            with _paused(directory), tarfile.open(fileobj=copy, mode="w") as archive:
                for name in filter(lambda each: (directory / each).exists(), OWN_FILES):
                    archive.add((directory / name).resolve(), arcname=name)
            copy.seek(0)
            with gzip.open(target, "wb", compresslevel=1) as packed:
                shutil.copyfileobj(copy, packed, _CHUNK)
        sync_path(draft)
        draft.replace(file)
        sync_path(file.parent)
    finally:
        draft.unlink(missing_ok=True)


def restore(directory: Path, file: Path) -> None:
    """Make this node the manager that it was, and the only one. What fails leaves the folder as it was.

    Raises `InvalidArgument` for another file, `FailedPrecondition`, also if another manager answers, and `OSError`.
    """
    _refuse_member(directory)
    is_new = not directory.exists()
    # Within the folder: it may be a mount, and nothing can be moved into that from outside.
    draft = draft_of(directory / LOG)
    shutil.rmtree(draft, ignore_errors=True)
    fresh, before = draft / "fresh", draft / "before"
    try:
        for each in (directory, draft, fresh, before):
            each.mkdir(mode=0o700, parents=True, exist_ok=True)
        _unpack(file, fresh)
        with _paused(directory):
            _refuse_member(directory)
            _exchange(directory, fresh, before)
    finally:
        shutil.rmtree(draft, ignore_errors=True)
        if is_new:
            with contextlib.suppress(OSError):
                directory.rmdir()


def _refuse_member(directory: Path) -> None:
    if KeptMembership(directory).exists:
        raise FailedPrecondition("this node is in a swarm: use docker swarm leave --force first")


def _unpack(file: Path, target: Path) -> None:
    """Unpack a manager that goes on alone: the nodes may know more than the backup, and other managers are lost."""
    try:
        with gzip.open(file) as unpacked:
            with tarfile.open(fileobj=unpacked, mode="r|") as archive:
                archive.extractall(target, filter=_only_ours)
            # The checksum comes last, and is compared when all has been read.
            while unpacked.read(_CHUNK):
                pass
        if not (target / MEMBERSHIP).is_file() or not (target / LOG / "journal").is_file():
            raise InvalidArgument(f"{file} is not a manager backup: create one with swarmd backup")
        _refuse_beside_others(target / LOG)
        recovery.stand_alone(target / LOG)
    except (tarfile.TarError, gzip.BadGzipFile, zlib.error, EOFError, DamagedData) as error:
        raise InvalidArgument(f"{file} is not a manager backup, or is damaged: {error}") from error
    for path in (target, *target.rglob("*")):
        sync_path(path)


def _refuse_beside_others(log: Path) -> None:
    """Raise `FailedPrecondition` if another manager answers: the swarm would have two leaders, and lose what is new."""
    others = snapshots.read_members(log / "members.json")
    if not others:
        return
    with ThreadPoolExecutor(len(others)) as at_once:
        answers = list(at_once.map(_answers, others))
    if any(answers):
        address = others[answers.index(True)].rpartition(":")[0]
        raise FailedPrecondition(
            f"the manager {address} is still reachable: join this machine as a new manager, or, if most managers are "
            f"lost, use docker swarm init --force-new-cluster on {address}, whose state is newer than a backup"
        )


def _answers(manager: str) -> bool:
    try:
        socket.create_connection(host_and_port(manager), ANSWER_DEADLINE_S).close()
    except OSError:
        return False
    return True


def _only_ours(member: tarfile.TarInfo, target: str) -> tarfile.TarInfo | None:
    """A backup of an earlier version has all that was in the folder."""
    top, *_ = (*PurePath(member.name).parts, "")
    return tarfile.data_filter(member, target) if top in OWN_FILES else None


def _exchange(directory: Path, fresh: Path, before: Path) -> None:
    """Put the fresh files in the place of ours, and these into `before`. If that fails, everything is as it was."""
    ours = [name for name in OWN_FILES if (directory / name).exists()]
    moves = [(directory / name, before / name) for name in ours]
    # The membership is the last: without it, `swarmd` would found a new swarm over nothing.
    moves += [(fresh / name, directory / name) for name in OWN_FILES if (fresh / name).exists()]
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
    """Nobody uses the folder within this block. Raises `FailedPrecondition` if a `swarmd` runs outside of systemd.

    A signal may end the block, but not what stops and starts `swarmd`.
    """
    is_service = units.are_installed()
    with signals.held_back():
        try:
            if is_service:
                # Its socket stays open, so clients wait. They would start it again, but without the lock it ends at
                # once.
                run(["systemctl", "stop", "swarmd.service"])
            lock = lock_state(directory)
            try:
                with signals.let_through():
                    yield
            finally:
                os.close(lock)
        finally:
            if is_service:
                run(["systemctl", "start", "swarmd.service"], deadline_s=START_DEADLINE_S)

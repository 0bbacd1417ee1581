"""The file that `swarmd backup` writes. tests/cluster/orchestrator/hosts starts a manager from it."""

import errno
import os
import signal
import socket
import stat
import tarfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from orchestrator.admin import backup as module
from orchestrator.admin import signals, units
from orchestrator.admin.backup import backup, restore
from orchestrator.model.errors import FailedPrecondition, InvalidArgument
from orchestrator.preflight import lock_state
from orchestrator.raft import snapshots
from orchestrator.raft.journal import DurableJournal


def manager(directory: Path, entry: bytes = b"entry") -> Path:
    """Create a manager's state directory."""
    (directory / "raft").mkdir(parents=True)
    (directory / "membership.json").write_text("{}")
    journal = DurableJournal(directory / "raft" / "journal")
    journal.add(entry, 1, 1)
    journal.sync()
    journal._destroy()
    return directory


def content(directory: Path) -> dict[str, bytes]:
    """The content of all files in the directory."""
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_backup_round_trip(tmp_path: Path) -> None:
    file = tmp_path / "swarm.tar.gz"
    backup(manager(tmp_path / "old"), file)
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    (tmp_path / "new" / "raft").mkdir(parents=True)
    (tmp_path / "new" / "raft" / "stale").write_text("")
    (tmp_path / "new" / "lock").write_text("of another swarm")
    restore(tmp_path / "new", file)
    assert sorted(os.listdir(tmp_path / "new")) == ["membership.json", "raft"]
    assert b"entry" in content(tmp_path / "new")["raft/journal"]
    assert "raft/stale" not in content(tmp_path / "new")
    assert sorted(os.listdir(tmp_path)) == ["new", "old", "swarm.tar.gz"]


def test_foreign_files_are_neither_archived_nor_removed(tmp_path: Path) -> None:
    """The backup itself may be in the state directory."""
    directory = manager(tmp_path / "state")
    (directory / "notes").write_text("mine")
    backup(directory, directory / "swarm.tar.gz")
    with tarfile.open(directory / "swarm.tar.gz") as archive:
        assert {name.partition("/")[0] for name in archive.getnames()} == {"membership.json", "raft"}
    (directory / "membership.json").unlink()
    restore(directory, directory / "swarm.tar.gz")
    assert sorted(os.listdir(directory)) == ["membership.json", "notes", "raft", "swarm.tar.gz"]


def test_backup_of_an_earlier_version_restores_only_state_files(tmp_path: Path) -> None:
    directory = manager(tmp_path / "old")
    (directory / "notes").write_text("old")
    with tarfile.open(tmp_path / "swarm.tar.gz", "w:gz") as archive:
        archive.add(directory, arcname=".")
    (tmp_path / "new").mkdir()
    (tmp_path / "new" / "notes").write_text("new")
    restore(tmp_path / "new", tmp_path / "swarm.tar.gz")
    assert (tmp_path / "new" / "notes").read_text() == "new"
    assert (tmp_path / "new" / "membership.json").exists()


def test_state_directory_may_be_a_mount_point(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    backup(manager(tmp_path / "old"), tmp_path / "swarm.tar.gz")
    mount, replace = tmp_path / "new", Path.replace

    def within_a_file_system(source: Path, target: Path) -> Path:
        if source.is_relative_to(mount) != target.is_relative_to(mount):
            raise OSError(errno.EXDEV, os.strerror(errno.EXDEV), str(source))
        return replace(source, target)

    monkeypatch.setattr(Path, "replace", within_a_file_system)
    restore(mount, tmp_path / "swarm.tar.gz")
    assert sorted(os.listdir(mount)) == ["membership.json", "raft"]


@pytest.mark.parametrize("moves", range(4))
def test_failed_restore_is_rolled_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, moves: int) -> None:
    backup(manager(tmp_path / "old"), tmp_path / "swarm.tar.gz")
    directory = manager(tmp_path / "state", b"not in the backup")
    (directory / "membership.json").rename(directory / "lock")
    before, replace = content(directory), Path.replace
    swap_files, left = module._swap_files, iter(range(moves))

    def fails_once(source: Path, target: Path) -> Path:
        if next(left, None) is None:
            monkeypatch.setattr(Path, "replace", replace)
            raise OSError(errno.EIO, os.strerror(errno.EIO), str(source))
        return replace(source, target)

    def failing_swap(*directories: Path) -> None:
        monkeypatch.setattr(Path, "replace", fails_once)
        swap_files(*directories)

    monkeypatch.setattr(module, "_swap_files", failing_swap)
    with pytest.raises(OSError, match="Input/output error"):
        restore(directory, tmp_path / "swarm.tar.gz")
    assert content(directory) == before


@pytest.fixture
def service(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """Records the systemctl verbs that were run for `swarmd`."""
    commands: list[str] = []
    before = {each: signal.getsignal(each) for each in signals._TERMINATION_SIGNALS}
    monkeypatch.setattr(units, "are_installed", lambda: True)
    monkeypatch.setattr(module, "run", lambda command, **_: commands.append(command[1]))
    signals.exit_on_termination()
    yield commands
    for each, handler in before.items():
        signal.signal(each, handler)


@pytest.mark.parametrize("at", ["stop", "copy", "start"])
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP, signal.SIGINT])
def test_interrupted_backup_restarts_the_manager_and_leaves_no_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, service: list[str], number: signal.Signals, at: str
) -> None:
    directory, add = manager(tmp_path / "state"), tarfile.TarFile.add

    def fake_systemctl(command: Sequence[str], **_: float) -> None:
        if command[1] == at:
            signal.raise_signal(number)
        service.append(command[1])

    def copy(self: tarfile.TarFile, *args: object, **kwargs: object) -> None:
        if at == "copy":
            # The user sends the signal twice.
            signal.raise_signal(number)
            signal.raise_signal(number)
        add(self, *args, **kwargs)

    monkeypatch.setattr(module, "run", fake_systemctl)
    monkeypatch.setattr(tarfile.TarFile, "add", copy)
    with pytest.raises(SystemExit) as ended:
        backup(directory, tmp_path / "swarm.tar.gz")
    assert ended.value.code == 128 + number
    assert service == ["stop", "start"]
    assert os.listdir(tmp_path) == ["state"]


def test_the_manager_does_not_wait_while_the_backup_is_compressed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, service: list[str]
) -> None:
    compress = module.gzip.open

    def after_the_restart(*args: object, **kwargs: object) -> object:
        service.append("compress")
        return compress(*args, **kwargs)

    monkeypatch.setattr(module.gzip, "open", after_the_restart)
    backup(manager(tmp_path / "state"), tmp_path / "swarm.tar.gz")
    assert service == ["stop", "start", "compress"]


def test_a_daemon_that_runs_is_not_copied(tmp_path: Path) -> None:
    directory, file = manager(tmp_path / "state"), tmp_path / "swarm.tar.gz"
    file.write_text("yesterday's")
    lock = lock_state(directory)
    try:
        with pytest.raises(FailedPrecondition, match="another swarmd is running"):
            backup(directory, file)
    finally:
        os.close(lock)
    assert file.read_text() == "yesterday's"
    assert sorted(os.listdir(tmp_path)) == ["state", "swarm.tar.gz"]


def test_a_worker_has_no_swarm_to_back_up(tmp_path: Path) -> None:
    with pytest.raises(FailedPrecondition, match="this node is not a manager"):
        backup(tmp_path, tmp_path / "swarm.tar.gz")


def test_a_member_of_a_swarm_is_not_overwritten(tmp_path: Path) -> None:
    backup(manager(tmp_path / "state"), tmp_path / "swarm.tar.gz")
    with pytest.raises(FailedPrecondition, match="docker swarm leave --force first"):
        restore(tmp_path / "state", tmp_path / "swarm.tar.gz")


def manager_with_peers(directory: Path, *others: socket.socket) -> Path:
    """Create the state directory of a manager with these peers."""
    manager(directory)
    snapshots.write_members(
        directory / "raft" / "members.json", [f"127.0.0.1:{each.getsockname()[1]}" for each in others]
    )
    return directory


@pytest.mark.integration
def test_restore_is_rejected_while_a_peer_is_reachable(tmp_path: Path) -> None:
    with socket.socket() as dead, socket.create_server(("127.0.0.1", 0)) as reachable:
        dead.bind(("127.0.0.1", 0))
        backup(manager_with_peers(tmp_path / "old", dead, reachable), tmp_path / "swarm.tar.gz")
        with pytest.raises(FailedPrecondition) as refused:
            restore(tmp_path / "new", tmp_path / "swarm.tar.gz")
    assert str(refused.value) == (
        "the manager 127.0.0.1 is still reachable: join this machine as a new manager, or, if most managers are lost, "
        "use docker swarm init --force-new-cluster on 127.0.0.1, whose state is newer than a backup"
    )
    assert not (tmp_path / "new").exists()
    restore(tmp_path / "new", tmp_path / "swarm.tar.gz")
    assert (tmp_path / "new" / "membership.json").exists()


@pytest.mark.integration
def test_restore_probes_unresponsive_managers_in_parallel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "CONNECT_TIMEOUT_S", 0.5)
    # The kernel drops connection attempts when the accept queue is full.
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as silent,
        socket.create_connection(silent.getsockname()),
    ):
        backup(manager_with_peers(tmp_path / "old", *[silent] * 20), tmp_path / "swarm.tar.gz")
        before = time.monotonic()
        restore(tmp_path / "new", tmp_path / "swarm.tar.gz")
        assert 0.5 <= time.monotonic() - before < 5


def test_file_that_is_no_backup_changes_nothing(tmp_path: Path) -> None:
    (tmp_path / "text").write_text("no archive")
    with tarfile.open(tmp_path / "other.tar", "w") as archive:
        archive.add(tmp_path / "text", arcname="text")
    for name in ("text", "other.tar"):
        with pytest.raises(InvalidArgument, match="is not a manager backup"):
            restore(tmp_path / "state", tmp_path / name)
    assert not (tmp_path / "state").exists()


@pytest.mark.parametrize(("name", "kind"), [("raft/../../outside", tarfile.REGTYPE), ("raft/link", tarfile.SYMTYPE)])
def test_a_backup_cannot_write_outside_the_state_directory(tmp_path: Path, name: str, kind: bytes) -> None:
    member = tarfile.TarInfo(name)
    member.type, member.linkname = kind, str(tmp_path)
    with tarfile.open(tmp_path / "swarm.tar.gz", "w:gz") as archive:
        archive.add(manager(tmp_path / "old"), arcname=".")
        archive.addfile(member)
    with pytest.raises(InvalidArgument, match="is not a file of the state directory"):
        restore(tmp_path / "state", tmp_path / "swarm.tar.gz")
    assert sorted(os.listdir(tmp_path)) == ["old", "swarm.tar.gz"]


def test_a_damaged_backup_changes_nothing(tmp_path: Path) -> None:
    directory, file = manager(tmp_path / "old", os.urandom(100_000)), tmp_path / "swarm.tar.gz"
    backup(directory, file)
    whole = file.read_bytes()
    for damaged in (whole[:50_000], whole[:50_000] + bytes(4) + whole[50_004:]):
        file.write_bytes(damaged)
        with pytest.raises(InvalidArgument, match="is not a manager backup, or is damaged"):
            restore(tmp_path / "new", file)
    assert not (tmp_path / "new").exists()


def test_a_backup_needs_the_name_of_a_file(tmp_path: Path) -> None:
    directory = manager(tmp_path / "state")
    for path in (tmp_path, Path(), tmp_path / "missing" / "swarm.tar.gz"):
        with pytest.raises(InvalidArgument, match="specify a file in an existing directory"):
            backup(directory, path)


def test_a_pipe_is_not_replaced_by_a_file(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(InvalidArgument, match="specify a file"):
        backup(manager(tmp_path / "state"), tmp_path / "pipe")
    assert (tmp_path / "pipe").is_fifo()

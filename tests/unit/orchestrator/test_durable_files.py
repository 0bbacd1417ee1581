"""Durability under power loss, simulated by recording what was synced when a call returned."""

import os
from pathlib import Path

import pytest

from orchestrator import durable_files
from orchestrator.pki.autolock import AutolockKeyStore, new_unlock_key


class Disk:
    """Records a directory's content at its last fsync."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.content: dict[str, bytes] = {}
        fsync = os.fsync

        def observed(descriptor: int) -> None:
            fsync(descriptor)
            if Path(f"/proc/self/fd/{descriptor}").readlink() == directory:
                self.content = {path.name: path.read_bytes() for path in directory.iterdir()}

        monkeypatch.setattr(os, "fsync", observed)


def test_replace_and_remove_are_durable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk, path = Disk(tmp_path, monkeypatch), tmp_path / "file"
    durable_files.write_atomically(path, b"old")
    durable_files.write_atomically(path, b"new")
    assert disk.content == {"file": b"new"}
    durable_files.remove(path)
    durable_files.remove(path)
    assert disk.content == {}


def test_temporary_file_is_removed_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_: int) -> None:
        raise OSError("no space left on device")

    path = tmp_path / "file"
    durable_files.write_atomically(path, b"old")
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(OSError, match="no space"):
        durable_files.write_atomically(path, b"new")
    assert [(file.name, file.read_bytes()) for file in tmp_path.iterdir()] == [("file", b"old")]


def test_unlock_key_rotation_is_durable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk, path = Disk(tmp_path, monkeypatch), tmp_path / "lock"
    locker, old, new = AutolockKeyStore(path), new_unlock_key(), new_unlock_key()
    locker.lock_with(old)
    locker.lock_with(new)

    assert disk.content == {"lock": path.read_bytes()}
    AutolockKeyStore(path).unlock(new)
    locker.remove()
    assert disk.content == {}

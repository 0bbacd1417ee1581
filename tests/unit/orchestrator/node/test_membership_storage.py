"""A member's persistent state, in plaintext and with autolock."""

import asyncio
import json
import os
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from orchestrator import clock
from orchestrator.manager import secret_vault
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import WrongKey
from orchestrator.model.node import NodeRole
from orchestrator.model.replacing import replace
from orchestrator.node import membership_storage
from orchestrator.node.membership_storage import MemberSettings, MembershipStorage
from orchestrator.pki import authority
from orchestrator.pki.autolock import AutolockKeyStore, new_unlock_key
from tests.support.archives import extract
from tests.support.until import until

CLUSTER = authority.bootstrap_cluster("c1", ClusterSpec(), clock.now())
IDENTITY = authority.issue(CLUSTER, "n1", NodeRole.MANAGER, clock.now())
SETTINGS = MemberSettings("10.1.0.1", ("10.1.0.1:2377",), secret_vault.new_key())
SECRETS = (IDENTITY.key_pem.encode()[40:80], SETTINGS.secrets_key.encode())
KEY = new_unlock_key()
WITHOUT_FORMAT = "71513b5fc8e9fa4d11684809d1e7181e13714782"


def in_plaintext(directory: Path) -> set[bytes]:
    """Which of the secrets can be read from the disk."""
    texts = [path.read_bytes() for path in directory.rglob("*") if path.is_file()]
    return {secret for secret in SECRETS for text in texts if secret in text}


def lock(storage: MembershipStorage, unlock_key: str) -> bool:
    return asyncio.run(storage.set_unlock_key(unlock_key))


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> threading.Event:
    """Every fsync blocks while this event is clear."""
    is_free, sync = threading.Event(), os.fsync
    is_free.set()

    def sync_slowly(descriptor: int) -> None:
        assert is_free.wait(10.0), "the event loop was blocked"
        sync(descriptor)

    monkeypatch.setattr(os, "fsync", sync_slowly)
    return is_free


def test_membership_round_trip(tmp_path: Path) -> None:
    storage = MembershipStorage(tmp_path / "swarm")
    assert not storage.exists
    storage.save(IDENTITY, SETTINGS)
    again = MembershipStorage(tmp_path / "swarm")
    assert (again.exists, again.is_locked, again.load()) == (True, False, (IDENTITY, SETTINGS))
    assert [(file.name, file.stat().st_mode & 0o777) for file in (tmp_path / "swarm").iterdir()] == [
        ("membership.json", 0o600)
    ]
    assert (tmp_path / "swarm").stat().st_mode & 0o777 == 0o700
    again.delete()
    assert list((tmp_path / "swarm").iterdir()) == []


def test_damaged_file_is_detected(tmp_path: Path) -> None:
    storage = MembershipStorage(tmp_path)
    storage.save(IDENTITY, SETTINGS)
    (tmp_path / "membership.json").write_text("{")
    with pytest.raises(ValueError, match="truncated"):
        MembershipStorage(tmp_path).load()


def test_newer_format_is_rejected(tmp_path: Path) -> None:
    MembershipStorage(tmp_path).save(IDENTITY, SETTINGS)
    path = tmp_path / "membership.json"
    content = json.loads(path.read_text())
    assert content["format"] == 1
    path.write_text(json.dumps(content | {"format": 2, "identity": "of another kind"}))
    with pytest.raises(ValueError, match=r"membership\.json was written by a newer swarmd \(format 2, this"):
        MembershipStorage(tmp_path).load()


@pytest.mark.integration
def test_version_without_format_numbers_reads_and_rewrites_the_file(tmp_path: Path) -> None:
    checkout = Path(__file__).parents[4]
    archive = subprocess.run(
        ["git", "-C", str(checkout), "archive", WITHOUT_FORMAT, "orchestrator"], capture_output=True, check=False
    )
    if archive.returncode != 0:
        pytest.skip(f"the history of this checkout does not reach back to {WITHOUT_FORMAT[:7]}")
    extract(archive.stdout, tmp_path)
    MembershipStorage(tmp_path / "swarm").save(IDENTITY, SETTINGS)
    source = (
        "from pathlib import Path; from orchestrator.node.kept_membership import KeptMembership\n"
        "kept = KeptMembership(Path('swarm')); kept.save(*kept.load())"
    )
    subprocess.run([sys.executable, "-c", source], cwd=tmp_path, check=True)
    assert "format" not in json.loads((tmp_path / "swarm" / "membership.json").read_text())
    assert MembershipStorage(tmp_path / "swarm").load() == (IDENTITY, SETTINGS)


def test_full_disk_leaves_the_membership_unchanged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    storage = MembershipStorage(tmp_path)
    storage.save(IDENTITY, SETTINGS)
    changed = replace(IDENTITY, role=NodeRole.WORKER)
    monkeypatch.setattr(membership_storage, "write_atomically", Mock(side_effect=OSError("no space left on device")))
    with pytest.raises(OSError, match="no space"):
        storage.save(changed, SETTINGS)
    with pytest.raises(OSError, match="no space"):
        asyncio.run(storage.update(changed))
    # The term still applies in memory, until the daemon restarts.
    asyncio.run(storage.save_term(7))
    assert storage.identity_and_settings == (IDENTITY, replace(SETTINGS, term=7))
    assert MembershipStorage(tmp_path).load() == (IDENTITY, SETTINGS)


def test_a_slow_disk_does_not_stop_the_daemon(tmp_path: Path, disk: threading.Event) -> None:
    storage = MembershipStorage(tmp_path)
    storage.save(IDENTITY, SETTINGS)
    disk.clear()

    async def scenario() -> None:
        storing = [asyncio.create_task(storage.save_term(7)), asyncio.create_task(storage.save_managers(("n2",)))]
        await asyncio.sleep(0)
        assert not any(each.done() for each in storing)
        disk.set()
        await asyncio.gather(*storing)

    asyncio.run(scenario())
    assert MembershipStorage(tmp_path).load() == (IDENTITY, replace(SETTINGS, term=7, managers=("n2",)))


def test_renewal_on_a_slow_disk_keeps_concurrent_changes(tmp_path: Path, disk: threading.Event) -> None:
    storage, renewed = MembershipStorage(tmp_path), replace(IDENTITY, role=NodeRole.WORKER)
    storage.save(IDENTITY, SETTINGS)
    disk.clear()

    async def scenario() -> None:
        renewing = asyncio.create_task(storage.update(renewed, lambda before: replace(before, secrets_key="")))
        await until(lambda: (tmp_path / "membership.json.draft").exists())
        storing = asyncio.create_task(storage.save_term(7))
        await asyncio.sleep(0)
        # The old certificate stays in use until the new one is durable.
        assert storage.identity_and_settings == (IDENTITY, replace(SETTINGS, term=7))
        disk.set()
        await asyncio.gather(renewing, storing)

    asyncio.run(scenario())
    assert storage.identity_and_settings == (renewed, replace(SETTINGS, secrets_key="", term=7))
    assert MembershipStorage(tmp_path).load() == storage.identity_and_settings


def test_late_term_write_does_not_restore_a_deleted_membership(tmp_path: Path) -> None:
    storage = MembershipStorage(tmp_path)
    storage.save(IDENTITY, SETTINGS)

    async def scenario() -> None:
        with storage._writing:
            storing = asyncio.create_task(storage.save_term(7))
            await asyncio.sleep(0)
            storage.delete()
        await storing

    asyncio.run(scenario())
    assert not storage.exists


def test_locked_directory_has_no_plaintext_key_and_needs_the_unlock_key(tmp_path: Path) -> None:
    storage = MembershipStorage(tmp_path)
    storage.save(IDENTITY, SETTINGS)
    assert in_plaintext(tmp_path) == set(SECRETS)
    assert lock(storage, KEY)
    assert not lock(storage, KEY)
    assert in_plaintext(tmp_path) == set()
    # Later writes are sealed too.
    storage.save(IDENTITY, SETTINGS)
    assert in_plaintext(tmp_path) == set()
    again = MembershipStorage(tmp_path)
    assert (again.exists, again.is_locked) == (True, True)
    with pytest.raises(ValueError, match="locked"):
        again.load()
    with pytest.raises(WrongKey):
        again.unlock(new_unlock_key())
    again.unlock(KEY)
    assert again.load() == (IDENTITY, SETTINGS)
    again.relock()
    assert again.is_locked


def test_unlock_key_is_rotated_and_removed(tmp_path: Path) -> None:
    storage, other = MembershipStorage(tmp_path), new_unlock_key()
    storage.save(IDENTITY, SETTINGS)
    lock(storage, KEY)
    lock(storage, other)
    again = MembershipStorage(tmp_path)
    with pytest.raises(WrongKey):
        again.unlock(KEY)
    again.unlock(other)
    again.load()
    lock(again, "")
    assert in_plaintext(tmp_path) == set(SECRETS)
    assert not MembershipStorage(tmp_path).is_locked


def test_full_disk_leaves_the_lock_unchanged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    storage = MembershipStorage(tmp_path)
    storage.save(IDENTITY, SETTINGS)
    lock(storage, KEY)

    def fail(*_: object) -> None:
        raise OSError("no space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(MembershipStorage, "_write", fail)
        with pytest.raises(OSError, match="no space"):
            lock(storage, "")
    assert not storage.is_locked
    assert MembershipStorage(tmp_path).is_locked
    assert lock(storage, "")
    assert not MembershipStorage(tmp_path).is_locked


def test_keys_that_could_not_be_sealed_are_sealed_the_next_time(tmp_path: Path) -> None:
    storage = MembershipStorage(tmp_path)
    storage.save(IDENTITY, SETTINGS)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(MembershipStorage, "_write", Mock(side_effect=OSError("no space left on device")))
        with pytest.raises(OSError, match="no space"):
            lock(storage, KEY)
    assert in_plaintext(tmp_path) == set(SECRETS)
    assert lock(storage, KEY)
    assert in_plaintext(tmp_path) == set()


def test_keys_that_a_crash_left_in_plaintext_are_sealed_after_the_unlock(tmp_path: Path) -> None:
    MembershipStorage(tmp_path).save(IDENTITY, SETTINGS)
    AutolockKeyStore(tmp_path / "lock").lock_with(KEY)
    again = MembershipStorage(tmp_path)
    again.unlock(KEY)
    again.load()
    assert lock(again, KEY)
    assert in_plaintext(tmp_path) == set()


def test_late_lock_affects_neither_a_worker_nor_a_node_that_has_left(tmp_path: Path) -> None:
    storage = MembershipStorage(tmp_path)
    storage.save(IDENTITY, SETTINGS)

    async def scenario(change: Callable[[], None]) -> None:
        with storage._writing:
            locking = asyncio.create_task(storage.set_unlock_key(KEY))
            await asyncio.sleep(0.01)
            change()
        assert not await locking
        assert not (tmp_path / "lock").exists()

    asyncio.run(scenario(lambda: storage.save(replace(IDENTITY, role=NodeRole.WORKER), SETTINGS)))
    storage.save(IDENTITY, SETTINGS)
    asyncio.run(scenario(storage.delete))


def test_slow_disk_does_not_block_a_manager_while_it_seals_its_keys(tmp_path: Path, disk: threading.Event) -> None:
    storage = MembershipStorage(tmp_path)
    storage.save(IDENTITY, SETTINGS)
    disk.clear()

    async def scenario() -> None:
        locking = asyncio.create_task(storage.set_unlock_key(KEY))
        await asyncio.sleep(0.01)
        # The lock file is not written yet, and the manager must not appear locked.
        assert not storage.is_locked
        disk.set()
        assert await locking

    asyncio.run(scenario())
    assert in_plaintext(tmp_path) == set()

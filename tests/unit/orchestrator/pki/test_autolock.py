"""A manager's keys on its disk, under an unlock key."""

import re
from pathlib import Path
from unittest.mock import Mock

import pytest

from orchestrator import durable_files
from orchestrator.model.errors import InvalidArgument, WrongKey
from orchestrator.pki.autolock import AutolockKeyStore, new_unlock_key

KEY = new_unlock_key()


def locker(tmp_path: Path) -> AutolockKeyStore:
    """A locker as a restarted daemon has it."""
    return AutolockKeyStore(tmp_path / "swarm" / "lock")


def test_unlock_key_has_swarm_mode_format() -> None:
    assert re.fullmatch(r"SWMKEY-1-[A-Za-z0-9+/]{43}", KEY)
    assert new_unlock_key() != KEY


def test_without_a_lock_nothing_is_encrypted(tmp_path: Path) -> None:
    first = locker(tmp_path)
    assert not first.is_locked
    assert first.open(first.seal("secret")) == "secret"


def test_sealed_text_needs_the_unlock_key_after_a_restart(tmp_path: Path) -> None:
    first = locker(tmp_path)
    first.lock_with(KEY)
    sealed = first.seal("secret")
    assert "secret" not in sealed
    assert not first.is_locked
    again = locker(tmp_path)
    assert again.is_locked
    with pytest.raises(ValueError, match="locked"):
        again.open(sealed)
    with pytest.raises(WrongKey, match=r"^swarm could not be unlocked: invalid key provided$"):
        again.unlock(new_unlock_key())
    assert again.is_locked
    again.unlock(KEY)
    assert (again.is_locked, again.unlock_key, again.open(sealed)) == (False, KEY, "secret")


def test_rotated_unlock_key_decrypts_earlier_text(tmp_path: Path) -> None:
    first = locker(tmp_path)
    first.lock_with(KEY)
    sealed = first.seal("secret")
    other = new_unlock_key()
    first.lock_with(other)
    again = locker(tmp_path)
    with pytest.raises(WrongKey):
        again.unlock(KEY)
    again.unlock(other)
    assert again.open(sealed) == "secret"


def test_crash_while_disabling_autolock_loses_nothing(tmp_path: Path) -> None:
    first = locker(tmp_path)
    first.lock_with(KEY)
    sealed = first.seal("one")
    first.stop_sealing()
    assert first.seal("two") == "two"
    # One value is plaintext, one is sealed, and the lock file exists: both are readable after the unlock.
    again = locker(tmp_path)
    again.unlock(KEY)
    assert (again.open(sealed), again.open("two")) == ("one", "two")
    again.remove()
    assert not locker(tmp_path).is_locked


def test_nothing_is_sealed_until_the_data_key_is_durable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first = locker(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(durable_files, "write_atomically", Mock(side_effect=OSError("no space left on device")))
        with pytest.raises(OSError, match="no space"):
            first.lock_with(KEY)
    assert locker(tmp_path).open(first.seal("secret")) == "secret"
    first.lock_with(KEY)
    assert "secret" not in first.seal("secret")


def test_a_manager_does_not_count_as_locked_while_its_lock_is_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, seen, remove = locker(tmp_path), [], durable_files.remove
    first.lock_with(KEY)

    def watched(path: Path) -> None:
        seen.append(first.is_locked)
        remove(path)
        seen.append(first.is_locked)

    monkeypatch.setattr(durable_files, "remove", watched)
    first.remove()
    assert seen == [False, False]


@pytest.mark.parametrize(
    "key",
    ["", "x", "SWMKEY-1-", "SWMKEY-1-" + "A" * 42, "SWMKEY-1-" + "!" * 43, KEY[9:], KEY + "A"],
    ids=["nothing", "a letter", "the prefix alone", "too short", "not base64", "no prefix", "too long"],
)
def test_malformed_key_is_rejected(tmp_path: Path, key: str) -> None:
    first = locker(tmp_path)
    first.lock_with(KEY)
    with pytest.raises(InvalidArgument, match=r"^invalid key string$"):
        locker(tmp_path).unlock(key)


def test_lock_file_is_private_and_damage_is_detected(tmp_path: Path) -> None:
    first = locker(tmp_path)
    first.lock_with(KEY)
    path = tmp_path / "swarm" / "lock"
    assert path.stat().st_mode & 0o777 == 0o600
    sealed = first.seal("secret")
    with pytest.raises(ValueError, match="damaged"):
        first.open(sealed[:-4] + "AAA=")
    path.write_bytes(path.read_bytes()[:-1])
    with pytest.raises(WrongKey):
        locker(tmp_path).unlock(KEY)

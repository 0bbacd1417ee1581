"""Adding `live-restore` to the engine's daemon.json, and restoring the file."""

import json
import os
import stat
from pathlib import Path

import pytest

from orchestrator.admin.engine import add_live_restore, restore_settings

OWN = '{"log-opts": {"max-size": "10m"}}\n'


def test_created_file_is_removed_again(tmp_path: Path) -> None:
    file = tmp_path / "docker" / "daemon.json"
    add_live_restore(file)
    assert json.loads(file.read_text()) == {"live-restore": True}
    read: list[str] = []
    restore_settings(lambda: read.append(file.read_text() if file.exists() else ""), file)
    # On reload the engine keeps a setting that is absent from the file, so it is first set to false.
    assert [json.loads(text or "null") for text in read] == [{"live-restore": False}, None]
    assert list(file.parent.iterdir()) == []


def test_existing_file_is_restored_byte_for_byte(tmp_path: Path) -> None:
    file = tmp_path / "daemon.json"
    file.write_text(OWN)
    add_live_restore(file)
    assert json.loads(file.read_text()) == {"log-opts": {"max-size": "10m"}, "live-restore": True}
    restore_settings(lambda: None, file)
    assert file.read_text() == OWN


def test_a_private_file_stays_private(tmp_path: Path) -> None:
    file, target = tmp_path / "daemon.json", tmp_path / "managed.json"
    target.write_text(OWN)
    target.chmod(0o640)
    owner = (7, 8) if os.geteuid() == 0 else (os.geteuid(), os.getegid())
    os.chown(target, *owner)
    file.symlink_to(target)

    def access(path: Path) -> tuple[int, int, int]:
        found = path.stat()
        return found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode)

    add_live_restore(file)
    assert "live-restore" in target.read_text()
    assert access(target) == (*owner, 0o640)
    assert access(tmp_path / "daemon.json.before-swarmd")[2] == 0o600
    restore_settings(lambda: None, file)
    assert file.is_symlink()
    assert target.read_text() == OWN
    assert access(target) == (*owner, 0o640)


def test_later_changes_are_kept(tmp_path: Path) -> None:
    file = tmp_path / "daemon.json"
    file.write_text('{"live-restore": false}')
    add_live_restore(file)
    file.write_text('{"live-restore": true, "debug": true}')
    restore_settings(lambda: None, file)
    assert json.loads(file.read_text()) == {"live-restore": False, "debug": True}


def test_a_setting_that_was_on_is_left_alone(tmp_path: Path) -> None:
    file = tmp_path / "daemon.json"
    file.write_text('{"live-restore": true}')
    add_live_restore(file)
    restore_settings(lambda: pytest.fail("nothing has changed"), file)
    assert file.read_text() == '{"live-restore": true}'


@pytest.mark.parametrize("text", ["{", "[]"])
def test_invalid_file_is_reported(tmp_path: Path, text: str) -> None:
    file = tmp_path / "daemon.json"
    file.write_text(text)
    with pytest.raises(OSError, match=r"daemon\.json (is not JSON|must be a JSON object)"):
        add_live_restore(file)
    assert file.read_text() == text

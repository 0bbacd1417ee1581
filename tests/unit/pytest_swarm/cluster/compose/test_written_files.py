"""What a new checkout gets from the mount of the old version."""

import contextlib
import shutil
import sqlite3

import pytest

from pytest_swarm.cluster.compose.mounts import differing_files
from pytest_swarm.cluster.compose.written_files import share


def execute(file, script):
    with contextlib.closing(sqlite3.connect(file)) as database:
        database.executescript(script)


@pytest.fixture
def checkouts(tmp_path):
    old = tmp_path / "old"
    old.mkdir()
    for name in ("same.py", "changed.py", "removed.py"):
        (old / name).write_text("old")
    execute(old / "tracked.db", "create table a (b)")
    new = shutil.copytree(old, tmp_path / "new")
    (new / "changed.py").write_text("new")
    (new / "removed.py").unlink()
    execute(new / "tracked.db", "create table of_a_local_run (b)")
    return old, new, differing_files(old, new, ())


def test_data_is_shared_and_code_is_not(checkouts):
    old, new, changed = checkouts
    for name in ("media/a/upload.png", "__pycache__/changed.pyc"):
        (old / name).parent.mkdir(parents=True)
        (old / name).write_text("written")

    assert share(old, new, changed) == []

    files = [file.relative_to(new) for file in new.rglob("*") if file.is_file()]
    shared = {str(name): (new / name).samefile(old / name) for name in files}
    assert shared == {"same.py": False, "changed.py": False, "tracked.db": True, "media/a/upload.png": True}


def test_a_database_in_wal_mode_is_reported(checkouts):
    execute(checkouts[0] / "live.db", "pragma journal_mode=wal; create table a (b)")

    assert share(*checkouts) == ["live.db"]

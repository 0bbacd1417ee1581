"""A file is written atomically."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_swarm.runtime.host.writable import write_atomically


def test_a_full_disk_leaves_the_earlier_file(tmp_path: Path) -> None:
    file = tmp_path / "main.json"
    write_atomically(file, "good")
    (tmp_path / "main.json.new").symlink_to("/dev/full")

    with pytest.raises(OSError, match=r"No space left on device: '.*/main\.json'$"):
        write_atomically(file, "better")

    assert file.read_text() == "good"
    assert [path.name for path in tmp_path.iterdir()] == ["main.json"]

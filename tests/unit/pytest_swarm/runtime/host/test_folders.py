"""The cache holds the user's images, which may contain secrets."""

from __future__ import annotations

import stat
from pathlib import Path
from unittest.mock import Mock

import pytest

from pytest_swarm.cluster.images.services import _save
from pytest_swarm.runtime.host.folders import cache_directory, cache_path


@pytest.fixture(autouse=True)
def own_cache(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))


def mode_of(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def test_a_new_cache_is_private() -> None:
    assert mode_of(cache_directory()) == 0o700


def test_an_existing_cache_becomes_private() -> None:
    cache_path().mkdir()
    cache_path().chmod(0o755)

    assert mode_of(cache_directory()) == 0o700


def test_an_image_is_private_in_the_folder_of_another_user(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Path, "chmod", Mock(side_effect=PermissionError))
    cache = cache_directory()

    _save([b"SECRET=1"], [cache / "image.tar"], cache)

    assert mode_of(cache / "image.tar") == 0o600

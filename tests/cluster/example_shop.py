"""A copy of the example shop as a git repository that builds without a registry."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from pytest_swarm.cluster.images.python_base import ensure_python_image
from tests.manual.documents import CHECKOUT

SHOP = CHECKOUT / "examples/shop"


def copy_shop(folder: Path, host) -> Path:
    shutil.copytree(SHOP, folder, ignore=shutil.ignore_patterns("__pycache__", "swarm-report", ".deployed"))
    edit(folder / "Dockerfile", "python:3.13-slim", ensure_python_image(host, progress=print))
    commit(folder)
    return folder


def commit(folder: Path) -> None:
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in (["init", "-b", "main"], ["add", "-A"], [*identity, "commit", "-m", "The old version"]):
        subprocess.run(["git", *arguments], cwd=folder, check=True, capture_output=True)


def edit(file: Path, old: str, new: str) -> None:
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))

"""The pytest entry point: loads the plugin, unless another package has overwritten it.

A package `pytest-swarm` on the index installs into the same folder. Whichever is installed second overwrites files
of the other, but not this one.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

_FOREIGN_FILES = ("_execution.py", "_resolver.py", "_runner.py")


def package_conflict(folder: Path = Path(__file__).parent) -> str:
    """Return an error message if the other package's files are in this folder."""
    if not all((folder / name).exists() for name in _FOREIGN_FILES):
        return ""
    return (
        "the packages pytest-swarm and pytest-swarm-rollout have overwritten each other's files: "
        "uninstall both, then install the one that you need"
    )


def __getattr__(name: str) -> Any:
    if name != "plugin":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    if problem := package_conflict():
        raise pytest.UsageError(problem)
    from pytest_swarm import plugin

    return plugin

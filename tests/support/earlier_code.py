"""Read earlier versions of the project from the git history, and load their orchestrator."""

import importlib
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType

import pytest

from tests.support.archives import extract

CHECKOUT = Path(__file__).parents[2]
OLDEST = "bcf1e5443f82eb84a98bcb5b8b0fe8054de8e24d"
"""The oldest version whose stored state every later version reads."""
FIRST_LEVEL = "71513b5fc8e9fa4d11684809d1e7181e13714782"
"""The last version whose managers do not advertise a feature level; see `orchestrator/state/levels.py`."""
THIRD_LEVEL = "bae5aaa9a3a4df07bf8f7b73632527d4e9a03e89"
"""A version at level 3. The state of a cluster that it created opens in every later version."""
RELEASED = "7d4ce0f6d9b0afc22720d5aa5470dccae52aefe7"
"""The last release. The examples of its manual keep working, and its nodes work beside today's."""
PACKAGE = "orchestrator"


def source_at(commit: str, path: str, *members: str) -> bytes:
    """A tar archive of a project directory at the commit, or of only these members of it."""
    git = ["git", "-C", str(CHECKOUT)]
    if subprocess.run([*git, "cat-file", "-e", commit], capture_output=True, check=False).returncode != 0:
        pytest.skip(f"the history of this checkout does not reach back to {commit[:7]}: git fetch --unshallow")
    return subprocess.run([*git, "archive", f"{commit}:{path}", *members], capture_output=True, check=True).stdout


def unpack(commit: str, folder: Path) -> Path:
    """Extract the orchestrator of the commit into the folder, and return the folder for `PYTHONPATH`."""
    extract(source_at(commit, PACKAGE), folder / PACKAGE)
    return folder


@contextmanager
def imported(folder: Path) -> Iterator[None]:
    """Import `orchestrator` from the folder inside the block. Modules imported there remain usable afterwards."""
    current = _unload_modules()
    sys.path.insert(0, str(folder))
    importlib.invalidate_caches()
    try:
        yield
    finally:
        sys.path.remove(str(folder))
        _unload_modules()
        sys.modules.update(current)


def _unload_modules() -> dict[str, ModuleType]:
    names = [name for name in sys.modules if name == PACKAGE or name.startswith(f"{PACKAGE}.")]
    return {name: sys.modules.pop(name) for name in names}

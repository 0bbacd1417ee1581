"""Import hooks that resolve the old names in `tables.py`."""

from __future__ import annotations

import importlib
import importlib.abc
import importlib.machinery
import importlib.util
import sys
from collections.abc import Sequence
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

from pytest_swarm.compat.tables import MOVED, RENAMED
from pytest_swarm.sources import ROOT

_PACKAGES = ("orchestrator", "workloads")
_PLUGIN = Path(__file__).parents[1]


class OwnPackages(importlib.abc.MetaPathFinder):
    """Finds the packages that run in containers. It is asked last, so one of the user's own comes first."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> importlib.machinery.ModuleSpec | None:
        return importlib.machinery.PathFinder.find_spec(name, [str(ROOT)]) if name in _PACKAGES else None


class OldNames(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    """Finds modules by the names that they had, and gives those that have other names inside an ear for the old ones.

    It is asked first: an updated checkout keeps the folders of old packages for their compiled files, and Python takes
    such a folder for a package.
    """

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> importlib.machinery.ModuleSpec | None:
        if not (name in MOVED or name in RENAMED) or path is None or not any(_is_ours(Path(each)) for each in path):
            return None
        present = importlib.machinery.PathFinder.find_spec(name, path)
        if present is None or present.origin is None:
            return importlib.machinery.ModuleSpec(name, self)
        if present.loader is not None:
            _answer_when_loaded(present.loader)
        return present

    def exec_module(self, module: ModuleType) -> None:
        # The import system takes what stands here afterwards: the present module itself, not a copy.
        try:
            present = importlib.import_module(MOVED[module.__name__])
        except ModuleNotFoundError as error:
            if (error.name or "").partition(".")[0] != "tests":
                raise
            where = f"{module.__name__} is {MOVED[module.__name__]} now, which only a checkout has"
            raise ModuleNotFoundError(where, name=module.__name__) from None
        if not hasattr(present, "__path__") and any(name.startswith(f"{module.__name__}.") for name in MOVED):
            # It was a package: the import system asks it for the way to what was inside.
            present.__path__ = [str(_PLUGIN)]
        sys.modules[module.__name__] = present

    def get_code(self, name: str) -> CodeType:
        """What `python -m` runs for an old name."""
        source = f"import runpy; runpy.run_module({MOVED[name]!r}, run_name='__main__', alter_sys=True)"
        return compile(source, name, "exec")


def keep_old_names() -> None:
    """Let programs go on importing by old names."""
    if any(isinstance(finder, OldNames) for finder in sys.meta_path):
        return
    sys.meta_path.insert(0, OldNames())
    sys.meta_path.append(OwnPackages())
    for name in (*MOVED, *RENAMED):
        loaded = sys.modules.get(name)
        if loaded is not None:
            _answer_to_old_names(loaded)


def _answer_when_loaded(loader: Any) -> None:
    load = loader.exec_module

    def load_and_answer(module: ModuleType) -> None:
        load(module)
        _answer_to_old_names(module)

    loader.exec_module = load_and_answer


def _answer_to_old_names(module: ModuleType) -> None:
    """Give the module a `__getattr__`, which Python calls for names that it lacks."""
    name_of = module.__name__

    def attribute(name: str) -> Any:
        present = RENAMED.get(name_of, {}).get(name)
        if present is not None:
            home, _, new_name = present.partition(":") if "." in present else (name_of, "", present)
            return getattr(importlib.import_module(home), new_name or name)
        if name_of in MOVED and not name.startswith("__") and importlib.util.find_spec(f"{name_of}.{name}") is None:
            return getattr(importlib.import_module(MOVED[name_of]), name)
        raise AttributeError(f"module {name_of!r} has no attribute {name!r}")

    module.__dict__["__getattr__"] = attribute


def _is_ours(folder: Path) -> bool:
    return any(folder.is_relative_to(root) for root in (ROOT, _PLUGIN, _PLUGIN.with_name("swarm_loadgen")))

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
    """Finds the packages that run in containers. It is last in sys.meta_path, so a user's package wins."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> importlib.machinery.ModuleSpec | None:
        return importlib.machinery.PathFinder.find_spec(name, [str(ROOT)]) if name in _PACKAGES else None


class OldNames(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    """Finds modules by their old names, and lets them resolve the old names of their contents.

    It is first in sys.meta_path: in an updated checkout, the folder of an old package survives because of its
    `__pycache__`, and Python would import it as a namespace package.
    """

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> importlib.machinery.ModuleSpec | None:
        if not (name in MOVED or name in RENAMED) or path is None or not any(_is_ours(Path(each)) for each in path):
            return None
        current = importlib.machinery.PathFinder.find_spec(name, path)
        # A moved package still has modules with the old file names: they must not be loaded a second time.
        if current is None or current.origin is None or (name in MOVED and not current.submodule_search_locations):
            return importlib.machinery.ModuleSpec(name, self)
        if current.loader is not None:
            _alias_after_loading(current.loader)
        return current

    def exec_module(self, module: ModuleType) -> None:
        # The import system returns what is in sys.modules afterwards: the current module itself, not a copy.
        try:
            current = importlib.import_module(MOVED[module.__name__])
        except ModuleNotFoundError as error:
            if (error.name or "").partition(".")[0] != "tests":
                raise
            where = f"{module.__name__} is {MOVED[module.__name__]} now, which only a checkout has"
            raise ModuleNotFoundError(where, name=module.__name__) from None
        if not hasattr(current, "__path__") and any(name.startswith(f"{module.__name__}.") for name in MOVED):
            # The old name was a package, and importing its submodules needs a path.
            current.__path__ = [str(_PLUGIN)]
        sys.modules[module.__name__] = current

    def get_code(self, name: str) -> CodeType:
        """Return the code that `python -m` runs for an old name."""
        source = f"import runpy; runpy.run_module({MOVED[name]!r}, run_name='__main__', alter_sys=True)"
        return compile(source, name, "exec")


def install() -> None:
    """Install the import hooks, once."""
    if any(isinstance(finder, OldNames) for finder in sys.meta_path):
        return
    sys.meta_path.insert(0, OldNames())
    sys.meta_path.append(OwnPackages())
    for name in (*MOVED, *RENAMED):
        loaded = sys.modules.get(name)
        if loaded is not None:
            _alias_old_names(loaded)


def _alias_after_loading(loader: Any) -> None:
    load = loader.exec_module

    def load_and_alias(module: ModuleType) -> None:
        load(module)
        _alias_old_names(module)

    loader.exec_module = load_and_alias


def _alias_old_names(module: ModuleType) -> None:
    """Give the module a `__getattr__`, which Python calls for names that it lacks."""
    module_name = module.__name__

    def attribute(name: str) -> Any:
        current = RENAMED.get(module_name, {}).get(name)
        if current is not None:
            home, _, new_name = current.partition(":") if "." in current else (module_name, "", current)
            return getattr(importlib.import_module(home), new_name or name)
        if (
            module_name in MOVED
            and not name.startswith("__")
            and importlib.util.find_spec(f"{module_name}.{name}") is None
        ):
            return getattr(importlib.import_module(MOVED[module_name]), name)
        raise AttributeError(f"module {module_name!r} has no attribute {name!r}")

    module.__dict__["__getattr__"] = attribute


def _is_ours(folder: Path) -> bool:
    return any(folder.is_relative_to(root) for root in (ROOT, _PLUGIN, _PLUGIN.with_name("swarm_loadgen")))

"""The import hook that resolves the old import paths in `tables.py`.

It is first in `sys.meta_path` for two reasons. A module that kept its path may have lost names, and must be seen as it
loads. And in an updated checkout, the folder of an old package survives because of its `__pycache__`, so Python would
import it as a namespace package. For any name outside the table, the hook does one set lookup and returns.
"""

from __future__ import annotations

import importlib
import importlib.util
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

from pytest_swarm.compat.tables import MOVED, RENAMED
from pytest_swarm.sources import ROOT

_SHIPPED = ("orchestrator", "workloads")
"""Top-level packages at bcf1e54. A wheel now has them inside the plugin."""
_OLD_PATHS = frozenset([*MOVED, *RENAMED, *_SHIPPED])
_PLUGIN = Path(__file__).parents[1]


class OldPathFinder:
    """Finds and loads modules by their old paths, and adds the old names to the modules that it finds."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in _OLD_PATHS:
            return None
        if path is None:
            return self._find_shipped(name)
        if not any(_is_ours(Path(folder)) for folder in path):
            return None
        current = PathFinder.find_spec(name, path)
        # A moved package still has modules with the old file names: they must not be loaded a second time.
        if current is None or current.origin is None or (name in MOVED and not current.submodule_search_locations):
            return ModuleSpec(name, self)  # type: ignore[arg-type]  # importlib.abc is slow to import
        _alias_after_loading(current.loader)
        return current

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create the placeholder that `exec_module` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        # The import system returns what is in sys.modules afterwards: the current module itself, not a copy.
        current = importlib.import_module(MOVED[module.__name__])
        if not hasattr(current, "__path__") and any(name.startswith(f"{module.__name__}.") for name in MOVED):
            # The old name was a package, and importing its submodules needs a path.
            current.__path__ = [str(_PLUGIN)]
        sys.modules[module.__name__] = current

    def get_code(self, name: str) -> CodeType:
        """Return the code that `python -m` runs for an old path."""
        source = f"import runpy; runpy.run_module({MOVED[name]!r}, run_name='__main__', alter_sys=True)"
        return compile(source, name, "exec")

    def _find_shipped(self, name: str) -> ModuleSpec | None:
        """A user's own package of that name takes precedence."""
        specs = (finder.find_spec(name, None) for finder in sys.meta_path if finder is not self)
        return next(filter(None, specs), None) or PathFinder.find_spec(name, [str(ROOT)])


def install() -> None:
    """Install the import hook, once."""
    if any(isinstance(finder, OldPathFinder) for finder in sys.meta_path):
        return
    sys.meta_path.insert(0, OldPathFinder())
    for name in (MOVED.keys() | RENAMED.keys()) & sys.modules.keys():
        if _is_ours(Path(getattr(sys.modules[name], "__file__", None) or "")):
            _alias_old_names(sys.modules[name])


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
            location, _, new_name = current.partition(":") if "." in current else (module_name, "", current)
            return getattr(importlib.import_module(location), new_name or name)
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

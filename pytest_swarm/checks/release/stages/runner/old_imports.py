"""The `sitecustomize` of the old version's tests: what is installed from the working tree is imported from the export.

It runs in the tests' own interpreter, which may be older than ours, and may not have this package.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import os
import sys
from collections.abc import Iterator
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from urllib.parse import unquote, urlsplit

WORKING_TREE = "SWARM_ROLLOUT_WORKING_TREE"
EXPORT = "SWARM_ROLLOUT_EXPORT"


def _exported(path: str) -> str:
    """Return the exported counterpart of a path or module, or the path itself if the export has none or links to it."""
    with contextlib.suppress(ValueError, KeyError, OSError):
        real = Path(path).resolve()
        own = Path(os.environ[EXPORT], real.relative_to(os.environ[WORKING_TREE]))
        if own.resolve() != real and (own.exists() or Path(f"{own}.py").exists()):
            return str(own)
    return path


def _installed_copies() -> Iterator[tuple[str, str]]:
    """Yield each top-level name that `pip install .` has copied, with the export of its project (PEP 610)."""
    for file in (file for folder in sys.path for file in Path(folder).glob("*.dist-info/direct_url.json")):
        url = urlsplit(json.loads(file.read_bytes())["url"])
        if url.scheme == "file" and _exported(unquote(url.path)) != unquote(url.path):
            for line in file.with_name("RECORD").read_text(encoding="utf-8").splitlines():
                yield line.partition("/")[0].partition(".")[0], _exported(unquote(url.path))


class _CopyFinder:
    def __init__(self) -> None:
        self._projects = dict(_installed_copies())

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        project = self._projects.get(name)
        spec = PathFinder.find_spec(name, [os.path.join(project, "src"), project]) if project else None
        return spec if spec and spec.origin else None


def _redirect() -> None:
    sys.path[:] = [_exported(folder) for folder in sys.path if folder != os.path.dirname(__file__)]
    for name, module in list(sys.modules.items()):
        if name.startswith("__editable__"):  # the finder that setuptools installs for a flat layout
            mapping = getattr(module, "MAPPING", {})
            mapping.update({package: _exported(path) for package, path in mapping.items()})
    sys.meta_path.insert(0, _CopyFinder())
    # The environment's own sitecustomize must still run.
    if PathFinder.find_spec(__name__):
        del sys.modules[__name__]
        importlib.import_module(__name__)


if __name__ == "sitecustomize":
    _redirect()

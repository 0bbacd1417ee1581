"""The layers of orchestrator/ARCHITECTURE.md."""

import ast
import re
import sys
from pathlib import Path

import pytest

from tests.architecture.imports import ROOT, module_name, sources, violations, within

PURE_STDLIB = (
    "base64",
    "binascii",
    "bisect",
    "collections",
    "contextlib",
    "dataclasses",
    "enum",
    "functools",
    "hashlib",
    "heapq",
    "ipaddress",
    "itertools",
    "json",
    "math",
    "operator",
    "re",
    "typing",
    "urllib.parse",
)
"""The standard library modules that pure code may import: no clock, randomness or I/O."""

PURE_LAYERS = {
    "orchestrator.model": (),
    "orchestrator.state": ("orchestrator.model",),
    "orchestrator.control": ("orchestrator.model", "orchestrator.state"),
    "orchestrator.assignments": ("orchestrator.model", "orchestrator.state"),
    "orchestrator.admission": ("orchestrator.model", "orchestrator.state", "orchestrator.control"),
}
"""Layer -> the lower layers that it may import, besides itself."""

IO_PACKAGES = ("raft", "manager", "agent", "executor", "network", "api")
BASICS = ("clock", "identity", "durable_files")
ALLOWED_IMPORTS = {"pki": BASICS} | dict.fromkeys(IO_PACKAGES, (*BASICS, "interfaces", "config", "supervision", "pki"))
"""What each package with I/O may import, besides itself and the pure layers."""

ONLY_IMPORTERS = {"pysyncobj": "orchestrator.raft"}


def is_pure(path: Path) -> bool:
    return within(module_name(path), *PURE_LAYERS) or path.stem.endswith("_rules")


def test_pure_code_imports_only_data_modules_and_lower_layers() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        if imported.split(".")[0] in sys.stdlib_module_names:
            return within(imported, *PURE_STDLIB)
        if within(imported, "msgspec"):
            return True
        for layer, below in PURE_LAYERS.items():
            if within(module, layer):
                return within(imported, layer, *below)
        # A rules module of an I/O package may import the pure layers and its package's other rules modules.
        shell = ".".join(module.split(".")[:2])
        return within(imported, *PURE_LAYERS) or (within(imported, shell) and imported.endswith("_rules"))

    paths = [path for path in sources() if is_pure(path) and within(module_name(path), "orchestrator")]
    # `from package import x` also names the package itself, which is neither above nor below.
    found = [v for v in violations(paths, is_allowed) if not re.search(r"imports orchestrator(\.\w+)?$", v)]
    assert found == []


def test_interfaces_import_only_the_pure_layers() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        return not within(imported, "orchestrator") or within(imported, *PURE_LAYERS)

    assert violations([ROOT / "orchestrator/interfaces.py"], is_allowed) == []


@pytest.mark.parametrize("name", ALLOWED_IMPORTS)
def test_io_packages_import_neither_each_other_nor_the_composition_root(name: str) -> None:
    package = f"orchestrator.{name}"
    common = (package, *PURE_LAYERS, *(f"orchestrator.{each}" for each in ALLOWED_IMPORTS[name]))

    def is_allowed(module: str, imported: str) -> bool:
        return not within(imported, "orchestrator") or imported == "orchestrator" or within(imported, *common)

    assert violations([path for path in sources() if within(module_name(path), package)], is_allowed) == []


def test_pysyncobj_is_imported_only_by_the_raft_package() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        owner = ONLY_IMPORTERS.get(imported.split(".")[0])
        return owner is None or within(module, owner)

    assert violations(sources(), is_allowed) == []


def test_only_the_identity_module_imports_sources_of_randomness() -> None:
    forbidden = {"random", "secrets", "uuid"}

    def is_allowed(module: str, imported: str) -> bool:
        return imported not in forbidden or within(module, "orchestrator.identity")

    paths = [path for path in sources() if within(module_name(path), "orchestrator")]
    assert violations(paths, is_allowed) == []


def is_set(expression: ast.expr) -> bool:
    """Whether the expression is syntactically a set."""
    if isinstance(expression, ast.Call) and isinstance(expression.func, ast.Name):
        return expression.func.id in ("set", "frozenset")
    return isinstance(expression, ast.Set | ast.SetComp)


def test_pure_code_never_iterates_a_set() -> None:
    """Set order differs between processes. Set literals and set(...) calls are detected; variables are not."""
    found = []
    for path in filter(is_pure, sources()):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.For | ast.comprehension) and is_set(node.iter):
                found.append(f"{path.relative_to(ROOT)}:{node.iter.lineno}")
    assert found == []

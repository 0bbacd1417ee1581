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
"""What pure code may use of the standard library: data, no clock, no chance, no outside world."""

PURE_LAYERS = {
    "orchestrator.model": (),
    "orchestrator.state": ("orchestrator.model",),
    "orchestrator.control": ("orchestrator.model", "orchestrator.state"),
    "orchestrator.assignments": ("orchestrator.model", "orchestrator.state"),
    "orchestrator.admission": ("orchestrator.model", "orchestrator.state", "orchestrator.control"),
}
"""Each with those below it: it may import these and itself."""

SHELLS = ("raft", "manager", "agent", "executor", "network", "api")
BASICS = ("clock", "identity", "durable_files")
SHARED_BY = {"pki": BASICS} | dict.fromkeys(SHELLS, (*BASICS, "interfaces", "config", "duties", "pki"))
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
        # A rules file of a shell: all of the pure layers, and rules beside it.
        shell = ".".join(module.split(".")[:2])
        return within(imported, *PURE_LAYERS) or (within(imported, shell) and imported.endswith("_rules"))

    paths = [path for path in sources() if is_pure(path) and within(module_name(path), "orchestrator")]
    # `from package import x` also names the package itself, which is neither above nor below.
    found = [v for v in violations(paths, is_allowed) if not re.search(r"imports orchestrator(\.\w+)?$", v)]
    assert found == []


def test_interfaces_know_only_the_pure_layers() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        return not within(imported, "orchestrator") or within(imported, *PURE_LAYERS)

    assert violations([ROOT / "orchestrator/interfaces.py"], is_allowed) == []


@pytest.mark.parametrize("name", SHARED_BY)
def test_shells_never_import_one_another_nor_what_composes_them(name: str) -> None:
    package = f"orchestrator.{name}"
    common = (package, *PURE_LAYERS, *(f"orchestrator.{each}" for each in SHARED_BY[name]))

    def is_allowed(module: str, imported: str) -> bool:
        return not within(imported, "orchestrator") or imported == "orchestrator" or within(imported, *common)

    assert violations([path for path in sources() if within(module_name(path), package)], is_allowed) == []


def test_libraries_of_one_shell_stay_there() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        home = ONLY_IMPORTERS.get(imported.split(".")[0])
        return home is None or within(module, home)

    assert violations(sources(), is_allowed) == []


def test_only_the_clock_and_identity_read_time_and_chance() -> None:
    forbidden = {"random", "secrets", "uuid"}

    def is_allowed(module: str, imported: str) -> bool:
        return imported not in forbidden or within(module, "orchestrator.identity")

    paths = [path for path in sources() if within(module_name(path), "orchestrator")]
    assert violations(paths, is_allowed) == []


def is_set(expression: ast.expr) -> bool:
    """Whether the expression says itself that it is one."""
    if isinstance(expression, ast.Call) and isinstance(expression.func, ast.Name):
        return expression.func.id in ("set", "frozenset")
    return isinstance(expression, ast.Set | ast.SetComp)


def test_pure_code_never_iterates_a_set() -> None:
    """Their order differs from process to process: `for x in {...}` or over set(...) is caught, a name is not."""
    found = []
    for path in filter(is_pure, sources()):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.For | ast.comprehension) and is_set(node.iter):
                found.append(f"{path.relative_to(ROOT)}:{node.iter.lineno}")
    assert found == []

"""The purity of the orchestrator's core. The contracts in pyproject.toml state its layers."""

import ast
from pathlib import Path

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
    "struct",
    "typing",
    "urllib.parse",
)
"""The standard library modules that pure code may import: no clock, randomness or I/O."""

PURE_LAYERS = tuple(f"orchestrator.{name}" for name in ("model", "state", "control", "assignments", "admission"))


def is_pure(path: Path) -> bool:
    return within(module_name(path), *PURE_LAYERS) or path.stem.endswith("_rules")


def test_pure_code_imports_only_data_modules_and_pure_code() -> None:
    paths = [path for path in sources() if within(module_name(path), "orchestrator")]
    pure = {module_name(path): path for path in paths if is_pure(path)}
    # `from package import module` also names the package itself.
    packages = {module_name(path) for path in paths if path.name == "__init__.py"}

    def is_allowed(module: str, imported: str) -> bool:
        return (
            imported in pure
            or imported in packages
            or within(imported, "durationpy", "h11", "msgspec", "prometheus_client.core", *PURE_STDLIB)
        )

    assert violations(list(pure.values()), is_allowed) == []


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

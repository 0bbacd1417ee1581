"""Reads every import of the source, including those in functions and under TYPE_CHECKING."""

import ast
import functools
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DAEMON = ROOT / "orchestrator"
GENERATOR = ROOT / "workloads/generator"
PACKAGES = ("orchestrator", "pytest_swarm", "workloads")

Rule = Callable[[str, str], bool]
"""(importing module, imported module) -> whether the import is allowed."""


@functools.cache
def module_name(path: Path) -> str:
    parts = path.relative_to(GENERATOR if GENERATOR in path.parents else ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


@functools.cache
def sources() -> list[Path]:
    return sorted(path for package in PACKAGES for path in (ROOT / package).rglob("*.py"))


@functools.cache
def imports(path: Path) -> tuple[tuple[int, str], ...]:
    """(line, imported module) of every import. `from x import y` yields x and x.y, because y may be a module."""
    return tuple(_imports(path))


def _imports(path: Path) -> Iterator[tuple[int, str]]:
    yield from _imports_of(path, statements(ast.parse(path.read_text(encoding="utf-8"), str(path))))


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """All statements below a node. Expressions, which make up most of a tree, are skipped."""
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        for child in getattr(node, block, ()):
            yield child
            yield from statements(child)


def _imports_of(path: Path, nodes: Iterable[ast.AST]) -> Iterator[tuple[int, str]]:
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = absolute(path, node)
            yield node.lineno, base
            yield from ((node.lineno, f"{base}.{alias.name}") for alias in node.names if is_module(base, alias.name))


def direct_imports(path: Path) -> Iterator[tuple[int, str]]:
    """Like `imports`, without the parent packages of the imported modules."""
    found = imports(path)
    yield from (
        (line, name) for line, name in found if not any(within(other, name) and other != name for _, other in found)
    )


def absolute(path: Path, node: ast.ImportFrom) -> str:
    if not node.level:
        return node.module or ""
    package = module_name(path).split(".")
    if path.name != "__init__.py":
        package.pop()
    return ".".join([*package[: len(package) - node.level + 1], *([node.module] if node.module else [])])


def is_module(package: str, name: str) -> bool:
    folder = (GENERATOR if within(package, "swarm_loadgen") else ROOT).joinpath(*package.split("."))
    return (folder / f"{name}.py").exists() or (folder / name / "__init__.py").exists()


def within(module: str, *packages: str) -> bool:
    return any(module == package or module.startswith(f"{package}.") for package in packages)


def violations(paths: list[Path], is_allowed: Rule) -> list[str]:
    return [
        f"{path.relative_to(ROOT)}:{line} imports {imported}"
        for path in paths
        for line, imported in imports(path)
        if not is_allowed(module_name(path), imported)
    ]

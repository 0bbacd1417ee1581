"""The layers of both ARCHITECTURE.md files as a test: it reads every import, inner and TYPE_CHECKING ones too."""

import ast
import functools
import graphlib
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
DAEMON = ROOT / "orchestrator"
GENERATOR = ROOT / "workloads/generator"
PACKAGES = ("orchestrator", "pytest_swarm", "workloads")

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

ONLY_IMPORTERS = {"pysyncobj": "orchestrator.raft"}

Rule = Callable[[str, str], bool]
"""(importing module, imported module) -> whether that may be."""


@functools.cache
def module_name(path: Path) -> str:
    parts = path.relative_to(GENERATOR if GENERATOR in path.parents else ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


@functools.cache
def sources() -> list[Path]:
    return sorted(path for package in PACKAGES for path in (ROOT / package).rglob("*.py"))


@functools.cache
def imports(path: Path) -> tuple[tuple[int, str], ...]:
    """(line, imported module) of every import; `from x import y` gives x and x.y, for y may be a module."""
    return tuple(_imports(path))


def _imports(path: Path) -> Iterator[tuple[int, str]]:
    yield from _imports_of(path, statements(ast.parse(path.read_text(encoding="utf-8"), str(path))))


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """All statements below a module or another statement, without the expressions: those are most of a tree."""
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
    """As `imports`, without the packages that the imported modules are in."""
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


def is_pure(path: Path) -> bool:
    return within(module_name(path), *PURE_LAYERS) or path.stem.endswith("_rules")


def violations(paths: list[Path], is_allowed: Rule) -> list[str]:
    return [
        f"{path.relative_to(ROOT)}:{line} imports {imported}"
        for path in paths
        for line, imported in imports(path)
        if not is_allowed(module_name(path), imported)
    ]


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


@pytest.mark.parametrize("shell", SHELLS)
def test_shells_never_import_one_another_nor_what_composes_them(shell: str) -> None:
    package = f"orchestrator.{shell}"
    common = (
        package,
        *PURE_LAYERS,
        "orchestrator.interfaces",
        "orchestrator.clock",
        "orchestrator.identity",
        "orchestrator.config",
        "orchestrator.duties",
        "orchestrator.durable_files",
        "orchestrator.pki",
    )

    def is_allowed(module: str, imported: str) -> bool:
        return not within(imported, "orchestrator") or imported == "orchestrator" or within(imported, *common)

    assert violations([path for path in sources() if within(module_name(path), package)], is_allowed) == []


def test_certificates_know_nothing_of_who_uses_them() -> None:
    common = (
        "orchestrator.pki",
        "orchestrator.durable_files",
        "orchestrator.clock",
        "orchestrator.identity",
        *PURE_LAYERS,
    )

    def is_allowed(module: str, imported: str) -> bool:
        return not within(imported, "orchestrator") or imported == "orchestrator" or within(imported, *common)

    paths = [path for path in sources() if within(module_name(path), "orchestrator.pki")]
    assert violations(paths, is_allowed) == []


@pytest.mark.parametrize("package", [*PACKAGES, "swarm_loadgen"])
def test_no_modules_import_each_other(package: str) -> None:
    """Not even for types: whoever reads one would have to read both."""
    paths = {module_name(path): path for path in sources() if within(module_name(path), package)}
    graph = {module: {name for _, name in direct_imports(path) if name in paths} for module, path in paths.items()}
    graphlib.TopologicalSorter({module: found - {module} for module, found in graph.items()}).prepare()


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


def test_product_and_plugin_do_not_know_each_other() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        if within(module, "orchestrator"):
            return not within(
                imported, "pytest_swarm", "pytest", "_pytest", "workloads", "swarm_loadgen", "locust", "gevent"
            )
        if within(module, "workloads", "swarm_loadgen"):
            return not within(imported, "orchestrator", "pytest_swarm", "pytest", "_pytest")
        # Locust patches the interpreter: it runs as its own process and never enters pytest.
        return not within(imported, "locust", "gevent", "orchestrator", "workloads")

    assert violations(sources(), is_allowed) == []


PLUGIN_LAYERS = (
    ("sources",),
    ("compat",),
    ("runtime",),
    ("analysis",),
    ("audits",),
    ("options", "host"),
    ("images",),
    ("cluster",),
    ("faults", "dns", "stack"),
    ("providers",),
    ("load",),
    ("observers",),
    ("measure",),
    ("replay",),
    ("report",),
    ("session",),
    ("cli", "plugin"),
    ("entry", "__main__"),
)
"""A part of the plugin imports only itself and the parts in earlier rows."""

ROW_OF = {part: row for row, parts in enumerate(PLUGIN_LAYERS) for part in parts}


def plugin_sources() -> list[Path]:
    """All but `__init__.py`, which exports names of every layer, and the functions that only old programs call."""
    exempt = ("pytest_swarm", "pytest_swarm.compat.removed")
    return [path for path in sources() if within(name := module_name(path), "pytest_swarm") and name not in exempt]


def test_each_part_of_the_plugin_imports_only_lower_layers() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        if not imported.startswith("pytest_swarm."):
            return True
        own, other = module.split(".")[1], imported.split(".")[1]
        return own == other or ROW_OF[other] < ROW_OF[own]

    assert {module_name(path).split(".")[1] for path in plugin_sources()} == set(ROW_OF)
    assert violations(plugin_sources(), is_allowed) == []


def test_the_map_of_the_plugin_has_each_part() -> None:
    page = (ROOT / "pytest_swarm/ARCHITECTURE.md").read_text("utf-8")
    folders = [part for part in ROW_OF if (ROOT / "pytest_swarm" / part).is_dir()]
    assert [part for part in folders if f"`{part}/`" not in page] == []


def test_only_the_pytest_front_end_imports_pytest() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        return not within(imported, "pytest", "_pytest") or within(module, "pytest_swarm.plugin", "pytest_swarm.entry")

    assert violations(plugin_sources(), is_allowed) == []


@functools.cache
def pure_modules() -> dict[str, Path]:
    """The modules outside the orchestrator whose docstring's first line ends with "Pure."."""
    labelled = re.compile(r'"""[^\n]*\bPure\.("""|\n)')
    paths = (path for path in sources() if not within(module_name(path), "orchestrator"))
    return {module_name(path): path for path in paths if labelled.match(path.read_text("utf-8"))}


IMPURE_IMPORTS = (
    *("os", "sys", "time", "random", "secrets", "uuid", "socket", "subprocess", "threading", "concurrent", "asyncio"),
    *("shutil", "tempfile", "logging", "signal", "docker", "requests", "psutil", "locust", "gevent"),
)
IMPURE_CALLS = re.compile(
    r"\b(open|print|input)\(|\.(read_text|read_bytes|write_text|write_bytes|exists|is_file|is_dir|mkdir|unlink|now)\("
)


def test_modules_labelled_pure_are_pure() -> None:
    pure = pure_modules()
    packages = {module_name(path) for path in sources() if path.name == "__init__.py"}

    def is_allowed(module: str, imported: str) -> bool:
        if within(imported, "pytest_swarm", "swarm_loadgen"):
            return imported in pure or imported in packages
        return not within(imported, *IMPURE_IMPORTS)

    assert violations(list(pure.values()), is_allowed) == []
    calls = [
        f"{name}:{node.lineno}"
        for name, path in pure.items()
        for node in ast.walk(ast.parse(path.read_text("utf-8")))
        if isinstance(node, ast.Call) and IMPURE_CALLS.search(f"{ast.unparse(node.func)}(")
    ]
    assert calls == []


def test_all_of_the_analysis_is_pure() -> None:
    names = [module_name(path) for path in (ROOT / "pytest_swarm/analysis").glob("[a-z]*.py")]
    assert [name for name in names if name not in pure_modules()] == []


def test_the_plugin_imports_only_pure_modules_of_the_load_generator() -> None:
    """The others import gevent, or expect to run in Locust's process. Those that describe a response do neither."""
    allowed = {*pure_modules(), *(f"swarm_loadgen.{each}" for each in ("content", "server_text", "shapes"))}

    def is_allowed(module: str, imported: str) -> bool:
        return not imported.startswith("swarm_loadgen.") or imported in allowed

    assert violations(plugin_sources(), is_allowed) == []


def test_nothing_in_the_product_imports_tests() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        return not within(imported, "tests")

    assert violations(sources(), is_allowed) == []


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


def test_no_drawer_modules() -> None:
    drawers = {"utils", "util", "helpers", "misc"}
    assert [str(path) for path in sources() if path.stem in drawers] == []


@pytest.mark.parametrize("package", ["orchestrator", "pytest_swarm"])
def test_what_the_maps_name_exists(package: str) -> None:
    folder = ROOT / package
    for page in (folder / "ARCHITECTURE.md", *sorted((folder / "design").glob("*.md"))):
        named = re.findall(r"`([\w.-]+/[\w./-]*|\w+\.py)`", page.read_text("utf-8"))
        assert named, f"{page.name} names no file"
        absent = [each for each in named if not ((folder / each).exists() or (ROOT / each).exists())]
        assert [each for each in absent if not _is_a_test(each)] == [], page.name


def _is_a_test(name: str) -> bool:
    """Tables name tests without their folder."""
    return name.startswith("test_") and any((ROOT / "tests").rglob(name))


UNIT_TESTS = ROOT / "tests/unit"


def source_folder(tests: Path) -> Path:
    """What a folder of unit tests is about: a package of the daemon, of the repository, or of the tests themselves."""
    name = tests.relative_to(UNIT_TESTS)
    return next((each for each in (ROOT / name, ROOT / "tests" / name) if name.parts and each.is_dir()), DAEMON / name)


def test_each_unit_test_lies_where_its_source_lies() -> None:
    wrong = []
    for folder in sorted({path.parent for path in UNIT_TESTS.rglob("*.py")}):
        source = source_folder(folder)
        if not source.is_dir():
            wrong.append(f"{folder.relative_to(ROOT)}: there is no {source.relative_to(ROOT)}; name it after a package")
            continue
        product = ROOT / source.relative_to(ROOT).parts[0]
        for test in sorted(folder.glob("test_*.py")):
            module = f"{test.stem.removeprefix('test_')}.py"
            others = [] if (source / module).exists() else sorted(product.rglob(module))
            wrong += [f"{test.relative_to(ROOT)}: lay it in the folder for {each.relative_to(ROOT)}" for each in others]
    assert not wrong, "\n".join(wrong)

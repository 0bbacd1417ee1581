"""The layers of pytest_swarm/ARCHITECTURE.md."""

import ast
import functools
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.architecture.imports import ROOT, module_name, sources, statements, violations, within
from tests.conftest import ARTICLE

PLUGIN_LAYERS = (
    ("sources",),
    ("compat",),
    ("runtime",),
    ("analysis",),
    ("analysis.audits", "analysis.load_settings"),
    ("analysis.user_file",),
    ("options", "runtime.host"),
    ("cluster.images",),
    ("cluster",),
    ("load",),
    ("verdict", "measure.observers"),
    ("measure",),
    ("shutdown", "bench", "report", "watch", "stack.database", "stack.verdict"),
    ("stack", "stack.queues"),
    ("stack.jobs",),
    ("skew.replay", "stack.sweeps"),
    ("skew.core",),
    ("skew.compose", "skew.swarm"),
    ("session",),
    ("cli", "plugin"),
    ("entry", "__main__"),
)
"""A part of the plugin imports only itself and the parts in earlier rows."""

ROW_OF = {part: row for row, parts in enumerate(PLUGIN_LAYERS) for part in parts}
RELEASES = ("pytest_swarm.stack", "pytest_swarm.checks.skew")
WATCH = "pytest_swarm.watch"
EXPLAINERS = ("stack.verdict", "watch.verdict", "watch.outage", "watch.url_findings", "watch.version_evidence")
FRONT_ENDS = ("pytest_swarm.cli", "pytest_swarm.plugin")
RETURNING_A_STACK = ("pytest_swarm.cluster.local", "pytest_swarm.cluster.existing")
"""`deploy_stack()` and `stack()` import the class that they return when they are called."""
CHECKING_A_SHUTDOWN = ("pytest_swarm.cluster.local", "pytest_swarm.checks.shutdown.explicit")
"""`check_shutdown()` imports the check when it is called."""
RESPONSE_MODULES = ("content", "server_text", "shapes", "strict_response")


def part_of(module: str) -> str:
    name = module.removeprefix("pytest_swarm.")
    return max((part for part in ROW_OF if within(name, part)), key=len)


def plugin_sources() -> list[Path]:
    """All but the packages that span several layers, and the functions that only old programs call."""
    exempt = ("pytest_swarm", "pytest_swarm.checks.skew", "pytest_swarm.compat.removed")
    return [path for path in sources() if within(name := module_name(path), "pytest_swarm") and name not in exempt]


def returns_a_stack(module: str, imported: str) -> bool:
    return module in RETURNING_A_STACK and imported in ("pytest_swarm.stack.stack", "pytest_swarm.stack.deploy_stack")


def test_each_part_of_the_plugin_imports_only_lower_layers() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        if not imported.startswith("pytest_swarm.") or module.startswith(f"{imported}."):
            return True
        own = part_of(module)
        other = part_of(imported)
        is_exempt = returns_a_stack(module, imported) or (module, imported) == CHECKING_A_SHUTDOWN
        return own == other or ROW_OF[other] < ROW_OF[own] or is_exempt

    assert {part_of(module_name(path)) for path in plugin_sources()} == set(ROW_OF)
    assert violations(plugin_sources(), is_allowed) == []


def test_only_the_front_ends_and_the_methods_that_return_a_stack_import_stack_skew_and_watch() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        for parts in (RELEASES, (WATCH,)):
            if within(imported, *parts):
                return within(module, *parts, *FRONT_ENDS) or returns_a_stack(module, imported)
        return True

    assert violations(plugin_sources(), is_allowed) == []


@pytest.mark.integration
def test_of_those_parts_a_plain_test_loads_only_the_explainers() -> None:
    """The fixtures import what they need when they run."""
    fixtures = ast.parse((ROOT / "pytest_swarm/plugin/fixtures.py").read_text("utf-8"))
    functions = {node.name: node for node in fixtures.body if isinstance(node, ast.FunctionDef)}
    lines = ["import sys, pytest_swarm.plugin.fixtures", "from pytest_swarm import Cluster, ExistingSwarm, Load"]
    for name in ("swarm_host", "swarm_node_image", "swarm", "_boot", "_swarm_isolation", "load"):
        lines += [ast.unparse(node) for node in statements(functions[name]) if isinstance(node, ast.ImportFrom)]
    command = [sys.executable, "-c", "\n".join([*lines, "print(*sys.modules)"])]
    loaded = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout.split()

    assert "pytest_swarm.measure.result" in loaded
    found = {module for module in loaded if within(module, *RELEASES, WATCH)} - {*RELEASES, WATCH}
    assert {module for module in found if not within(module.removeprefix("pytest_swarm."), *EXPLAINERS)} == set()


def test_the_architecture_page_lists_each_part() -> None:
    page = (ROOT / "pytest_swarm/ARCHITECTURE.md").read_text("utf-8")
    folders = [path for part in ROW_OF if (ROOT / "pytest_swarm" / (path := part.replace(".", "/"))).is_dir()]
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
    """Only a load's settings read the user's files."""
    paths = (ROOT / "pytest_swarm/analysis").rglob("[a-z]*.py")
    names = [module_name(path) for path in paths if path.parent.name != "load_settings"]
    assert [name for name in names if name not in pure_modules()] == []


def test_the_plugin_imports_only_pure_modules_of_the_load_generator() -> None:
    """The others import gevent or need Locust's process. The modules that describe a response do neither."""
    allowed = {*pure_modules(), *(f"swarm_loadgen.{name}" for name in RESPONSE_MODULES)}

    def is_allowed(module: str, imported: str) -> bool:
        return not imported.startswith("swarm_loadgen.") or imported in allowed

    assert violations(plugin_sources(), is_allowed) == []


def test_the_scenarios_can_be_copied_into_another_project() -> None:
    """They import only public names, and use only the fixtures of pytest and the plugin."""
    imports, fixtures = set(), set()
    for name in ARTICLE:
        for node in ast.walk(ast.parse((ROOT / f"tests/cluster/test_{name}.py").read_text("utf-8"))):
            if isinstance(node, ast.ImportFrom):
                imports.add(node.module)
            elif isinstance(node, ast.FunctionDef):
                fixtures |= {argument.arg for argument in node.args.args}
    assert imports == {"__future__", "pytest_swarm"}
    assert fixtures - {"order"} == {"swarm", "load", "request"}  # `order` is a parameter

"""The plugin's purity, its names, and what a test loads. The contracts in pyproject.toml state its layers."""

import ast
import collections
import functools
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.architecture.imports import ROOT, module_name, sources, statements, violations, within
from tests.conftest import ARTICLE

LOADED_ON_DEMAND = ("stack", "watch", "checks.schema", "checks.release", "checks.statements")
"""The parts that only a stack or a watched URL needs. The other checks also run on a single service."""
EXPLAINERS = (
    *("checks.schema.migration_problems", "checks.release.schedules", "checks.release.steps.changed_code.origins"),
    *("watch.verdict", "watch.outage", "watch.refusals", "watch.url_findings", "watch.version_evidence"),
)
"""The explainers of those parts, besides each `problems.py`."""
RESPONSE_MODULES = ("content", "json_shape", "server_text", "shapes", "strict_response")


def plugin_sources() -> list[Path]:
    return [path for path in sources() if within(module_name(path), "pytest_swarm")]


@pytest.mark.integration
def test_of_those_parts_a_plain_test_loads_only_the_explainers() -> None:
    """A test without a stack also loads each `check.py`. The fixtures import what they need when they run."""
    fixtures = ast.parse((ROOT / "pytest_swarm/plugin/fixtures.py").read_text("utf-8"))
    functions = {node.name: node for node in fixtures.body if isinstance(node, ast.FunctionDef)}
    lines = ["import sys, pytest_swarm.plugin.fixtures", "from pytest_swarm import Cluster, ExistingSwarm, Load"]
    for name in ("swarm_host", "swarm_node_image", "swarm", "_boot", "_swarm_isolation", "load"):
        lines += [ast.unparse(node) for node in statements(functions[name]) if isinstance(node, ast.ImportFrom)]
    command = [sys.executable, "-c", "\n".join([*lines, "print(*sys.modules)"])]
    loaded = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout.split()

    assert {"pytest_swarm.measure.result", "pytest_swarm.checks.registry"} <= set(loaded)
    assert all((ROOT / "pytest_swarm" / part.replace(".", "/")).is_dir() for part in LOADED_ON_DEMAND)
    names = {module.removeprefix("pytest_swarm.") for module in loaded if within(module, "pytest_swarm")}
    allowed = {f"{part}{module}" for part in LOADED_ON_DEMAND for module in ("", ".check")}
    explainers = [name for name in names if name.endswith(".problems")]
    allowed |= {name for name in names if any(within(explainer, name) for explainer in explainers)}  # with packages
    found = [name for name in sorted(names - allowed) if within(name, *LOADED_ON_DEMAND)]
    assert [name for name in found if not within(name, *EXPLAINERS)] == []


@pytest.mark.integration
def test_no_two_public_classes_share_a_name() -> None:
    modules = collections.defaultdict(list)
    for path in plugin_sources():
        for node in ast.parse(path.read_text("utf-8")).body:
            if isinstance(node, ast.ClassDef) and not node.name.startswith("_"):
                modules[node.name].append(module_name(path))
    shared = {name: found for name, found in modules.items() if len(found) > 1}

    assert len(shared.pop("Row")) == 2  # an old import path promises this name
    assert shared == {}


@pytest.mark.integration
@pytest.mark.parametrize(
    ("makers", "place"),
    [
        ({"SwarmCopy", "WorkerCopies", "PrivateStack", "sharing_jobs"}, "stages.swarm.stage"),
        ({"CopiedServices", "copy_spec", "create_service"}, "stages"),
    ],
)
def test_only_the_stages_make_copies(makers: set[str], place: str) -> None:
    package = "pytest_swarm.checks.release"
    callers = set()
    for path in (path for path in plugin_sources() if within(module_name(path), package)):
        calls = [node.func for node in ast.walk(ast.parse(path.read_text("utf-8"))) if isinstance(node, ast.Call)]
        if makers.intersection(ast.unparse(call).rpartition(".")[2] for call in calls):
            callers.add(module_name(path))

    assert callers
    assert [name for name in sorted(callers) if not within(name, f"{package}.{place}")] == []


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


@pytest.mark.integration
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


@pytest.mark.integration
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
    assert imports == {"__future__", "pathlib", "pytest_swarm"}
    assert fixtures - {"order"} == {"swarm", "load", "request"}  # `order` is a parameter


@pytest.mark.integration
def test_the_scenarios_need_no_package_for_development(tmp_path: Path) -> None:
    for name in ("hypothesis", "pysyncobj", "aiohttp", "yaml"):
        (tmp_path / f"{name}.py").write_text("raise ModuleNotFoundError(__name__)")
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "swarm_rollout", "--swarm-nodes=4"]
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}

    done = subprocess.run([*command, "--collect-only"], cwd=ROOT, env=environment, capture_output=True, timeout=120)

    assert done.returncode == 0, done

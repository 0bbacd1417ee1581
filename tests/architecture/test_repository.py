"""Rules for all packages, their architecture pages, and the location of their tests."""

import graphlib
import importlib.metadata
import re
import sys
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.architecture.imports import PACKAGES, ROOT, direct_imports, module_name, sources, violations, within


@pytest.mark.parametrize("package", [*PACKAGES, "swarm_loadgen"])
def test_no_import_cycles(package: str) -> None:
    """Type-only imports count too: a cycle forces the reader to understand both modules at once."""
    paths = {module_name(path): path for path in sources() if within(module_name(path), package)}
    graph = {module: {name for _, name in direct_imports(path) if name in paths} for module, path in paths.items()}
    graphlib.TopologicalSorter({module: found - {module} for module, found in graph.items()}).prepare()


def test_orchestrator_plugin_and_workloads_do_not_import_each_other() -> None:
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


def test_nothing_in_the_product_imports_tests() -> None:
    def is_allowed(module: str, imported: str) -> bool:
        return not within(imported, "tests")

    assert violations(sources(), is_allowed) == []


def test_every_imported_package_is_declared() -> None:
    """A dependency of a dependency may disappear with any release."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    optional = [line for extra, lines in project["optional-dependencies"].items() if extra != "dev" for line in lines]
    declared = {canonicalize_name(Requirement(line).name) for line in (*project["dependencies"], *optional)}
    available = {*sys.stdlib_module_names, *PACKAGES, "swarm_loadgen"}
    for package, distributions in importlib.metadata.packages_distributions().items():
        if not declared.isdisjoint(map(canonicalize_name, distributions)):
            available.add(package)

    assert violations(sources(), lambda _, imported: imported.partition(".")[0] in available) == []


def test_no_catch_all_modules() -> None:
    catch_all_names = {"utils", "util", "helpers", "misc"}
    assert [str(path) for path in sources() if path.stem in catch_all_names] == []


@pytest.mark.parametrize("package", ["orchestrator", "pytest_swarm", "pytest_swarm/stack", "pytest_swarm/checks/skew"])
def test_files_named_in_architecture_pages_exist(package: str) -> None:
    folder = ROOT / package
    for page in (folder / "ARCHITECTURE.md", *sorted((folder / "design").glob("*.md"))):
        named = re.findall(r"`([\w.-]+/[\w./-]*|\w+\.py)`", page.read_text("utf-8"))
        assert named, f"{page.name} names no file"
        absent = [name for name in named if not any((base / name).exists() for base in (folder, folder.parent, ROOT))]
        assert [each for each in absent if not _is_a_test(each)] == [], page.name


def _is_a_test(name: str) -> bool:
    """Tables name tests without their folder."""
    return name.startswith("test_") and any((ROOT / "tests").rglob(name))

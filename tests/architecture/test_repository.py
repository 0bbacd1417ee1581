"""Rules for all packages, their architecture pages, and the location of their tests."""

import ast
import graphlib
import importlib.metadata
import re
import sys
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.architecture.imports import PACKAGES, ROOT, direct_imports, module_name, sources, violations, within

NAMED_PATH = re.compile(r"`([\w.-]+/[\w./-]*|\w+\.py)`")


@pytest.mark.integration
@pytest.mark.parametrize("package", [*PACKAGES, "swarm_loadgen"])
def test_no_import_cycles(package: str) -> None:
    """Type-only imports count too: a cycle forces the reader to understand both modules at once."""
    paths = {module_name(path): path for path in sources() if within(module_name(path), package)}
    graph = {module: {name for _, name in direct_imports(path) if name in paths} for module, path in paths.items()}
    graphlib.TopologicalSorter({module: found - {module} for module, found in graph.items()}).prepare()


def test_every_folder_of_modules_is_a_package() -> None:
    """import-linter skips a folder without `__init__.py`, so no contract would apply to it."""
    assert sorted({path.parent for path in sources() if not path.with_name("__init__.py").exists()}) == []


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


@pytest.mark.parametrize(
    "package", ["orchestrator", "pytest_swarm", "pytest_swarm/stack", "pytest_swarm/checks/release"]
)
def test_files_named_in_architecture_pages_exist(package: str) -> None:
    folder = ROOT / package
    for page in (folder / "ARCHITECTURE.md", *sorted((folder / "design").glob("*.md"))):
        named = NAMED_PATH.findall(page.read_text("utf-8"))
        assert named, f"{page.name} names no file"
        absent = [name for name in named if not any((base / name).exists() for base in (folder, folder.parent, ROOT))]
        assert [each for each in absent if not _is_a_test(each)] == [], page.name


def test_files_named_in_package_docstrings_exist() -> None:
    absent = []
    for path in sorted((ROOT / "pytest_swarm").rglob("__init__.py")):
        file = path.relative_to(ROOT)
        for name in NAMED_PATH.findall(ast.get_docstring(ast.parse(path.read_text("utf-8"))) or ""):
            if not any((ROOT / base / name).exists() for base in file.parents):
                absent.append(f"{file} names {name}")
    assert absent == []


def _is_a_test(name: str) -> bool:
    """Tables name tests without their folder."""
    return name.startswith("test_") and any((ROOT / "tests").rglob(name))

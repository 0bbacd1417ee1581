"""The API reference lists the public names, and each docstring explains every parameter and has an example.

tests/plugin/test_example_types.py binds the examples to the signatures; tests/cluster/test_api_examples.py runs them.
"""

from __future__ import annotations

import dataclasses
import functools
import inspect
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

import pytest_swarm
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.watch.url_workload import WatchOptions
from tests.manual import api, api_reference
from tests.manual.documents import API_PAGE, DOCUMENTS, examples, inline

FIXTURES = api.fixture_functions()
CALLABLES = api.listed_callables()
BORROWS_FROM = {"load": "Load.__call__", "deploy": "Cluster.deploy"}
"""The methods to which the entry `**settings` may refer for its keywords."""
DEFAULT_SETTINGS = {"Load.__call__": LoadSettings(), "Watch.__call__": WatchOptions()}


@pytest.mark.integration
def test_the_page_is_that_of_the_docstrings() -> None:
    assert API_PAGE.read_text("utf-8") == api_reference.page(), "run `make reference`"


def test_the_page_lists_every_fixture_and_every_audit() -> None:
    audits = [name for owner, name in api.LISTED_MEMBERS if owner == "Audits"]

    assert sorted(api.LISTED_FIXTURES) == sorted(FIXTURES)
    assert audits == list(pytest_swarm.Audits.__struct_fields__)


def test_each_exported_name_is_on_the_page() -> None:
    named = set(re.findall(r"(?:^::: |`)(\w+)", api.OUTLINE, re.M))

    assert set(pytest_swarm.__all__) - named == set()


def test_each_listed_member_exists_and_is_no_alias() -> None:
    assert len(api.LISTED_MEMBERS) > 100
    for owner, name in api.LISTED_MEMBERS:
        assert name in api.attribute_names(getattr(pytest_swarm, owner)), f"{owner}.{name}"


@pytest.mark.integration
def test_the_page_lists_every_method_that_the_manual_calls() -> None:
    codes = [code.content for path in DOCUMENTS for code in inline(path, "code_inline")]
    codes += [example.source for example in examples("python")]
    called = set(re.findall(r"(?<!requests\.)(?<!client\.)(?<!POLICIES\.)\b(\w+)\(", " ".join(codes)))
    classes = {getattr(pytest_swarm, owner) for owner, _ in api.LISTED_MEMBERS}
    methods = {name for cls in classes for name, _ in inspect.getmembers(cls, inspect.isfunction)}

    assert {"isolate", "forward"} <= called & methods <= {name for _, name in api.LISTED_MEMBERS}


def test_each_class_that_a_listed_signature_names_is_exported() -> None:
    annotations = list(api.fixture_types().values())
    for owner, name in api.LISTED_MEMBERS:
        annotations += _annotations(getattr(pytest_swarm, owner), name)
    named = set(re.findall(r"\w+", " ".join(annotations)))

    assert {"Record", "Ledger", "TaskStop"} <= named & _classes_of_the_package() <= set(pytest_swarm.__all__)


@pytest.mark.parametrize("name", CALLABLES)
def test_every_parameter_is_explained_and_no_other(name: str) -> None:
    function = CALLABLES[name]

    assert _explained(function) == set(api.parameters(function))


@pytest.mark.parametrize("name", CALLABLES)
def test_each_default_number_is_stated(name: str) -> None:
    """A signature shows the name of a constant, and nothing of a setting's default."""
    defaults = api.parameters(CALLABLES[name])
    if name in DEFAULT_SETTINGS:
        defaults |= dataclasses.asdict(DEFAULT_SETTINGS[name])

    for parameter, text in api.explanations(CALLABLES[name]).items():
        default = defaults.get(parameter)
        if default and type(default) in (int, float):
            assert re.search(rf"\(default: {default:g}( s)?\)", text), parameter


@pytest.mark.parametrize("name", [*FIXTURES, *CALLABLES])
def test_each_example_uses_what_it_documents(name: str) -> None:
    example = api.docstring_example((FIXTURES | CALLABLES)[name])
    used = name.removesuffix(".__call__").lower() if name.endswith("__call__") else name.rpartition(".")[2]

    assert example is not None
    assert re.search(rf"\b{used}\b", example.source)


@pytest.mark.integration
def test_each_example_imports_what_it_uses(tmp_path: Path) -> None:
    for name, example in api.docstring_examples().items():
        (tmp_path / f"test_{name}.py").write_text(example.source)

    command = [sys.executable, "-m", "ruff", "check", "--isolated", "--no-cache", "--select=F", tmp_path]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    assert result.returncode == 0, result.stdout + result.stderr


def _explained(function: Callable[..., object]) -> set[str]:
    """Return the parameters that a docstring explains, itself or by naming them and the method that does."""
    entries = api.explanations(function)
    reference = entries.pop("**settings", "")
    if not reference:
        return set(entries)
    named = re.findall(r"`(\w+)`", reference)
    other = next(CALLABLES[BORROWS_FROM[name]] for name in named if name in BORROWS_FROM)
    borrowed = set(api.parameters(other)) - set(inspect.signature(other).parameters)
    if not reference.startswith("Any setting"):
        borrowed &= set(named)
    return set(entries) | borrowed


def _annotations(cls: type, name: str) -> list[str]:
    """Return the annotations of a method, a property or a field, as they are written."""
    member = inspect.getattr_static(cls, name, None)
    function = getattr(member, "fget", None) or getattr(member, "func", member)
    if inspect.isfunction(function):
        return list(function.__annotations__.values())
    return [str(inspect.get_annotations(cls).get(name, ""))]


@functools.cache
def _classes_of_the_package() -> set[str]:
    """Return the names of all classes, except those that also stand for a plain type, as `Task` does for a mapping."""
    text = "\n".join(path.read_text("utf-8") for path in Path(pytest_swarm.__file__).parent.rglob("*.py"))
    aliases = set(re.findall(r"^(\w+)(?:: TypeAlias)? = ", text, re.M)) - set(pytest_swarm.__all__)
    return set(re.findall(r"^class (\w+)", text, re.M)) - aliases

"""The bundle of the daemon's compiled modules."""

import importlib
import marshal
import sys
from pathlib import Path

import pytest

from orchestrator.compiled import CompiledModules, use_compiled, write_compiled

NAME = "compiled_example"


@pytest.fixture
def source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A module that can be imported, and is not imported yet."""
    monkeypatch.setattr(sys, "meta_path", [*sys.meta_path])
    monkeypatch.setattr(sys, "modules", {**sys.modules})
    monkeypatch.syspath_prepend(tmp_path)
    source = tmp_path / f"{NAME}.py"
    source.write_text("VALUE = 'written'\n")
    return source


@pytest.fixture
def written(source: Path, tmp_path: Path) -> Path:
    write_compiled({NAME: importlib.import_module(NAME)}, tmp_path / "compiled.modules")
    del sys.modules[NAME]
    source.write_text("VALUE = 'changed since'\n")
    return tmp_path / "compiled.modules"


def test_a_module_comes_from_the_file(written: Path, source: Path) -> None:
    use_compiled(written)

    module = importlib.import_module(NAME)

    assert module.VALUE == "written"
    assert module.__file__ == str(source)


def test_loader_releases_its_code_after_the_import(written: Path) -> None:
    use_compiled(written)
    loader = importlib.import_module(NAME).__loader__

    assert b"written" not in b"".join(value for value in vars(loader).values() if isinstance(value, bytes))
    assert "changed since" in loader.get_code(NAME).co_consts


def test_module_outside_the_bundle_is_imported_normally(written: Path, source: Path) -> None:
    source.with_name("another_example.py").write_text("VALUE = 'from its source'\n")
    use_compiled(written)

    assert importlib.import_module("another_example").VALUE == "from its source"


@pytest.mark.parametrize("content", [None, b"", b"no modules", marshal.dumps((b"another Python", {}))])
def test_a_file_that_cannot_be_used_changes_nothing(written: Path, content: bytes | None) -> None:
    written.unlink() if content is None else written.write_bytes(content)

    use_compiled(written)

    assert not any(isinstance(finder, CompiledModules) for finder in sys.meta_path)

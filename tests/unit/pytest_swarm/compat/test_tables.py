"""Programs that were written for an earlier version go on working: every public name of it is where it was."""

from __future__ import annotations

import importlib
import io
import re
import tarfile
from collections.abc import Iterator

import pytest_swarm.compat.tables
from tests import earlier_code

PACKAGES = ("orchestrator", "pytest_swarm", "workloads")
NOT_FOR_IMPORT = ("__main__", "workloads.locustfiles")
"""Commands, and what only Locust's process may import."""


PUBLIC = re.compile(r"^(?:async def|def|class) ([A-Za-z]\w*)", re.MULTILINE)
"""The functions and classes that a module defines. The sources never change, and parsing them finds the same names."""


def earlier_modules() -> Iterator[tuple[str, str]]:
    """The name and the source of each."""
    for package in PACKAGES:
        with tarfile.open(fileobj=io.BytesIO(earlier_code.source_at(earlier_code.OLDEST, package))) as tar:
            for member in tar:
                file = tar.extractfile(member)
                if file is not None and member.name.endswith(".py"):
                    path = f"{package}/{member.name}"
                    yield path.removesuffix(".py").removesuffix("/__init__").replace("/", "."), file.read().decode()


def test_every_public_name_is_where_it_was() -> None:
    pytest_swarm.compat.finder.install()
    modules = dict(earlier_modules())
    assert len(modules) > 300
    missing = []
    for module, source in modules.items():
        if any(part in module for part in NOT_FOR_IMPORT):
            continue
        try:
            found = importlib.import_module(module)
        except ImportError as error:
            missing.append(f"{module}: {error}")
            continue
        missing += [f"{module}.{name}" for name in PUBLIC.findall(source) if not hasattr(found, name)]

    assert not missing, "\n".join(missing)


def test_what_has_another_name_now_answers_to_the_old_one() -> None:
    pytest_swarm.compat.finder.install()
    for module, names in pytest_swarm.compat.tables.RENAMED.items():
        assert all(hasattr(importlib.import_module(module), name) for name in names)
        assert not hasattr(importlib.import_module(module), "never_there")

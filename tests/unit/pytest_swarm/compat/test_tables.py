"""Programs for an earlier version keep working: each of its public names can still be imported."""

from __future__ import annotations

import asyncio
import importlib
import io
import json
import re
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from unittest import mock

import pytest

from orchestrator.network.balancing.ingress import Ingress
from orchestrator.network.firewall_rules import DNS_TABLE
from orchestrator.network.nftables import RuleTable
from orchestrator.network.overlay.frame_filter import FrameFilter
from pytest_swarm.compat.tables import RENAMED
from tests.support import earlier_code

PACKAGES = ("orchestrator", "pytest_swarm", "workloads")
PUBLIC = re.compile(r"^(?:async def|def|class) ([A-Za-z]\w*)", re.MULTILINE)
"""The functions and classes of a module. The old sources never change, and parsing them finds the same names."""
CONSTANTS = re.compile(r"^([A-Z][A-Z0-9_]*(?:, [A-Z][A-Z0-9_]*)*)(?::| =)", re.MULTILINE)
"""The constants of a module, of which one line can assign several."""
VARIABLES = re.compile(r"^([A-Za-z]\w*) = ", re.MULTILINE)
"""Also finds type aliases and loggers."""
REMOVED_CONSTANTS = {"INTERRUPTIBLE", "TOTAL_S", "LOAD_KEY"}
"""The project no longer has the mechanisms that these configured."""
LOCUST_HOOKS = {"add_arguments"}
"""Only Locust called these, to declare options that the configuration file has replaced."""

# In a separate process, because importing Locust patches the interpreter.
FIND_MISSING = """
import importlib, json, sys
import locust, pytest_swarm
for module, names in json.load(sys.stdin):
    found = importlib.import_module(module)
    assert not hasattr(found, "never_there"), module
    sys.stdout.writelines(f"{module}.{name}\\n" for name in names if not hasattr(found, name))
"""


def constants_in(source: str) -> list[str]:
    lines = [*CONSTANTS.findall(source), *VARIABLES.findall(source)]
    return [name for line in lines for name in line.split(", ") if name not in REMOVED_CONSTANTS]


def earlier_names() -> Iterator[tuple[str, list[str]]]:
    for package in PACKAGES:
        with tarfile.open(fileobj=io.BytesIO(earlier_code.source_at(earlier_code.OLDEST, package))) as tar:
            for member in tar:
                file = tar.extractfile(member)
                if file is not None and member.name.endswith(".py") and "__main__" not in member.name:
                    module = f"{package}/{member.name}".removesuffix(".py").removesuffix("/__init__").replace("/", ".")
                    hooks = LOCUST_HOOKS if module.startswith("workloads.locustfiles") else ()
                    source = file.read().decode()
                    names = [name for name in PUBLIC.findall(source) if name not in hooks]
                    yield module, names + constants_in(source)


@pytest.mark.integration
def test_every_old_name_and_every_alias_can_be_imported() -> None:
    modules = [*earlier_names(), *((module, list(names)) for module, names in RENAMED.items())]
    assert len(modules) > 300

    done = subprocess.run(
        [sys.executable, "-c", FIND_MISSING],
        input=json.dumps(modules),
        cwd=earlier_code.CHECKOUT,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )

    assert (done.returncode, done.stdout) == (0, ""), done.stderr


@pytest.mark.parametrize(
    ("module", "removed"),
    [("ingress_rules", [Ingress(), FrameFilter()]), ("dns_firewall_rules", [RuleTable(DNS_TABLE)])],
)
def test_an_old_removal_script_removes_the_current_tables(module: str, removed: list[RuleTable]) -> None:
    with (
        mock.patch("orchestrator.network.nftables.run") as run,
        mock.patch("orchestrator.network.nftables.transact_once", return_value=(0, b"")),
    ):
        for table in removed:
            asyncio.run(RuleTable.remove(table))

    script = "".join(call.kwargs["stdin"] for call in run.call_args_list)
    assert script == importlib.import_module(f"orchestrator.network.{module}").REMOVE_SCRIPT

"""What `swarmd` and the node's start import: four nodes that start together spend most of that time there."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration

CHECKOUT = Path(__file__).parents[3]
MANAGER_MODULES = ("orchestrator.manager", "orchestrator.raft", "pysyncobj")
WORKER = """
import asyncio, sys
from pathlib import Path
from orchestrator.command_line import loading
with loading():
    from orchestrator import daemon
    from orchestrator.config import Config
folder = Path(sys.argv[1])
daemon.ENGINE_TIMEOUT_S = 0.1
config = Config((folder / "api",), folder / "engine", folder / "state", folder / "run")

async def start():
    async with daemon.serving(config):
        print(*sys.modules)

asyncio.run(start())
"""
"""A daemon without an engine, in no swarm yet: that is how each worker starts."""


def loaded(program: str, *arguments: str) -> set[str]:
    """The names of the modules that a program prints, with the packages they are in."""
    result = subprocess.run(
        [sys.executable, "-c", program, *arguments], cwd=CHECKOUT, capture_output=True, text=True, check=True
    )
    return set(result.stdout.split())


def test_a_worker_does_not_load_what_only_managers_need(tmp_path: Path) -> None:
    modules = loaded(WORKER, str(tmp_path))
    assert "orchestrator.agent.agent" in modules
    assert modules.isdisjoint(MANAGER_MODULES)


def test_sockets_are_opened_before_any_library_is_imported() -> None:
    modules = loaded("import sys, orchestrator.api.held_sockets; print(*sys.modules)")
    assert "orchestrator.config" in modules
    assert modules.isdisjoint(["msgspec", "asyncio", "logging", "inspect"])


def test_import_optimizations_are_undone_afterwards() -> None:
    program = """
import gc, os
before = dict(os.environ)
from orchestrator.command_line import loading
with loading():
    from aiohttp.connector import _SSL_CONTEXT_VERIFIED as context
print(context.cert_store_stats()["x509"], gc.isenabled() and os.environ == before)
"""
    assert loaded(program) == {"0", "True"}

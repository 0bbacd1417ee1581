"""The services' logs are saved beside the report, including those of containers that the run has removed."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cluster.release.test_plain_engine import RUN, edit, shop  # noqa: F401 - a fixture
from tests.cluster.release.test_stacks import CHECK_SECONDS, local_images  # noqa: F401 - a fixture

pytestmark = pytest.mark.cluster

PASSWORD = "wombat-walks"
LINE = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z \S+ (\(.+?\) \| .*)")
PROGRAM = """
import os, sys
version = open("/version").read().strip()
print("version", version, "logs in with", os.environ["DB_PASSWORD"], flush=True)
if "migrate" in sys.argv and version == os.environ["BROKEN"]:
    sys.stderr.write("PG::DuplicateColumn: total\\n" + "/gems/table.rb:48:in `exec'\\n" * 99)
    sys.exit(1)
exec(open("/shop.py").read())
"""


@pytest.fixture(params=[["skew"], ["check", "--nodes", "2"]], ids=["skew", "check"])
def command(request: pytest.FixtureRequest) -> list[str]:
    return [sys.executable, "-m", "pytest_swarm", *request.param, "compose.yml", "--image", "stack-shop:2", *RUN]


def run(command: list[str], folder: Path, broken: str) -> tuple[subprocess.CompletedProcess[str], dict[str, set[str]]]:
    """Return the process, and each saved log without times and task names. The migration of `broken` fails."""
    body = {"environment": {"DB_PASSWORD": PASSWORD, "BROKEN": broken}, "entrypoint": ["python3", "-c", PROGRAM]}
    edit(folder / "compose.yml", {"web": body, "migrate": body | {"entrypoint": [*body["entrypoint"], "migrate"]}})
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=CHECK_SECONDS, check=False)
    texts = {path.stem: path.read_text() for path in folder.glob("swarm-report/*/load1/logs/*.log")}
    assert PASSWORD not in "".join(texts.values())
    return result, {name: {LINE.sub(r"\1", line) for line in text.splitlines()} for name, text in texts.items()}


def test_both_versions_their_copies_and_the_migration_are_saved(command: list[str], shop: Path) -> None:  # noqa: F811
    result, logs = run(command, shop, broken="")

    assert result.returncode == 1, result.stdout + result.stderr
    assert logs["migrate"] == {
        "(stack-shop:1) | version 1 logs in with *",
        "(stack-shop:2, migration) | version 2 logs in with *",
    }
    assert logs["web"] >= {
        "(stack-shop:1) | version 1 logs in with *",
        "(stack-shop:1, copy) | version 1 logs in with *",
        "(stack-shop:2, copy) | version 2 logs in with *",
        '(stack-shop:1) | IntegrityError: null value in column "badge"',
    }
    assert [line for line in logs["web"] if not line.startswith("(")] == []


@pytest.mark.parametrize(("broken", "task"), [("1", "stack-shop:1"), ("2", "stack-shop:2, migration")])
def test_a_failed_migration_is_quoted_and_saved(command: list[str], shop: Path, broken: str, task: str) -> None:  # noqa: F811
    result, logs = run(command, shop, broken)

    output = result.stdout + result.stderr
    assert result.returncode == (6 if broken == "1" else 1), output
    assert ("PG::DuplicateColumn: total" in output, "table.rb" in output) == (True, False), output
    assert logs["migrate"] >= {f"({task}) | PG::DuplicateColumn: total", f"({task}) | /gems/table.rb:48:in `exec'"}
    assert ("the logs of the services are in" in output) is (broken == "1")

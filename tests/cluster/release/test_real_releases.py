"""`check` on releases of django-oauth-toolkit, whose one-shot service migrates a PostgreSQL database."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.benchmarks.releases.images import prepare
from tests.benchmarks.releases.pairs import PAIRS
from tests.support.printed import unwrapped

pytestmark = [pytest.mark.cluster, pytest.mark.soak]

CLIENTS = """
from locust import HttpUser, constant, task

class Client(HttpUser):
    wait_time = constant(0.5)

    @task
    def token(self):
        form, headers = {"grant_type": "client_credentials"}, {"Connection": "close"}
        self.client.post("/o/token/", form, auth=("backend", "client-secret"), timeout=10, headers=headers)
"""
NEW_COLUMN = ("required-column-added", "oauth2_provider_accesstoken", "token_checksum")


def check(name: str, engine: str, folder: Path, *options: str) -> tuple[int, str, dict[str, Any]]:
    pair = PAIRS[name]
    command = [sys.executable, "-m", "pytest_swarm", "check", str(prepare(pair)), "--image", pair.new_image]
    command += ["--nodes", "3", "--engine", engine, *options]
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=900, check=False)
    output = result.stdout + result.stderr
    assert (folder / "swarm-report/summary.json").exists(), output
    return result.returncode, output, json.loads((folder / "swarm-report/summary.json").read_text())["runs"][0]


def test_the_old_version_fails_after_the_migration(tmp_path: Path, swarm_engine: str) -> None:
    (tmp_path / "clients.py").write_text(CLIENTS)

    status, output, run = check("oauth-3.0.1", swarm_engine, tmp_path, "--locustfile", "clients.py", "--users", "2")

    assert (status, run["causes"][0]["code"]) == (1, "old-version-failed-after-migration"), output
    assert 'null value in column "token_checksum"' in unwrapped(output)
    title = "The migration adds the required column oauth2_provider_accesstoken.token_checksum, "
    assert run["problems"][0]["title"].startswith(title), output


@pytest.mark.parametrize(("name", "changes"), [("oauth-3.0.1", [NEW_COLUMN]), ("oauth-3.2.0", [])])
def test_only_a_breaking_schema_is_warned_of(
    tmp_path: Path, swarm_engine: str, name: str, changes: list[tuple[str, str, str]]
) -> None:
    status, output, run = check(name, swarm_engine, tmp_path)

    schema = run["audits"]["schema"]
    assert (status, schema["compared"]) == (0, ["db"]), output
    found = [(change["kind"], change["table"], change.get("column")) for change in schema.get("changes", [])]
    assert found == changes, output
    warnings = [warning for warning in run["conclusion"]["warnings"] if "schema" in warning]
    assert len(warnings) == len(changes), output
    assert all(f"warning: {warning}" in unwrapped(output) for warning in warnings), output

"""Writes one stack at any size, as a git repository with an uncommitted release."""

from __future__ import annotations

import dataclasses
import json
import shutil
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.benchmarks.releases.programs import run

MIGRATE = "python3 manage.py migrate"
SEED = "python3 manage.py seed"
_TEST = f"""\
def test_release(swarm, load):
    stack = swarm.deploy_stack("compose.yml", from_ref="main", service="web", migrate="{MIGRATE}", seed=["{SEED}"])
    with load(stack, locustfile="locustfile.py"):
        stack.release()
"""
_HEALTHCHECK = {
    "test": ["CMD", "wget", "-qO-", "http://127.0.0.1:8000/healthz"],
    "interval": "30s",
    "start_period": "120s",
    "start_interval": "1s",
}


@dataclasses.dataclass(frozen=True)
class Size:
    """The defaults are the usual size."""

    services: int = 5
    changed: int = 2
    tasks: int = 6
    classes: int = 1
    tables: int = 20
    rows: int = 2000
    libraries: int = 0
    """Files of 50 MB in the image."""
    lines_per_second: int = 0
    is_faulty: bool = False
    """Whether the new version of the last service fails."""


def write_project(folder: Path, size: Size) -> None:
    shutil.copytree(Path(__file__).with_name("app"), folder / "app", ignore=shutil.ignore_patterns("__pycache__"))
    (folder / "compose.yml").write_text(json.dumps({"services": _services(size), "volumes": {"data": {}}}, indent=1))
    (folder / "locustfile.py").write_text("\n".join(_locustfile(size)) + "\n")
    (folder / "test_release.py").write_text(_TEST)
    (folder / "pytest.ini").write_text("[pytest]\n")
    (folder / ".gitignore").write_text("__pycache__\n")
    (folder / "app/version.py").write_text("VERSION = 1\n")
    git = ("git", "-C", folder, "-c", "user.name=bench", "-c", "user.email=bench@example.org")
    run(*git, "init", "-qb", "main")
    run(*git, "add", "-A")
    run(*git, "commit", "-qm", "The old version")


def write_release(folder: Path) -> None:
    """As in a team's next pull request, no earlier run has seen the new image."""
    (folder / "app/version.py").write_text(f"VERSION = 2  # {uuid.uuid4()}\n")


def _services(size: Size) -> dict[str, Any]:
    def own(**variables: object) -> dict[str, Any]:
        return {
            "build": {"context": "./app", "args": {"LIBRARIES": str(size.libraries)}},
            "image": "sizes-app",
            "healthcheck": _HEALTHCHECK,
            "deploy": {"update_config": {"order": "start-first"}},
            "environment": {name: str(value) for name, value in variables.items()},
        }

    static = {"image": "pr-python:1", "command": ["httpd", "-f", "-p", "8000", "-h", "/etc"], "stop_signal": "SIGKILL"}
    back_ends = {f"static{number}": static for number in range(size.services - size.changed - 2)}
    back_ends |= {f"unit{number}": own() for number in range(size.changed - 2)}
    back_ends[f"unit{size.changed - 2}"] = own(LINES_PER_SECOND=size.lines_per_second, IS_FAULTY=size.is_faulty or "")
    return {
        "web": own(BACK_ENDS=" ".join(back_ends), TABLES=size.tables, ROWS=size.rows) | {"ports": ["8080:8000"]},
        "cache": {"image": "pr-redis:1"},
        "db": {
            "image": "pr-postgres:1",
            "environment": {"POSTGRES_USER": "app", "POSTGRES_DB": "app"},
            "volumes": ["data:/var/lib/postgresql/data"],
        },
        **back_ends,
    }


def _locustfile(size: Size) -> Iterator[str]:
    yield "from locust import HttpUser, between, task"
    for role in range(size.classes):
        yield f'class Role{role}(HttpUser):\n    host = "http://localhost:8080"\n    wait_time = between(1, 5)'
        for number in range(role, size.tasks, size.classes):
            yield f'    @task\n    def task{number}(self):\n        self.client.get("/page-{number}")'
            if number % 3 == 0:
                yield f'        self.client.post("/form-{number}", json={{}})'

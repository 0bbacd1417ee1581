"""Which changes leave a release unproven, although they change no service."""

from pathlib import Path

import pytest

from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.stack.changes import BuiltVersion
from pytest_swarm.stack.untested_files import untested_files
from tests.unit.pytest_swarm.stack.test_git_ref import write

CHANGED = "server/sql/2.sql scripts/report.py billing/main.go vendor/gate/main.py vendor/gate/migrations/1.py"


@pytest.mark.parametrize(
    ("command", "image", "expected"),
    [
        ("serve", "postgres:17", "server/sql/2.sql"),
        ("serve", "team/billing:1", "server/sql/2.sql scripts/report.py billing/main.go"),
        ("nginx", "team/shop:1", CHANGED),
    ],
)
def test_only_what_a_service_may_use_counts(tmp_path: Path, command: str, image: str, expected: str) -> None:
    manifests = ["server/pyproject.toml", "billing/go.mod", "vendor/gate/pyproject.toml"]
    write(tmp_path, {"Dockerfile": "COPY server/app /app", **dict.fromkeys(manifests, "")})
    services: dict = {"web": {"build": {"context": str(tmp_path)}, "command": [command]}, "other": {"image": image}}
    model = {"services": services}
    merged = Merged(model, model=model, all_services=services, depends_on={"web": {}, "other": {}})
    version = BuiltVersion(tmp_path, merged, {"web": "built"})

    found = untested_files(list(map(Path, CHANGED.split())), version, version, lacks_output=False)

    assert " ".join(map(str, found)) == expected

"""One breaking and one safe release, in seeded combinations of the ways in which teams set up a stack."""

from __future__ import annotations

import json
import random
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import docker
import pytest

from pytest_swarm.checks.release.stages.compose.files import File, archive_of
from pytest_swarm.cli.reporting import FAILED, PASSED, UNPROVEN
from pytest_swarm.runtime.host.ownership import Owner
from tests.cluster.release.test_stacks import CHECK_SECONDS, STACKS

pytestmark = pytest.mark.cluster

APP = STACKS / "generated/app.py"
BREAKING, SAFE = "2", "3"
PYTHON = f"{sys.executable} -S"
GET = """
import os, socket, sys
with socket.create_connection(("127.0.0.1", int(os.environ["BASE_URL"].rpartition(":")[2]))) as connection:
    connection.sendall(f"GET {sys.argv[1]} HTTP/1.0\\r\\nHost: localhost\\r\\n\\r\\n".encode())
    assert b" 200 " in connection.recv(99)
"""
SUITES = {
    "script": f"{PYTHON} get.py /orders",
    "two-lines": f"{PYTHON} get.py /orders\n{PYTHON} get.py /",
    "errors": f"{PYTHON} get.py /; exit 1",
    "skips": f"{PYTHON} get.py /; echo '<testcase name=\"orders\"><skipped/></testcase>' >$JUNIT_XML",
    "silent": "true",
}
ORDINARY = {
    "proxy": ("direct", "edge", "inner", "hostname"),
    "mount": ("unmounted", "config"),
    "volume": ("named", "bind", "anonymous"),
    "migration": ("awaited", "undeclared", "startup", "command"),
    "health": ("unchecked", "healthcheck"),
    "suite": ("script", "two-lines"),
}
OBSTACLES = {
    ("mount", "source"): "mounts /app/src over",
    ("mount", "code-volume"): "mounts /app over",
    ("migration", "profile"): "",
    ("migration", "no-replicas"): "",
    ("suite", "errors"): "0 of 1 tests were judged",
    ("suite", "skips"): "0 of 1 tests were judged",
    ("suite", "silent"): "sent no request",
}
"""Each with the reason why the release is unproven; empty if the check overcomes it."""


class SetUp(NamedTuple):
    proxy: str
    mount: str
    volume: str
    migration: str
    health: str
    suite: str

    @classmethod
    def of(cls, seed: int) -> SetUp:
        """Odd seeds have one obstacle, so that no other one hides it."""
        chance = random.Random(seed)
        chosen = {name: chance.choice(values) for name, values in ORDINARY.items()}
        chosen.update([[*OBSTACLES][seed // 2 % len(OBSTACLES)]] * (seed % 2))
        if chosen["volume"] == "anonymous" and chosen["migration"] != "startup":  # no other service could reach it
            chosen |= {"volume": "named"} if seed % 2 else {"migration": "startup"}
        return cls(**chosen)

    @property
    def why_unproven(self) -> str:
        return "".join(OBSTACLES.get(each, "") for each in self._asdict().items())

    def services(self, repository: str) -> dict[str, dict]:
        data = {"named": "data:/data", "bind": "./data:/data", "anonymous": "/data"}[self.volume]
        mounts = {"config": ["./conf:/app/conf:ro"], "source": ["./src:/app/src"], "code-volume": ["code:/app"]}
        app = {"image": f"{repository}:1", "volumes": [data, *mounts.get(self.mount, ())]}
        web = app | {"command": "web migrating" if self.migration == "startup" else "web", "hostname": "backend"}
        if self.health == "healthcheck":
            web["healthcheck"] = {"test": ["CMD", "python3", "/app/src/app.py", "health"], "interval": "1s"}
        if self.migration == "awaited":
            web["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
        one_shot = {
            "awaited": {},
            "undeclared": {"command": "migrate 3", "restart": "no"},
            "profile": {"profiles": ["tools"]},
            "no-replicas": {"deploy": {"replicas": 0}},
        }.get(self.migration)
        services = {} if one_shot is None else {"migrate": app | {"command": "migrate"} | one_shot}
        services["web"] = entrance = web
        upstreams = {"edge": ["web"], "inner": ["web", "proxy0"], "hostname": ["backend"]}.get(self.proxy, ())
        for index, upstream in enumerate(upstreams):
            entrance = {"image": f"{repository}-proxy:1", "command": f"proxy {upstream}"}
            entrance |= {"volumes": ["./conf:/etc/conf:ro"], "depends_on": [[*services][-1]]}
            services[f"proxy{index}"] = entrance
        entrance["ports"] = ["8080:8080"]
        return services


@pytest.fixture(scope="module")
def repository(swarm_host: docker.DockerClient, swarm_images: Mapping[str, Path]) -> Iterator[str]:
    """Build the three versions on the sample service's image, which has Python."""
    owner = Owner.current()
    name, changes = owner.name_of("shop"), ['ENTRYPOINT ["python3", "/app/src/app.py"]', "WORKDIR /app"]
    base = next(iter(swarm_images.values())).read_bytes()
    swarm_host.api.import_image_from_data(base, repository=name, tag="base", changes=changes)
    container = swarm_host.containers.create(f"{name}:base", labels=owner.labels)
    tags = [f"{name}-proxy:1", f"{name}:1", f"{name}:{BREAKING}", f"{name}:{SAFE}"]
    for tag in tags:
        files = [File("/app/src/app.py", APP.read_bytes()), File("/app/src/version", tag[-1].encode())]
        container.put_archive("/", archive_of(files))
        container.commit(*tag.split(":"))
    container.remove()
    yield name
    for tag in [*tags, f"{name}:base"]:
        swarm_host.images.remove(tag, force=True)


def cases() -> Iterator[object]:
    for seed in range(56):
        marks = [pytest.mark.weekly] if seed == 0 else [pytest.mark.soak] * (seed >= 2 * len(OBSTACLES))
        yield pytest.param(SetUp.of(seed), id="-".join([str(seed), *SetUp.of(seed)]), marks=marks)


@pytest.mark.parametrize("set_up", list(cases()))
def test_only_the_safe_release_is_called_safe(set_up: SetUp, repository: str, tmp_path: Path) -> None:
    model = {"services": set_up.services(repository), "volumes": {"data": {}, "code": {}}}
    for folder in ("src", "conf", "data"):
        (tmp_path / folder).mkdir()
    for name, text in {"compose.yml": json.dumps(model), "get.py": GET, "src/version": "1", "conf/a": "a"}.items():
        (tmp_path / name).write_text(text)
    shutil.copy(APP, tmp_path / "src")

    def skew(version: str) -> tuple[int, str]:
        command = [sys.executable, "-m", "pytest_swarm", "skew", "compose.yml", "--image", f"{repository}:{version}"]
        command += ["--run", SUITES[set_up.suite], "--report-dir", version]
        command += ["--migrate", "migrate"] * (set_up.migration == "command")
        result = subprocess.run(
            command, cwd=tmp_path, capture_output=True, text=True, timeout=CHECK_SECONDS, check=False
        )
        return result.returncode, result.stdout + result.stderr

    with ThreadPoolExecutor() as threads:
        (breaking, alarm), (safe, output) = threads.map(skew, (BREAKING, SAFE))

    assert ": safe" not in alarm
    if reason := set_up.why_unproven:
        assert (breaking, safe, reason in alarm, reason in output) == (UNPROVEN, UNPROVEN, True, True), alarm + output
    else:
        assert (breaking, "no such column: note" in alarm) == (FAILED, True), alarm
        assert (safe, output.count(": safe")) == (PASSED, 2), output

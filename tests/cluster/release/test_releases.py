"""Releases of a stack: migrations, several services, a changed file and the rollback, on the sample images."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import SOCKET_NAME
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.stack.release import MigrationFailed
from pytest_swarm.stack.stack import Stack
from tests.support.printed import unwrapped

pytestmark = pytest.mark.cluster

CHECK_SECONDS = 300.0
REPOSITORY = f"release-shop-{os.getpid()}"  # other processes remove their images when they end
OLD, NEW = f"{REPOSITORY}:1", f"{REPOSITORY}:2"
PASSWORD = "otter-swims-far"
QUICK = {"parallelism": 0, "monitor": "200ms"}
SERVER = {"image": OLD, "environment": {"BLOCK_SECONDS": "0", "GRACEFUL": "1"}, "stop_grace_period": "2s"}
DATA = ["data:/data"]


def one_shot(name: str, *after: str) -> dict[str, Any]:
    """A service that adds its name to a journal."""
    return {"image": OLD, "entrypoint": ["sh", "-c", f"echo {name} >>/data/journal"], "volumes": DATA} | waits(*after)


def waits(*names: str) -> dict[str, Any]:
    return {"depends_on": {name: {"condition": "service_completed_successfully"} for name in names}}


SERVICES: dict[str, Any] = {
    "web": SERVER | waits("fill") | {"ports": ["8080:8080"], "deploy": {"replicas": 2, "update_config": QUICK}},
    "worker": SERVER | {"volumes": DATA, "deploy": {"update_config": QUICK}},
    "fill": one_shot("fill", "migrate"),
    "migrate": one_shot("migrate"),
}


def write(path: Path, **changed: Any) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps({"services": SERVICES | changed, "volumes": {"data": {}}}))
    return path


def running(service: Service) -> dict[str, Any]:
    """Return the container specifications by task ID."""
    return {task["ID"]: task["Spec"]["ContainerSpec"] for task in service.tasks() if is_running(task)}


def images(service: Service) -> list[str]:
    return [each["Image"] for each in running(service).values()]


def journal(swarm: Cluster, stack: Stack) -> list[str]:
    (task,) = filter(is_running, stack["worker"].tasks())
    container = swarm.node_of(task).client.containers.get(task["Status"]["ContainerStatus"]["ContainerID"])
    return container.exec_run(["sh", "-c", "while read a; do echo $a; done </data/journal"]).output.decode().split()


def names(swarm: Cluster) -> set[str]:
    return {each["Spec"]["Name"] for each in swarm.api.services()}


@pytest.fixture(scope="module", autouse=True)
def local_images(swarm_host: Any, swarm_images: Mapping[str, Path]) -> Iterator[None]:
    archives = {name.rpartition(":")[2]: path for name, path in swarm_images.items()}
    for tag in "12":
        entrypoint = ['ENTRYPOINT ["/docker-swarm-test"]']
        swarm_host.api.import_image_from_data(archives[tag].read_bytes(), REPOSITORY, tag, changes=entrypoint)
    yield
    for image in (OLD, NEW):
        swarm_host.images.remove(image, force=True)


@pytest.fixture
def stack(swarm: Cluster, tmp_path: Path) -> Iterator[Stack]:
    # A name of its own gives each test an empty volume.
    deployed = swarm.deploy_stack(write(tmp_path / "old" / "compose.yml"), name=tmp_path.name[-20:].strip("_"))
    yield deployed
    deployed.remove()


@pytest.mark.weekly
def test_one_shots_run_first_and_are_not_rolled_back(swarm: Cluster, stack: Stack) -> None:
    services, earlier = names(swarm), len(swarm.operations)

    release = stack.release(image=NEW)

    assert [(each.service, each.image) for each in release.audit().migrations] == [("migrate", NEW), ("fill", NEW)]
    assert images(stack["web"]) + images(stack["worker"]) == [NEW] * 3

    stack.rollback()

    assert images(stack["web"]) + images(stack["worker"]) == [OLD] * 3
    assert journal(swarm, stack)[2:] == ["migrate", "fill"]
    assert [each.name for each in swarm.operations[earlier:]] == ["migration", "migration", "update", "rollback"]
    assert names(swarm) == services


def test_an_unchanged_service_of_a_new_file_keeps_its_tasks(swarm: Cluster, stack: Stack, tmp_path: Path) -> None:
    web = SERVICES["web"] | {"environment": SERVER["environment"] | {"VERSION": "blue"}}
    new = write(
        tmp_path / "new" / "compose.yml",
        web=web,
        cache=SERVER,
        warm=one_shot("warm", "migrate") | {"depends_on": ["cache"], "deploy": {"mode": "replicated-job"}},
    )
    services, worker, policy = names(swarm), running(stack["worker"]), stack["web"].inspect()["Spec"]["UpdateConfig"]

    release = stack.release(to=new, hold=1)

    assert (list(release.changes), list(release.added)) == (["web"], ["cache"])
    assert ["VERSION=blue" in each["Env"] for each in running(stack["web"]).values()] == [True, True]
    assert stack["web"].inspect()["Spec"]["UpdateConfig"] == policy
    assert stack["cache"].inspect()["Spec"]["TaskTemplate"]["Networks"][0]["Aliases"] == ["cache"]
    assert journal(swarm, stack)[2:] == ["warm"]

    stack.rollback()

    assert ["VERSION=blue" in each["Env"] for each in running(stack["web"]).values()] == [False, False]
    assert running(stack["worker"]) == worker
    assert names(swarm) == services


def test_a_failed_migration_shows_its_log_and_updates_nothing(swarm: Cluster, stack: Stack, tmp_path: Path) -> None:
    broken = {"entrypoint": ["sh", "-c", "echo no column for $$DB_PASSWORD; exit 3"]}
    migrate = SERVICES["migrate"] | broken | {"environment": {"DB_PASSWORD": PASSWORD}}
    services, web = names(swarm), running(stack["web"])

    with pytest.raises(MigrationFailed) as caught:
        stack.release(NEW, to=write(tmp_path / "new" / "compose.yml", migrate=migrate))

    reason = f"the one-shot service migrate failed with {NEW}: task: non-zero exit (3)"
    assert str(caught.value) == f"{reason}\nIts log ends:\n    no column for *"
    assert (names(swarm), running(stack["web"])) == (services, web)


def check(*arguments: object) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "pytest_swarm", "check", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=CHECK_SECONDS, check=False)


def test_a_migration_command_has_the_new_image_and_the_environment_of_its_service(tmp_path: Path) -> None:
    web = SERVICES["web"] | {"entrypoint": ["sh", "-c", 'exec "$$@"', "sh"], "command": ["/docker-swarm-test"]}
    file, command = write(tmp_path / "compose.yml", web=web), "sh -c 'echo graceful is $GRACEFUL; exit 4'"

    result = check(file, "--update", f"web={NEW}", "--migrate", command, "--nodes", 2, "--report-dir", tmp_path)

    assert result.returncode == 1, result.stdout + result.stderr
    output = unwrapped(result.stdout)
    assert re.match(rf"FAILED {OLD} -> {NEW} on \w+ rollout: unsafe", output), result.stdout + result.stderr
    assert "1. The migration failed, so no service was updated " in output
    assert re.search(r" new web: task: non-zero exit \(4\), after [\d.]+ s log new web: graceful is 1 ", output)
    assert "warning: worker still runs old: --image updates " in result.stderr
    assert "graceful is 1" in (tmp_path / "report.html").read_text()


def test_the_first_deploy_follows_depends_on(swarm: Cluster, tmp_path: Path) -> None:
    def after(name: str, condition: str, *, required: bool = True) -> dict[str, Any]:
        return {"depends_on": {name: {"condition": f"service_{condition}", "required": required}}}

    # The database becomes healthy only after a service that waits for its start.
    health = {"test": "[ -e /data/journal ]", "interval": "200ms", "start_period": "1m"}
    services = {
        "db": SERVER | {"volumes": DATA, "healthcheck": health},
        "early": one_shot("early") | after("db", "started") | {"restart": "no"},
        "migrate": one_shot("migrate") | after("db", "healthy") | {"restart": "unless-stopped"},
        "extra": {"image": OLD, "entrypoint": ["sh", "-c", "echo no licence; exit 3"]}
        | {"deploy": {"restart_policy": {"condition": "none"}}},
        "fill": one_shot("fill") | after("extra", "completed_successfully", required=False),
        "worker": SERVICES["worker"]
        | waits("migrate")
        | {"pre_start": [{"entrypoint": one_shot("hook")["entrypoint"]}]},
    }

    with pytest.warns(UserWarning, match="the optional dependency extra did not start: .* no licence"):
        stack = swarm.deploy_stack(write(tmp_path / "compose.yml", **services), name="ordered")

    assert [each for each in journal(swarm, stack) if each != "fill"] == ["early", "migrate", "hook"]
    stack.remove()


@pytest.mark.soak
@pytest.mark.parametrize(
    ("script", "expected"),
    [("echo no database; exit 3", " no database"), ("while :; do read -t 1 a; done", "--start-timeout raises")],
)
def test_an_old_version_that_does_not_start_is_unproven(tmp_path: Path, script: str, expected: str) -> None:
    migrate = {"image": OLD, "entrypoint": ["sh", "-c", script], "deploy": {"restart_policy": {"condition": "none"}}}
    file = write(tmp_path / "compose.yml", migrate=migrate)

    result = check(file, "--image", NEW, "--start-timeout", "15s", "--nodes", 1, "--report-dir", tmp_path)

    assert result.returncode == 6, result.stdout + result.stderr
    assert unwrapped(result.stdout).startswith("UNPROVEN nothing was updated 1. the old version did not start")
    assert expected in unwrapped(result.stdout)


def test_an_existing_swarm_is_restored_without_another_migration(swarm: Cluster, stack: Stack, tmp_path: Path) -> None:
    swarm.load_images({NEW: NEW})
    services, migrate = names(swarm), stack["migrate"].inspect()["Spec"]
    where = (
        "--swarm-host",
        f"unix://{swarm.directory / swarm.nodes[0].name / SOCKET_NAME}",
        "--stack",
        stack.name,
        "--report-dir",
        tmp_path,
    )

    result = check(*where, "--image", NEW, "--hold", "1s", "--restore")

    assert f"{OLD} -> {NEW}" in result.stdout, result.stderr
    (run,) = json.loads((tmp_path / "summary.json").read_text())["runs"]
    assert f"the release changes {stack.name}_web and {stack.name}_worker" in run["conclusion"]["facts"]
    assert run["status"] != "change-failed", result.stdout
    assert f"{stack.name}_worker is updated from {OLD} to {NEW}; their images are restored" in result.stderr
    assert images(stack["web"]) + images(stack["worker"]) == [OLD] * 3
    assert sorted(journal(swarm, stack)[2:]) == ["fill", "migrate"]
    assert (names(swarm), stack["migrate"].inspect()["Spec"]) == (services, migrate)

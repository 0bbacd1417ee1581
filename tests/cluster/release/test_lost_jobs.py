"""The jobs that the update of a real Celery worker loses, compared with the ground truth in Redis."""

from __future__ import annotations

import contextlib
import json
import secrets
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm import BudgetBroken
from pytest_swarm.cluster.images.debian_base import stream_root_file_system
from pytest_swarm.cluster.images.services import has_image, import_error
from pytest_swarm.cluster.lifecycle import persistent
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.plugin.load import Load
from tests.support.printed import unwrapped

if TYPE_CHECKING:
    import docker

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.usefixtures("shop_images")]

JOBS = Path(__file__).with_name("jobs")
BASE = "swarm-rollout-test-celery"
RATE, TIMEOUT, CHECK_SECONDS = 2, 15, 600
STACKS = pytest.mark.parametrize("files", [["compose.yml"], ["compose.yml", "advised.yml"]], ids=["plain", "advised"])


@pytest.fixture(scope="module")
def shop_images(swarm_host: docker.DockerClient) -> Iterator[None]:
    """Two versions of the shop. Their base, from Debian's packages, is kept for the next run."""
    if not has_image(swarm_host, f"{BASE}:1"):
        archive = stream_root_file_system(["python3-celery", "python3-redis", "redis-server"], lambda _: None)
        assert not import_error(swarm_host.api.import_image_from_data(archive, repository=BASE, tag="1"))
    for version in "12":
        arguments = {"BASE": f"{BASE}:1", "VERSION": version}
        swarm_host.images.build(path=str(JOBS), tag=f"jobs-shop:{version}", buildargs=arguments, forcerm=True)
    yield
    for version in "12":
        swarm_host.images.remove(f"jobs-shop:{version}", force=True)


def ground_truth(nodes: Iterable[Any]) -> tuple[int, set[str]]:
    """Return the number of accepted jobs, and those that did not finish. `nodes` are containers."""
    script = "for c in $(docker ps -q -f name=_redis); do docker exec $c redis-cli SCARD accepted; "
    script += "docker exec $c redis-cli SDIFF accepted finished; done"
    accepted, *missing = b"".join(each.exec_run(["sh", "-c", script]).output for each in nodes).decode().split()
    return int(accepted), set(missing)


@STACKS
@pytest.mark.loss_budget(writes_late="any")
def test_lost_jobs_are_counted_in_a_test(swarm: Cluster, load: Load, files: list[str]) -> None:
    swarm.load_images({"jobs-shop:2": "jobs-shop:2"})
    stack = swarm.deploy_stack(*(JOBS / each for each in files))
    run = load(
        stack["worker"],
        through=stack["web"],
        rate=RATE,
        path="/orders",
        body="order={id}",
        read_back="/shipments/{id}",
        read_back_timeout=TIMEOUT,
    )
    with contextlib.nullcontext() if "advised.yml" in files else pytest.raises(BudgetBroken, match="writes_lost"), run:
        stack["worker"].update(image="jobs-shop:2")

    accepted, missing = ground_truth(node.container for node in swarm.nodes)
    assert (run.lost, run.writes.acknowledged, run.writes.lost) == (0, accepted, len(missing)), run.explain()
    assert set(run.writes.lost_markers) <= missing
    assert bool(missing) == ("advised.yml" not in files) == ("task_acks_late" in run.explain()), run.explain()


@STACKS
def test_lost_jobs_fail_a_check(swarm_host: docker.DockerClient, tmp_path: Path, files: list[str]) -> None:
    name, program = f"jobs{secrets.token_hex(3)}", [sys.executable, "-m", "pytest_swarm"]
    command = [*program, "check", *(str(JOBS / each) for each in files), "--update", "worker=jobs-shop:2"]
    command += ["--through", "web", "--path", "/orders", "-d", "order={id}", "--rate", str(RATE)]
    command += ["--read-back", "/shipments/{id}", "--read-back-timeout", str(TIMEOUT)]
    command += ["--loss-budget", "writes_late=any"]
    command += ["--engine", "docker", "--nodes", "2", "--reuse", name, "--report-dir", str(tmp_path)]
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=CHECK_SECONDS, check=False)
        output = result.stdout + result.stderr
        assert result.returncode == ("advised.yml" not in files), output
        accepted, missing = ground_truth(persistent.find(swarm_host, name).nodes.values())
    finally:
        subprocess.run([*program, "cluster", "rm", name], capture_output=True, timeout=CHECK_SECONDS, check=False)

    (run,) = json.loads((tmp_path / "summary.json").read_text())["runs"]
    writes = run["audits"]["writes"]
    assert (run["lost"], writes["acknowledged"], writes["lost"]) == (0, accepted, len(missing)), output
    assert (f"{len(missing)} of {accepted} acknowledged writes lost" in unwrapped(result.stdout)) == bool(missing), (
        output
    )

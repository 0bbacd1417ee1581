"""Docker's swarm mode breaks a disturbed update's policy, `swarmd` keeps it, and each fix of the verdict helps."""

from __future__ import annotations

import pytest

from pytest_swarm import Cluster, Healthcheck, Load, LoadRun
from pytest_swarm.cluster.services.service_spec import with_container, with_replicas
from tests.cluster.conftest import NEXT_IMAGE, QUICK

pytestmark = pytest.mark.cluster

PROBE = ["CMD", "python3", "-c", "import socket; socket.socket().connect(('127.0.0.1', 8080))"]
ENV = {**QUICK, "GRACEFUL": "1"}


@pytest.fixture
def deploy_on_worker(deploy):
    """The managers run no task, so a dead leader takes no request with it."""
    healthcheck = Healthcheck(PROBE, interval="1s", timeout="10s", retries=60)
    return lambda **settings: deploy(env=ENV, healthcheck=healthcheck, constraints="node.role == worker", **settings)


def starting_in(seconds: int) -> dict[str, str]:
    return {"BOOT_SECONDS": str(seconds)}


def broken_rules(run: LoadRun) -> set[str]:
    (service,) = run.result.audits.policy.services
    return {violation.rule for violation in service.violations}


@pytest.mark.parametrize(("order", "replicas", "rule"), [("stop-first", 2, "parallelism"), ("start-first", 1, "order")])
@pytest.mark.usefixtures("docker_may_lose")
def test_a_scaling_during_the_update(swarm: Cluster, deploy_on_worker, load: Load, order, replicas, rule) -> None:
    web = deploy_on_worker(replicas=replicas, order=order)

    with load(web, rate=10) as run:
        web.update(NEXT_IMAGE, env=starting_in(8), during=lambda: web.scale(replicas + 1), when="starting")

    if swarm.engine.name == "docker":
        assert rule in broken_rules(run), run.explain()
        assert [cause.code for cause in run.causes] == ["policy-broken"], run.explain()
    else:
        assert (run.lost, run.result.audits.policy.result) == (0, "kept"), run.explain()


@pytest.mark.loss_budget(lost=0, policy_violations=0, min_replicas=1)
def test_both_changes_in_one_update_keep_the_policy(deploy_on_worker, load: Load) -> None:
    web = deploy_on_worker(replicas=2)

    with load(web, rate=10):
        web.reconfigure(
            lambda spec: with_replicas(with_container(spec, Image=NEXT_IMAGE, Env=[*_env(spec), "BOOT_SECONDS=8"]), 3)
        )
        web.wait_converged(NEXT_IMAGE)


def _env(spec) -> list[str]:
    return [line for line in spec["TaskTemplate"]["ContainerSpec"]["Env"] if not line.startswith("BOOT_SECONDS=")]


@pytest.mark.loss_budget(lost=0, min_replicas=1)
def test_more_replicas_outlast_a_new_leader(swarm: Cluster, deploy_on_worker, load: Load) -> None:
    web = deploy_on_worker(replicas=3)

    with load(web, rate=10, targets=[swarm.nodes[-1].name]):
        web.update(
            NEXT_IMAGE, env=starting_in(30), during=lambda: swarm.kill_leader(limit="5m"), when="starting", timeout=280
        )

    # Docker sends nothing to a task that it has counted as running too early, until an update replaces that.
    web.update(env=starting_in(0), force=True)
    with load(web, rate=20, duration=5, targets=[swarm.nodes[-1].name], expect_change=False) as after:
        pass
    assert len(after.ledger.tasks) == 3

"""A load on one service also reports the exceptions in its log, and the other services of its stack that fail."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm import BudgetBroken, Load
from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import with_image
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from pytest_swarm.stack.stack import Stack
from tests.cluster.conftest import NEXT_IMAGE, command_of
from tests.cluster.release.small_stacks import OLD, WEB, deploy_services
from tests.unit.pytest_swarm.verdicts import figures

pytestmark = [pytest.mark.cluster, pytest.mark.loss_budget(lost="any")]

IS_OLD = 'read version </version; [ "$version" = 1 ]'
PASSWORD = "correct-horse"


def worker(script: str, **settings: Any) -> dict[str, Any]:
    policy = {"restart_policy": {"condition": "on-failure", "delay": "1s"}, "labels": {"swarm.readiness": "off"}}
    return {"image": OLD, "command": ["sh", "-c", script], "stop_grace_period": "1s", "deploy": policy, **settings}


def wait_for_failure(service: Service, image: str) -> None:
    def has_failed() -> Done[None] | NotYet:
        tasks = [task for task in service.tasks() if task["Spec"]["ContainerSpec"]["Image"] == image]
        return Done(None) if any(task["Status"]["State"] == "failed" for task in tasks) else NotYet("none has failed")

    wait_until(has_failed, what=f"a failed task of {service.name}", timeout=60)


def release_until_failure(stack: Stack, failing: str, *others: str) -> None:
    for name in (failing, *others):
        stack[name].reconfigure(lambda spec: with_image(spec, NEXT_IMAGE))
    stack["web"].update(image=NEXT_IMAGE)
    wait_for_failure(stack[failing], NEXT_IMAGE)


@pytest.mark.weekly
def test_a_crashing_worker_fails_the_run_and_both_exceptions_are_quoted(
    swarm: Cluster, load: Load, tmp_path: Path
) -> None:
    web = {**WEB, "command": command_of("failing_server.py"), "environment": {"DB_PASSWORD": PASSWORD}}
    crashing = worker(f"{IS_OLD} && exec sleep 600; echo \"KeyError: 'body'\" >&2; echo bye; exit 3")
    stack = deploy_services(swarm, tmp_path, {"web": {**web, "stop_grace_period": "100ms"}, "worker": crashing})

    run = load(stack["web"], rate=20, late_after=5)
    with pytest.raises(BudgetBroken, match="services_failed: allowed 0, seen 1") as failure, run:
        release_until_failure(stack, "worker")

    audit = run.result.audits.services
    assert audit is not None
    assert [(each.service, each.version, each.line) for each in audit.failures] == [
        ("worker", NEXT_IMAGE, "KeyError: 'body'")
    ]
    assert {(each.version, each.line) for each in audit.exceptions} == {(NEXT_IMAGE, "shop.Refused: <b>*</b> is wrong")}
    assert "the new version of worker crashed" in run.result.verdict()
    assert PASSWORD not in str(failure.value)


def test_only_the_service_that_turns_unhealthy_counts(swarm: Cluster, load: Load, tmp_path: Path) -> None:
    check = {"test": ["CMD-SHELL", f"{IS_OLD} || {{ echo no queue; exit 1; }}"], "interval": "500ms", "retries": 2}
    services = {
        "web": WEB,
        "sick": worker("exec sleep 600", healthcheck=check),
        "flaky": worker("sleep 3; echo 'OSError: disk 7 is full'; exit 1"),
        "abrupt": worker("trap 'exit 1' TERM; sleep 600 & wait"),
        "stubborn": worker("exec sleep 600"),
        "once": worker(IS_OLD),
    }
    stack = deploy_services(swarm, tmp_path, services)
    wait_for_failure(stack["flaky"], OLD)

    run = load(stack["web"], rate=10, late_after=5)
    with pytest.raises(BudgetBroken, match="services_failed: allowed 0, seen 1"), run:
        release_until_failure(stack, "sick", "abrupt", "stubborn", "once")

    audit = run.result.audits.services
    assert audit is not None
    assert [(each.service, each.how, each.line) for each in audit.failures] == [("sick", "unhealthy", "no queue")]
    assert "flaky was already failing before the change: OSError: disk 7 is full" in run.result.messages("note")
    assert "once" not in audit.watched


def test_a_task_that_the_test_kills_is_no_failure(swarm: Cluster, load: Load, tmp_path: Path) -> None:
    stack = deploy_services(swarm, tmp_path, {"web": WEB, "worker": worker("exec sleep 600")})

    with load(stack["web"], rate=10, late_after=5) as run:
        swarm.kill_task(next(filter(is_running, stack["worker"].tasks())))

    assert figures(run.result.audits) == {"services_failed": 0, "unexpected_losses": 0}


def test_the_exception_of_a_task_that_is_gone_is_quoted(swarm: Cluster, load: Load) -> None:
    command, env = command_of("failing_server.py"), {"DB_PASSWORD": PASSWORD}
    web = swarm.deploy(OLD, name="web", command=command, env=env, replicas=1, stop_grace_period=0.1, monitor=0.5)

    with load(web, rate=10, late_after=5) as run:
        web.update(image=NEXT_IMAGE)
        time.sleep(1)
        web.scale(0)
        wait_until(lambda: NotYet("listed") if web.tasks() else Done(None), what="the tasks' removal", timeout=60)

    audit = run.result.audits.services
    assert audit is not None
    assert {(each.version, each.line) for each in audit.exceptions} == {(NEXT_IMAGE, "shop.Refused: <b>*</b> is wrong")}
    assert figures(Audits(services=audit)) == {}
    assert "all-replicas-stopped" not in [cause.code for cause in run.causes]

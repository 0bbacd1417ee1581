"""Which policies `advise` tries, and which one it recommends."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.analysis.findings import Code
from pytest_swarm.cli.release.advise import PolicyTrial, advise, candidates
from pytest_swarm.cli.release.check_config import advise_config
from pytest_swarm.cli.reporting import FAILED, UNPROVEN, Reporter
from pytest_swarm.cluster.engines import DockerSwarm
from pytest_swarm.cluster.services.service_spec import Deployment
from pytest_swarm.measure.result import Result
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.progress import Progress
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.cli.release.test_check import arguments
from tests.unit.pytest_swarm.rollouts import books, load_run

SECONDS = {("start-first", 4): 3.0, ("stop-first", 4): 2.0, ("start-first", 2): 5.0}
Policy = tuple[str, int]


def result_of(policy: Policy, lost: bool, *findings: Any) -> Result:
    ledger, update = books(30, {15: "reset"} if lost else {}, seconds=SECONDS.get(policy, 9.0))
    return load_run(ledger, [update], findings=findings)


def run(outcome: Callable[[Policy, int], Result], image: str = "shop:1", replicas: int = 4) -> tuple[int, list[str]]:
    """Return the exit status and the image of each update. `outcome` gets a policy and its number of runs."""
    policies: list[Policy] = []
    images: list[str] = []

    def reconfigure(change: Any) -> None:
        policy = change({})["UpdateConfig"]
        policies.append((policy["Order"], policy["Parallelism"]))

    def measure(update: Any) -> Result:
        images.append(update.image)
        return outcome(policies[-1], policies.count(policies[-1]))

    cluster = SimpleNamespace(engine=DockerSwarm(), docker_version="26.1.5+dfsg1")
    service = SimpleNamespace(deployment=Deployment(image, "web", replicas), cluster=cluster, reconfigure=reconfigure)
    old, new = ({"TaskTemplate": {"ContainerSpec": {"Image": image}}} for image in ("shop:1", "shop:2"))
    release = SimpleNamespace(main="web", changes={"web": SimpleNamespace(old_spec=old, new_spec=new)})
    deployed: Any = SimpleNamespace(service=service, release=release, measure=measure, is_restored=True)
    config, options = advise_config(arguments(command="advise"))
    reporter = Reporter("advise", dataclasses.replace(options, report_dir=None), Console(Progress(None)))
    return advise(contextlib.nullcontext(deployed), config, reporter), images


def test_both_orders_are_tried_with_all_half_and_one() -> None:
    tried = [(each.order, each.parallelism) for each in candidates(4)]

    assert tried == [(order, size) for order in ("start-first", "stop-first") for size in (4, 2, 1)]
    assert len(list(candidates(1))) == 2


@pytest.mark.parametrize(("unreliable", "best"), [(None, ("stop-first", 4)), (("stop-first", 4), ("start-first", 4))])
def test_the_fastest_policy_that_always_passes_is_advised(capsys: pytest.CaptureFixture[str], unreliable, best) -> None:
    """A policy that loses a request only in its second run is ruled out."""
    status, images = run(lambda policy, runs: result_of(policy, policy == unreliable and runs == 2))

    printed = capsys.readouterr().out
    assert status == 0
    assert PolicyTrial(*best).compose_lines() in printed
    assert "in 3 runs" in printed
    assert images[:4] == ["shop:2", "shop:1"] * 2


def test_if_every_policy_loses_requests_the_causes_are_printed_once(capsys: pytest.CaptureFixture[str]) -> None:
    causes = []

    def losing(policy, _):
        result = result_of(policy, True)
        causes.append(proofs.found(Cause.STOPPED_BUSY, 0, (), "Drain.").with_losses(result.ledger.losses))
        return dataclasses.replace(result, inferred=(causes[-1],))

    assert run(losing)[0] == FAILED

    assert capsys.readouterr().out.endswith(f"lost=0: the service needs another change.\n{causes[0]}\n")


def test_if_no_update_proves_anything_there_is_no_advice(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(lambda policy, _: result_of(policy, False, Code.NO_TASK_REPLACED()))[0] == UNPROVEN
    assert capsys.readouterr().out.endswith("unproven: no update showed what web loses\n")


def test_a_single_store_never_gets_a_second_task(capsys: pytest.CaptureFixture[str]) -> None:
    run(lambda policy, _: result_of(policy, False), image="minio/minio:1", replicas=1)

    printed = capsys.readouterr()
    assert "start-first is not tried, because web is a database" in printed.err
    assert "start-first" not in printed.out

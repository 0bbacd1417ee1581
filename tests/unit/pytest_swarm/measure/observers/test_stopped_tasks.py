"""The facts of a stop come from the version that stopped, not from the one that runs at the end."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any
from unittest.mock import ANY

from pytest_swarm.analysis.causes.service_facts import TaskFacts
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.measure.observers.stopped_tasks import StoppedTasks
from pytest_swarm.measure.observers.unobserved import Unobserved
from tests.unit.pytest_swarm.measure.observers.test_service_inspection import NGINX, SCRIPT, Container, swarm_of


def task(pid: int, image: str, state: str = "running", desired: str = "running", exit_code: int = 0) -> dict[str, Any]:
    return {
        "ID": f"task{pid}",
        "DesiredState": desired,
        "Spec": {"ContainerSpec": {"Image": image, "StopGracePeriod": 3_000_000_000}},
        "Status": {"State": state, "ContainerStatus": {"PID": pid, "ContainerID": "c", "ExitCode": exit_code}},
    }


def test_a_version_is_inspected_while_it_stops_and_its_exit_code_is_added() -> None:
    processes = {1: SCRIPT, 2: NGINX}
    cluster, _ = swarm_of(Container((), "", {}), processes)
    cluster.api = SimpleNamespace(inspect_image=lambda name: {"Config": {}})
    cluster.engine = engine_named("docker")
    stopped = StoppedTasks(cluster, Unobserved())

    stopped.on_tasks([task(1, "shop:1", desired="shutdown")])
    assert stopped.facts()["task1"].exit_code is None
    del processes[1]
    stopped.on_tasks([task(1, "shop:1", "shutdown", "shutdown", 137), task(2, "shop:2")])

    assert stopped.facts()["task1"] == TaskFacts(
        "shop:1", grace_seconds=3.0, is_behind_shell=True, exit_code=137, version=ANY, ports=frozenset({8080, 9000})
    )
    assert list(stopped.destinations) == ["10.0.0.9"]


def test_a_task_that_exits_between_two_polls_is_described_by_its_image_and_its_container() -> None:
    """swarmd reports the exit code 0 for every task that it has stopped."""
    api = SimpleNamespace(inspect_container=lambda name: {"State": {"ExitCode": 143}})
    cluster: Any = SimpleNamespace(
        network="net",
        engine=engine_named("orchestrator"),
        api=SimpleNamespace(inspect_image={"shop:1": {"Config": {"StopSignal": "QUIT"}}}.get),
        node_of=lambda task: SimpleNamespace(is_down=False, client=SimpleNamespace(api=api)),
    )
    stopped = StoppedTasks(cluster, Unobserved())

    stopped.on_tasks([task(1, "shop:1")])
    stopped.on_tasks([task(1, "shop:1", "shutdown", "shutdown")])

    assert stopped.facts() == {"task1": TaskFacts("shop:1", "SIGQUIT", 3.0, exit_code=143, version=ANY)}

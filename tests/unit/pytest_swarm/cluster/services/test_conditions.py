"""Readiness and convergence, read from the API's JSON."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.cluster.services.conditions import (
    AT_REST,
    ROLLED_BACK,
    OperationFailed,
    no_stale_tasks,
    node_is_empty,
    nodes_down,
    nodes_ready,
    service_converged,
)
from pytest_swarm.runtime.waiting import Done, NotYet


def node(name: str, state: str = "ready", *, manager: bool = False, leader: bool = False) -> dict[str, Any]:
    result: dict[str, Any] = {
        "Description": {"Hostname": name},
        "Spec": {"Availability": "active"},
        "Status": {"State": state},
    }
    if manager:
        result["ManagerStatus"] = {"Reachability": "reachable", "Leader": leader}
    return result


def service(replicas: int = 2, state: str | None = None, force: int = 0) -> dict[str, Any]:
    status = {} if state is None else {"UpdateStatus": {"State": state, "Message": "it broke"}}
    template = {"ContainerSpec": {"Image": "web:2"}, "ForceUpdate": force}
    return {"Spec": {"Mode": {"Replicated": {"Replicas": replicas}}, "TaskTemplate": template}, **status}


def task(
    identity: str, state: str = "running", desired: str = "running", image: str = "web:2", node_id: str = "a"
) -> dict[str, Any]:
    return {
        "ID": identity,
        "Slot": 1,
        "NodeID": node_id,
        "DesiredState": desired,
        "Status": {"State": state},
        "Spec": {"ContainerSpec": {"Image": image}},
    }


def reason(result: Done[None] | NotYet) -> str:
    assert isinstance(result, NotYet)
    return result.reason


def test_nodes_are_ready() -> None:
    nodes = [node("n1", manager=True, leader=True), node("n2")]
    assert nodes_ready(nodes, 2, 1) == Done(None)
    assert reason(nodes_ready(nodes, 3, 1)).startswith("2 of 3 nodes ready; n1 ready/active, n2 ready/active")
    assert reason(nodes_ready(nodes, 2, 2)).startswith("1 of 2 managers reachable")
    assert reason(nodes_ready([node("n1", manager=True)], 1, 1)).startswith("no leader")


def test_a_service_converges_when_all_tasks_run_the_new_image() -> None:
    tasks = [task("a"), task("b"), task("old", "shutdown", "shutdown", "web:1")]
    assert service_converged(service(), tasks, "web:2") == Done(None)


def test_a_stopping_task_on_a_node_that_is_down_is_not_awaited() -> None:
    tasks = [task("a"), task("b"), task("old", "running", "shutdown", node_id="dead")]
    nodes = [{**node("n1"), "ID": "a"}, {**node("n2", "down"), "ID": "dead"}]

    assert service_converged(service(), tasks, down=nodes_down(nodes)) == Done(None)
    assert reason(service_converged(service(), tasks)).startswith("1 old task not yet stopped")


def test_tasks_have_to_run_the_digest_of_the_service() -> None:
    tasks = [task("a", image="web:2@sha256:00")]
    pinned = service(1)
    pinned["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = "web:2@sha256:00"

    assert (
        service_converged(pinned, tasks, "web:2") == service_converged(pinned, tasks, "web:2@sha256:00") == Done(None)
    )
    # The update from the pinned image to whatever the tag means now has not begun.
    assert isinstance(service_converged(service(1), tasks, "web:2"), NotYet)


@pytest.mark.parametrize(
    ("tasks", "words"),
    [
        ([task("a")], "1 of 2 tasks are up to date"),
        ([task("a"), task("b", image="web:1")], "1 of 2 tasks are up to date"),
        ([task("a"), task("b"), task("c")], "3 of 2 tasks are up to date"),
        ([task("a"), task("b"), task("old", "running", "shutdown", "web:1")], "1 old task not yet stopped"),
    ],
)
def test_a_service_that_has_not_converged_reports_why(tasks: list[dict[str, Any]], words: str) -> None:
    assert reason(service_converged(service(), tasks, "web:2")).startswith(words)


def test_a_forced_update_has_to_replace_the_tasks() -> None:
    tasks = [task("a"), task("b")]
    assert isinstance(service_converged(service(), tasks, superseded=["a"]), NotYet)
    assert service_converged(service(), tasks, superseded=["z"]) == Done(None)


def test_an_update_must_be_completed() -> None:
    tasks = [task("a"), task("b")]
    assert reason(service_converged(service(state="updating"), tasks)) == "update status is updating"
    assert service_converged(service(state="completed"), tasks) == Done(None)


@pytest.mark.parametrize("state", ["paused", "rollback_started", "rollback_completed"])
def test_waiting_for_a_failed_update_is_pointless(state: str) -> None:
    with pytest.raises(OperationFailed, match=f"the update ended as {state}: it broke"):
        service_converged(service(state=state), [])


def test_a_requested_rollback_is_awaited() -> None:
    tasks = [task("a"), task("b")]
    going_on = service_converged(service(state="rollback_started"), tasks, ends=ROLLED_BACK)
    assert reason(going_on) == "update status is rollback_started"
    assert service_converged(service(state="rollback_completed"), tasks, ends=ROLLED_BACK) == Done(None)
    with pytest.raises(OperationFailed, match="the update ended as rollback_paused: it broke"):
        service_converged(service(state="rollback_paused"), tasks, ends=ROLLED_BACK)


def one_shot(condition: str = "on-failure", replicas: int = 1) -> dict[str, Any]:
    """A service whose tasks may end, such as a migration."""
    made = service(replicas)
    made["Spec"]["TaskTemplate"]["RestartPolicy"] = {"Condition": condition}
    return made


def test_a_completed_one_shot_task_is_not_awaited() -> None:
    done = task("a", "complete", "shutdown")

    assert service_converged(one_shot(), [done]) == Done(None)
    assert service_converged(one_shot("none"), [done], "web:2") == Done(None)
    assert service_converged(one_shot(replicas=2), [done, {**task("b"), "Slot": 2}]) == Done(None)


@pytest.mark.parametrize(
    ("service", "tasks"),
    [
        pytest.param(one_shot("any"), [task("a", "complete", "shutdown")], id="it is to run for ever"),
        pytest.param(one_shot(), [task("a", "failed", "shutdown")], id="it failed"),
        pytest.param(one_shot(), [task("a", "complete", "shutdown", "web:1")], id="an earlier version ended"),
        pytest.param(one_shot(), [task("a", "complete", "shutdown"), task("b", "starting")], id="it runs again"),
        pytest.param(one_shot(replicas=2), [task("a", "complete", "shutdown")], id="one of two ended"),
    ],
)
def test_a_long_running_or_failed_task_is_awaited(service: dict[str, Any], tasks: list[dict[str, Any]]) -> None:
    assert isinstance(service_converged(service, tasks), NotYet)


def test_a_global_service_may_end_on_some_nodes_first() -> None:
    made = one_shot()
    made["Spec"]["Mode"] = {"Global": {}}
    tasks = [
        {**task("a", "complete", "shutdown", node_id="n1"), "Slot": 0},
        {**task("b", node_id="n2"), "Slot": 0},
        {**task("c", node_id="n3"), "Slot": 0},
    ]
    assert service_converged(made, tasks) == Done(None)
    tasks[1]["Status"]["State"] = "starting"
    assert reason(service_converged(made, tasks)).startswith("1 of 2 tasks are up to date")


def test_docker_pauses_the_update_of_a_task_that_ends_soon() -> None:
    made = {**one_shot(), "UpdateStatus": {"State": "paused", "Message": "due to early termination"}}
    assert service_converged(made, [task("a", "complete", "shutdown")]) == Done(None)
    with pytest.raises(OperationFailed, match="early termination"):
        service_converged(made, [task("a", "failed", "shutdown")])


def test_a_service_without_desired_tasks_is_not_awaited() -> None:
    assert service_converged(service(0), []) == Done(None)
    assert service_converged(one_shot(replicas=0), [task("a", "complete", "shutdown")]) == Done(None)
    job = service()
    job["Spec"]["Mode"] = {"ReplicatedJob": {"MaxConcurrent": 0, "TotalCompletions": 0}}
    assert service_converged(job, []) == Done(None)


def test_a_wait_names_the_node_and_what_a_task_waits_for() -> None:
    slow = task("a", "starting")
    slow["Status"]["Message"] = "starting: nothing listens on published port 8443/tcp yet"
    assert reason(service_converged(service(1), [slow])) == (
        "0 of 1 tasks are up to date; slot 1 on a starting, wanted running "
        "(starting: nothing listens on published port 8443/tcp yet)"
    )


@pytest.mark.parametrize("mode", [{"ReplicatedJob": {"TotalCompletions": 2}}, {"GlobalJob": {}}])
def test_a_job_has_converged_when_its_newest_run_has_completed(mode: dict[str, Any]) -> None:
    job = {**service(), "JobStatus": {"JobIteration": {"Index": 7}}}
    job["Spec"]["Mode"] = mode

    def of_run(index: int, *states: str) -> list[dict[str, Any]]:
        tasks = [task(f"{index}{number}", state, "complete") for number, state in enumerate(states)]
        return [{**each, "JobIteration": {"Index": index}} for each in tasks]

    assert service_converged(job, of_run(7, "complete", "complete") + of_run(6, "failed")) == Done(None)
    waiting = reason(service_converged(job, of_run(7, "complete", "running") + of_run(6, "complete")))
    assert waiting.startswith("1 of 2 tasks have completed")
    assert isinstance(service_converged(job, []), NotYet)


@pytest.mark.parametrize("state", ["completed", "paused", "rollback_completed", "rollback_paused"])
def test_the_outcome_of_an_earlier_update_can_be_ignored(state: str) -> None:
    assert service_converged(service(1, state=state), [task("a")], ends=AT_REST) == Done(None)


def test_a_node_is_empty_once_its_tasks_have_stopped() -> None:
    assert node_is_empty([task("a", node_id="x"), task("b", "shutdown", node_id="y")], "y") == Done(None)
    assert reason(node_is_empty([task("a", node_id="x")], "x")).startswith("1 task still there")


@pytest.mark.parametrize(
    ("state", "at", "node_id", "noticed"),
    [
        ("running", "1970-01-01T00:01:39.999999999Z", "a", False),
        ("running", "1970-01-01T00:01:40.5Z", "a", True),
        ("failed", "1970-01-01T00:01:39Z", "a", True),
        ("running", "1970-01-01T00:01:39Z", "b", True),
    ],
)
def test_a_task_from_before_its_node_started_cannot_run(state: str, at: str, node_id: str, noticed: bool) -> None:
    old = task("old", state, node_id=node_id)
    old["Status"]["Timestamp"] = at

    result = no_stale_tasks([old], "a", 100.0)

    assert isinstance(result, Done) is noticed


def test_a_node_that_has_not_described_itself_is_not_ready() -> None:
    joining = {**node("n2", "unknown"), "ID": "abc", "Description": {}}

    assert "abc unknown/active" in str(nodes_ready([node("n1", manager=True, leader=True), joining], 2, 1))


@pytest.mark.parametrize(
    "status",
    [
        {"State": "paused", "Message": "update paused due to failure or early termination of task x7"},
        {"State": "rollback_completed", "Message": "rollback completed", "StartedAt": "2026-01-01T00:00:05Z"},
    ],
)
def test_a_failed_update_names_the_image_and_the_error_of_its_task(status: dict[str, str]) -> None:
    earlier = task("x1", "failed", "shutdown")
    earlier["Status"] |= {"Err": "task: non-zero exit (137)", "Timestamp": "2026-01-01T00:00:01Z"}
    rejected = task("x7", "rejected", "shutdown", image="web:3")
    rejected["Status"] |= {"Err": "No such image", "Timestamp": "2026-01-01T00:00:06Z"}

    with pytest.raises(OperationFailed, match=r"; slot 1 on a ended with the image web:3: No such image$"):
        service_converged({**service(), "UpdateStatus": status}, [earlier, rejected])

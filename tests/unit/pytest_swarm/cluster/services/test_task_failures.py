"""Waiting ends as soon as it is pointless, and not before."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.cluster.services.task_failures import permanent_failure, placement_failure, slow_failure

NEVER_STARTS = 'exec: "serve": executable file not found in $PATH'
EXIT_1 = "task: non-zero exit (1)"


def service(replicas: int = 1, force: int = 0, **policy: Any) -> dict[str, Any]:
    template = {"ContainerSpec": {"Image": "web:2"}, "ForceUpdate": force, "RestartPolicy": policy}
    return {"ID": "web", "Spec": {"Mode": {"Replicated": {"Replicas": replicas}}, "TaskTemplate": template}}


def task(
    second: int, state: str = "failed", error: str = EXIT_1, *, slot: int = 1, of: str = "web", image: str = "web:2"
) -> dict[str, Any]:
    """A task whose state changed in this second of an hour. One that ended was replaced."""
    return {
        "ID": f"{of}{slot}-{second}",
        "ServiceID": of,
        "Slot": slot,
        "NodeID": "n1",
        "DesiredState": "shutdown" if state in ("failed", "rejected", "complete") else "running",
        "Status": {
            "State": state,
            "Timestamp": f"2026-01-01T00:{second // 60:02}:{second % 60:02}Z",
            **({"Err": error} if state in ("failed", "rejected") else {}),
        },
        "Spec": {"ContainerSpec": {"Image": image}},
    }


AGAIN = task(30, "ready")
CRASHES = [task(1), task(8), task(15), AGAIN]


@pytest.mark.parametrize("error", [NEVER_STARTS, "No such image: web:2", "invalid mount config for type bind"])
def test_an_unrecoverable_start_error_is_permanent_after_the_second_attempt(error: str) -> None:
    attempts = [task(1, "rejected", error), task(2, "rejected", error), AGAIN]
    assert permanent_failure(service(), attempts) == f"its tasks cannot start: {error}"
    assert permanent_failure(service(), attempts[1:]) == ""


def test_a_crash_loop_is_a_permanent_failure() -> None:
    assert permanent_failure(service(), CRASHES) == f"slot 1 on n1 ended 3 times in the same way: {EXIT_1}"


def test_tasks_that_were_killed_one_after_another_are_no_permanent_failure() -> None:
    killed = [each["ID"] for each in CRASHES[:3]]
    assert permanent_failure(service(), CRASHES, earlier=killed) == ""
    assert permanent_failure(service(), [*CRASHES, task(31), task(32), task(33)], earlier=killed) != ""


@pytest.mark.parametrize(
    ("service", "tasks"),
    [
        pytest.param(service(), CRASHES[1:], id="it failed only twice"),
        pytest.param(service(), [task(1), task(2, error="exit 2"), task(3), AGAIN], id="in different ways"),
        pytest.param(service(3), [task(1, slot=1), task(1, slot=2), task(1, slot=3)], id="each place only once"),
        pytest.param(service(force=1), CRASHES, id="forced since"),
        pytest.param(service(), [task(n, image="web:1") for n in range(5)], id="an earlier version failed"),
        pytest.param(service(2), [*CRASHES, task(20, "running", slot=2)], id="it runs elsewhere"),
    ],
)
def test_a_task_that_may_still_start_is_awaited(service: dict[str, Any], tasks: list[dict[str, Any]]) -> None:
    assert permanent_failure(service, tasks) == ""


def test_a_task_may_fail_while_another_service_has_just_started() -> None:
    """Most applications exit if their database is not up yet."""
    late = [task(70), task(77), task(84), AGAIN]
    fails_too = [task(80, of="worker"), task(83, "running", of="worker")]
    for database, others in ((task(20, "running", of="db"), True), (task(30, "running", of="db"), False)):
        assert (
            bool(permanent_failure(service(), late, all_tasks=lambda found=database: [*late, found, *fails_too]))
            is others
        )
    assert permanent_failure(service(), late, all_tasks=lambda: [task(3, "preparing", of="db")]) == ""


def test_a_task_that_keeps_completing_and_restarting_is_reported_as_a_one_shot() -> None:
    ends = [task(number, "complete") for number in (1, 8, 15)]
    message = permanent_failure(service(Condition="any"), ends, all_tasks=lambda: [task(14, "running", of="db")])
    assert message.startswith(
        "slot 1 on n1 ended 3 times in the same way: exit code 0; if it should run only once, set "
    )
    assert permanent_failure(service(Condition="on-failure"), ends) == ""


@pytest.mark.parametrize("policy", [{"Condition": "none"}, {"Condition": "on-failure", "MaxAttempts": 1}])
def test_a_failed_task_that_is_not_restarted_is_a_permanent_failure_at_once(policy: dict[str, Any]) -> None:
    assert permanent_failure(service(**policy), [task(1)]) == f"slot 1 on n1 is not started again: {EXIT_1}"
    assert permanent_failure(service(**policy), [task(1), AGAIN]) == ""
    assert permanent_failure(service(1, **policy), [task(1, slot=2), task(9, "running")]) == "", "it was scaled down"
    assert permanent_failure(service(2, **policy), [task(1, slot=2), task(9, "complete")]) != ""


def test_during_an_update_the_managers_handle_task_failures() -> None:
    updating = {**service(Condition="none"), "UpdateStatus": {"State": "updating"}}
    assert permanent_failure(updating, [task(1)]) == ""


UNHEALTHY = "dockerexec: unhealthy container"
KILLED_TWICE = [task(100, error=UNHEALTHY), task(200, error=UNHEALTHY), task(201, "ready")]


def test_a_second_slow_attempt_is_the_last() -> None:
    database = task(10, "running", of="db")

    failure = slow_failure(service(), KILLED_TWICE, all_tasks=lambda: [database])

    assert failure == f"slot 1 on n1 ended twice in the same way, last after 100 s: {UNHEALTHY}"


@pytest.mark.parametrize(
    ("service", "tasks"),
    [
        pytest.param(service(), KILLED_TWICE[1:], id="it was killed once"),
        pytest.param(service(), [task(10, error=UNHEALTHY), task(50, error=UNHEALTHY)], id="the attempts are fast"),
        pytest.param(service(Delay=90 * 10**9), KILLED_TWICE, id="only the restart delay is long"),
        pytest.param(service(), [task(100), *KILLED_TWICE[1:]], id="it has got further"),
        pytest.param(service(2), [*KILLED_TWICE, task(20, "running", slot=2)], id="it runs elsewhere"),
        pytest.param(service(), [*KILLED_TWICE, task(90, "running", of="db")], id="its database was late"),
        pytest.param(service(), [*KILLED_TWICE, task(1, "starting", of="db")], id="its database is starting"),
    ],
)
def test_a_third_attempt_is_awaited_while_it_may_help(service: dict[str, Any], tasks: list[dict[str, Any]]) -> None:
    own = [each for each in tasks if each["ServiceID"] == "web"]

    assert slow_failure(service, own, all_tasks=lambda: tasks) == ""


HOST_PORT = "host-mode port already in use on 2 nodes"
READY = [{"Status": {"State": "ready"}}] * 2


def unplaced(reason: str) -> dict[str, Any]:
    return {**task(1, "pending"), "NodeID": "", "Status": {"State": "pending", "Err": f"no suitable node ({reason})"}}


@pytest.mark.parametrize(
    ("reason", "update", "remedy"),
    [
        (HOST_PORT, "", "run fewer replicas, or more than 2 nodes"),
        (HOST_PORT, "updating", "start-first needs a spare node"),
        (f"scheduling constraints not satisfied on 1 node; {HOST_PORT}", "", "a volume limits them to one"),
        ("scheduling constraints not satisfied on 2 nodes", "", "change its constraints"),
        ("insufficient resources on 2 nodes", "", "lower the reservations"),
        ("unsupported platform on 2 nodes", "", "leave the service out"),
    ],
)
def test_a_task_without_a_node_gets_a_remedy(reason: str, update: str, remedy: str) -> None:
    web = {**service(3), "UpdateStatus": {"State": update}}
    web["Spec"]["UpdateConfig"] = {"Order": "start-first"}

    assert remedy in placement_failure(web, [unplaced(reason)], READY)


def test_a_task_may_wait_for_a_node_that_can_become_free() -> None:
    stopping = {**task(1, "running", of="other"), "DesiredState": "remove"}

    assert placement_failure(service(), [unplaced(HOST_PORT), stopping], READY) == ""
    assert placement_failure(service(), [unplaced(HOST_PORT)], [*READY, {"Status": {"State": "down"}}]) == ""
    reserving = {"RestartPolicy": {"Condition": "none"}, "Resources": {"Reservations": {"NanoCPUs": 1}}}
    job = {**task(1, "running", of="other"), "Spec": reserving}
    assert placement_failure(service(), [unplaced(f"{HOST_PORT}; insufficient resources on 1 node"), job], READY) == ""


def test_a_service_that_may_exit_frees_a_port_but_satisfies_no_constraint() -> None:
    web = service(Condition="on-failure")

    assert placement_failure(web, [unplaced(HOST_PORT)], READY) == ""
    assert "constraints" in placement_failure(web, [unplaced("scheduling constraints not satisfied on 2 nodes")], READY)


@pytest.mark.parametrize(
    ("machine", "availability", "remedy"),
    [
        (
            "the-machine-with-data",
            "drain",
            "own, and pins the service to n4 because only that node has the volume data",
        ),
        ("db1", "drain", "because that node stands in for the host db1: activate n4"),
        ("the-machine-with-data", "active", "change its constraints"),
    ],
)
def test_an_error_says_when_the_constraint_is_the_plugin_s(machine: str, availability: str, remedy: str) -> None:
    label = f"stands-in-for-{machine}"
    web = service()
    web["Spec"]["Labels"] = {"com.docker.stack.namespace": "shop"}
    web["Spec"]["TaskTemplate"]["Placement"] = {"Constraints": [f"node.labels.{label} == true"]}
    web["Spec"]["TaskTemplate"]["ContainerSpec"] = {"Mounts": [{"Type": "volume", "Source": "shop_data"}]}
    spec = {"Labels": {label: "true"}, "Availability": availability}
    nodes = [{**READY[0], "Spec": {}}, {**READY[0], "Spec": spec, "Description": {"Hostname": "n4"}}]

    assert remedy in placement_failure(web, [unplaced("scheduling constraints not satisfied on 1 node")], nodes)


@pytest.mark.parametrize(
    ("mounts", "availability", "is_explained"),
    [(["data"], "drain", True), (["data"], "active", False), ([], "drain", False)],
)
def test_an_error_names_the_volume_of_a_pin_by_host_name(mounts: list[str], availability: str, is_explained) -> None:
    web = service()
    web["Spec"]["TaskTemplate"]["Placement"] = {"Constraints": ["node.hostname==n4"]}
    web["Spec"]["TaskTemplate"]["ContainerSpec"] = {"Mounts": [{"Type": "volume", "Source": name} for name in mounts]}
    node = {**READY[0], "ID": "4", "Spec": {"Availability": availability}, "Description": {"Hostname": "n4"}}

    error = placement_failure(web, [unplaced("scheduling constraints not satisfied on 1 node")], [node])

    assert ("pinned to n4, and only that node has the volume data: activate n4" in error) == is_explained

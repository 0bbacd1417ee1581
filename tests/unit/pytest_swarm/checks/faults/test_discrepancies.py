"""The recovery check compares the managers' tasks with what is wanted, and with what each node does."""

import pytest

from pytest_swarm.checks.faults import discrepancies
from pytest_swarm.checks.faults.discrepancies import WantedService
from pytest_swarm.cluster.services.listening_ports import peers_at
from pytest_swarm.cluster.services.service_spec import NAMESPACE_LABEL, version_of_tasks

HEALED = 1_000_000_000
BEFORE = "2001-01-01T00:00:00Z"
AT_HEALING = "2001-09-09T01:46:40Z"
AFTER = "2002-01-01T00:00:00Z"


def template(image="app:2"):
    return {"ContainerSpec": {"Image": image}}


def task(slot, state="running", desired="running", image="app:2", created=BEFORE, error=""):
    return {
        "ID": f"t{slot}-{state}-{image}",
        "Slot": slot,
        "NodeID": f"id{slot}",
        "CreatedAt": created,
        "DesiredState": desired,
        "Status": {"State": state, "Err": error, "Timestamp": created},
        "Spec": template(image),
        "NetworksAttachments": [{"Addresses": [f"10.0.0.{slot}/24"]}],
    }


def web(*tasks, state="completed", mode=None):
    spec = {"Name": "web", "Mode": mode or {"Replicated": {"Replicas": 2}}, "TaskTemplate": template()}
    return WantedService({"Spec": spec, "UpdateStatus": {"State": state}}, tasks, {"id1": "n1", "id2": "n2"})


def messages(found):
    return [discrepancy.message for discrepancy in found]


def kinds(found):
    return [(discrepancy.aspect, discrepancy.is_surplus) for discrepancy in found]


WELL = web(task(1), task(2), task(2, "failed", "shutdown"))


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        (WELL, []),
        (web(task(1), task(2, image="app:1"), state="paused"), []),
        (web(task(1), task(2, image="app:1")), ["web.2 on n2: not of the service's version"]),
        (web(task(1), task(2), state="updating"), ["the update status of web is still updating"]),
        (web(task(1)), ["web has 1 running task in 1 slot, instead of 2"]),
        (web(task(1), task(1)), ["web has 2 running tasks in 1 slot, instead of 2"]),
        (web(task(1), task(2, "assigned")), ["web.2 on n2: wanted, but only assigned"]),
        (web(task(1), task(2, "ready", "ready")), ["web.2 on n2: wanted, but only ready"]),
        (web(task(1), task(2, desired="ready")), ["web.2 on n2: wanted, but only running"]),
        (web(task(1), mode={"Global": {}}), []),
        (web(task(1), task(1), mode={"Global": {}}), ["web has 2 running tasks in 1 slot, instead of 1"]),
        (web(task(1), task(2), task(2, desired="shutdown")), ["web.2 on n2: withdrawn, but still running"]),
    ],
)
def test_tasks(wanted, expected):
    assert messages(discrepancies.of_tasks(wanted)) == expected
    assert all(each.aspect == "tasks" for each in discrepancies.of_tasks(wanted))


@pytest.mark.parametrize(("slots", "more"), [((3, 2, 1), ""), ((4, 3, 2, 1), " and 1 more")])
def test_three_tasks_are_named(slots, more):
    assert web().named(map(task, slots)) == f"web.1 on n1, web.2 on n2, web.3 on no node{more}"
    assert web().named([task(0)]) == "web.global on no node"


def test_only_a_withdrawn_task_or_a_container_too_many_is_a_surplus():
    withdrawn = web(task(1), task(2, "assigned"), task(2, desired="shutdown"))

    assert kinds(discrepancies.of_tasks(withdrawn)) == [("tasks", False), ("tasks", True)]
    assert kinds(discrepancies.of_containers(WELL, "n2", ["orphan"])) == [("containers", False), ("containers", True)]
    assert kinds(discrepancies.of_dns(WELL, "n1", ["10.0.0.9"])) == [("dns", False), ("dns", False)]


def test_a_global_service_needs_a_task_on_each_active_node():
    wanted = web(task(1), mode={"Global": {}})

    assert messages(discrepancies.of_global_tasks(wanted, ["n1"])) == []
    assert messages(discrepancies.of_global_tasks(wanted, ["n1", "n2"])) == ["the global service web has no task on n2"]

    wanted.service["Spec"]["TaskTemplate"]["Placement"] = {"Constraints": ["node.role == manager"]}
    assert messages(discrepancies.of_global_tasks(wanted, ["n1", "n2"])) == []


@pytest.mark.parametrize(
    ("second", "is_excused"),
    [
        (task(2, "assigned"), False),
        (task(2, "failed", "shutdown"), False),
        (task(2, "failed", "shutdown", created=AFTER), True),
        (task(2, "complete", "shutdown", created=AFTER), True),
        (task(2, "failed", "shutdown", created=AT_HEALING), False),
        (task(2, "starting", image="app:broken"), True),
        (task(2, "ready", "ready", image="app:broken"), True),
        (task(2, "failed", "shutdown", image="app:broken"), False),
        (task(2, "pending", error="no suitable node (scheduling constraints not satisfied on 2 nodes)"), True),
    ],
)
def test_the_swarm_is_not_blamed_for_tasks_that_cannot_run_anyway(second, is_excused):
    obstacle = discrepancies.own_obstacle(web(task(1), second), {version_of_tasks(template())}, HEALED)

    assert (obstacle is not None) == is_excused


def test_containers():
    assert messages(discrepancies.of_containers(WELL, "n2", [task(2)["ID"]])) == []
    assert messages(discrepancies.of_containers(WELL, "n2", [task(2, "failed")["ID"]])) == [
        "web.2 on n2: listed as running, but without a container",
        "n2 runs 1 container of web without a task",
    ]


def test_dns():
    assert messages(discrepancies.of_dns(WELL, "n1", ["10.0.0.1", "10.0.0.2"])) == []
    assert messages(discrepancies.of_dns(WELL, "n1", ["10.0.0.1", "10.0.0.9"])) == [
        "on n1, tasks.web lacks web.2 on n2",
        "on n1, tasks.web has 10.0.0.9, where no task runs",
    ]


@pytest.mark.parametrize(
    ("arrived", "expected"),
    [
        ((4, 4), []),
        ((8, 0), ["port 80 of n1 sends no connection to web.2 on n2"]),
        ((4, 3), ["at port 80 of n1, 1 of 8 connections reached no task"]),
        ((3, 3), ["at port 80 of n1, 2 of 8 connections reached no task"]),
    ],
)
def test_ports(arrived, expected):
    counts = {each["ID"]: count for each, count in zip(WELL.running, arrived, strict=True)}

    assert messages(discrepancies.of_port(WELL, "port 80 of n1", WELL.running, 8, counts)) == expected


def test_a_connection_has_arrived_even_if_the_server_has_closed_it():
    tables = (
        "   0: 00000000:1F90 00000000:0000 0A 00000000:00000000\n"
        "   1: 0500000A:1F90 0200000A:C001 01 00000000:00000000\n"
        "   2: 0500000A:1F90 0200000A:C002 05 00000000:00000000\n"
        "   3: 0100007F:1F90 0100007F:C003 06 00000000:00000000\n"
        "   4: 0500000A:C004 0200000A:1538 01 00000000:00000000\n"
    )

    assert peers_at(tables, 8080) == {("0200000A", "C001"), ("0200000A", "C002")}


@pytest.mark.parametrize(
    ("image", "created", "expected"), [("app:2", AFTER, True), ("app:2", BEFORE, False), ("app:3", AFTER, False)]
)
def test_only_a_crash_of_their_own_version_after_the_faults_makes_tasks_unreliable(image, created, expected):
    wanted = web(task(1), task(2), task(2, "failed", "shutdown", image=image, created=created))

    assert discrepancies.have_failing_version(wanted, wanted.running, HEALED) is expected


KILLED = task(2, "failed", "shutdown", created=AFTER)


@pytest.mark.parametrize(
    ("policy", "tasks", "setting"),
    [
        ({"Condition": "none"}, [KILLED], "condition: none"),
        ({"Condition": "any", "MaxAttempts": 2}, [KILLED], "max_attempts: 2"),
        ({"Condition": "on-failure", "MaxAttempts": 2}, [KILLED], "max_attempts: 2"),
        ({"Condition": "on-failure"}, [task(2, "shutdown", "shutdown", created=AFTER)], "condition: on-failure"),
        ({"Condition": "on-failure"}, [KILLED, task(2, "starting")], None),
        ({"Condition": "none"}, [task(2, "complete", "shutdown", created=AFTER)], None),
        ({"Condition": "none"}, [task(2, "failed", "shutdown")], None),
        ({"Condition": "any"}, [KILLED], None),
        ({"Condition": "none", "MaxAttempts": 2}, [KILLED], "condition: none"),
        ({"Condition": "none"}, [task(2, "failed", "shutdown", created=AT_HEALING)], "condition: none"),
        ({"Condition": "none"}, [KILLED, task(2, "ready", "ready")], None),
        ({"Condition": "none"}, [KILLED, task(3)], None),
        ({"Condition": "none"}, [task(2, "failed", created=AFTER)], "condition: none"),
    ],
)
def test_an_empty_slot_names_its_restart_policy(policy, tasks, setting):
    wanted = web(task(1), *tasks)
    wanted.service["Spec"]["TaskTemplate"]["RestartPolicy"] = policy

    found = discrepancies.of_restart_policy(wanted, HEALED)

    assert messages(found) == [f"web has 1 of 2 replicas, and its restart_policy has {setting}"] * bool(setting)


@pytest.mark.parametrize(
    ("fields", "services"), [({}, ["web"]), ({"state": "updating"}, []), ({"mode": {"Global": {}}}, [])]
)
def test_an_empty_slot_of_a_settled_replicated_service_names_it_as_its_stack_does(fields, services):
    wanted = web(KILLED, **fields)
    wanted.service["Spec"] |= {"Name": "shop_web", "Labels": {NAMESPACE_LABEL: "shop"}}
    wanted.service["Spec"]["TaskTemplate"]["RestartPolicy"] = {"Condition": "none"}

    found = discrepancies.of_restart_policy(wanted, HEALED)

    assert [(each.aspect, each.service) for each in found] == [("tasks", name) for name in services]


@pytest.mark.parametrize(
    ("slots", "is_surplus"), [((1, 2, 2), True), ((1, 2, 3), True), ((1, 1), False), ((1,), False)]
)
def test_a_task_too_many_is_a_surplus_only_if_no_slot_is_empty(slots, is_surplus):
    assert [each.is_surplus for each in discrepancies.of_tasks(web(*map(task, slots)))] == [is_surplus]

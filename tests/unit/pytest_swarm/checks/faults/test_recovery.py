"""The recovery check reads every node of a scripted cluster, until all is as wanted or its time is up."""

from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.faults import recovery
from pytest_swarm.checks.faults.recovery import check_recovery, first_disturbance
from pytest_swarm.cluster.services.service_spec import version_of_tasks
from pytest_swarm.runtime.waiting import DeadlineExceeded
from tests.unit.pytest_swarm.checks.faults.healed_cluster import FAULT, HealedCluster, attached
from tests.unit.pytest_swarm.checks.faults.test_discrepancies import AFTER, HEALED, template, web

UPDATE = Operation.of(OperationKind.UPDATE, HEALED - 9, HEALED + 1)
DRAIN = Operation.of(OperationKind.DRAIN, HEALED - 7, HEALED - 6, subject="n2")


@pytest.fixture
def cluster(monkeypatch):
    cluster = HealedCluster(monkeypatch)
    cluster.operations += [UPDATE, FAULT]
    return cluster


def found(cluster):
    """Return the discrepancies, and what was not checked, after one comparison."""
    audit = check_recovery(cluster, 0, timeout=-1)
    return [f"{each.aspect}: {each.message}" for each in audit.discrepancies], list(audit.not_checked)


def test_a_swarm_that_is_as_wanted_has_recovered_at_once(cluster):
    audit = check_recovery(cluster, 0)

    assert (audit.seconds, audit.discrepancies, audit.not_checked) == (2, (), ())


@pytest.mark.parametrize(
    ("operations", "keywords", "is_checked"),
    [
        ([FAULT, UPDATE], {"after_drains": True}, False),
        ([FAULT, DRAIN], {}, False),
        ([FAULT, DRAIN], {"after_drains": True}, True),
    ],
)
def test_only_the_tests_own_faults_and_on_request_its_drains_need_a_check(cluster, operations, keywords, is_checked):
    cluster.operations = operations

    assert (check_recovery(cluster, 1, **keywords) is not None) is is_checked


def test_an_update_is_no_disturbance():
    assert first_disturbance([UPDATE, FAULT, DRAIN]) == DRAIN.started


def test_the_check_waits_for_a_late_node(cluster):
    def sleep(seconds):
        cluster.now += seconds
        cluster.dns["n2"] = cluster.dns["n1"] if cluster.now > HEALED + 40 else []

    cluster.dns["n2"] = []
    recovery.time.sleep = sleep

    audit = check_recovery(cluster, 0)

    assert (audit.seconds, audit.discrepancies) == (42, ())


def test_the_check_gives_up_after_its_timeout(cluster):
    cluster.dns["n2"] = []

    audit = check_recovery(cluster, 0, timeout=20)

    assert (audit.seconds, audit.count) == (27, 1)


@pytest.mark.parametrize("is_grouped", [False, True])
def test_a_fault_that_cannot_be_healed_is_a_discrepancy(cluster, is_grouped):
    def heal():
        error = DeadlineExceeded("n2 to start", 60, "it is down")
        raise ExceptionGroup("faults", [error]) if is_grouped else error

    cluster.heal = heal

    ((message,), _) = found(cluster)
    assert message.startswith("nodes: ")
    assert "n2 to start" in message


def test_a_swarm_that_cannot_be_read_has_not_recovered(cluster):
    def refuse():
        raise ConnectionRefusedError("no leader")

    cluster.api.nodes = refuse

    assert found(cluster) == (["nodes: the swarm could not be read: no leader"], [])


@pytest.mark.parametrize(
    ("view", "value", "expected"),
    [
        ("dns", [], "dns: on n2, tasks.web lacks web.1 on n1, web.2 on n2"),
        ("containers", ["orphan", attached(2)["ID"]], "containers: n2 runs 1 container of web without a task"),
        ("routes", [attached(1)["ID"]], "ports: port 80 of n2 sends no connection to web.2 on n2"),
        (
            "routes",
            [attached(1)["ID"], attached(2)["ID"], None],
            "ports: at port 80 of n2, 2 of 8 connections reached no task",
        ),
    ],
)
def test_each_view_of_each_node_is_compared(cluster, view, value, expected):
    getattr(cluster, view)["n2"] = value

    assert found(cluster) == ([expected], [])


def test_the_dns_of_a_node_without_a_container_is_not_checked(cluster):
    cluster.containers["n2"] = []

    assert found(cluster) == (
        ["containers: web.2 on n2: listed as running, but without a container"],
        ["DNS for web on n2, where no container could ask"],
    )


def test_the_ingress_network_has_no_dns(cluster):
    cluster.dns["n2"] = []
    for task in cluster.tasks:
        task["NetworksAttachments"][0]["Network"]["Spec"]["Ingress"] = True

    assert found(cluster) == ([], [])


def test_the_nodes_are_compared_only_once_the_tasks_are_as_wanted(cluster):
    cluster.tasks[1] = attached(2, "assigned")

    assert found(cluster) == (["tasks: web.2 on n2: wanted, but only assigned"], [])


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, ["tasks: the global service web has no task on n3"]),
        ({"Status": {"State": "down"}}, []),
        ({"Spec": {"Availability": "drain"}}, []),
    ],
)
def test_a_global_service_needs_a_task_on_each_ready_and_active_node(cluster, change, expected):
    cluster.web["Spec"]["Mode"] = {"Global": {}}
    cluster.listed_nodes.append(cluster.listed_nodes[0] | {"ID": "id3", "Description": {"Hostname": "n3"}} | change)

    assert found(cluster) == (expected, [])


@pytest.mark.parametrize(
    ("name", "tasks", "discrepancies"),
    [
        ("removed", [], 1),
        ("other", [attached(1), attached(2, "failed", "shutdown", created=AFTER)], 1),
        ("other", [attached(1), attached(2, "assigned")], 2),
    ],
    ids=["removed", "crashing", "with a waiting task"],
)
def test_one_service_does_not_end_the_check_of_the_next(cluster, name, tasks, discrepancies):
    cluster.services.insert(0, Fake(id=name, tasks=lambda: tasks, transitions=(), is_declared_one_shot=False))
    cluster.api.services = lambda: [cluster.web | {"ID": "other"}, cluster.web]
    cluster.dns["n2"] = []

    assert len(found(cluster)[0]) == discrepancies


@pytest.mark.parametrize("condition", ["none", "any"])
def test_the_tasks_of_a_later_service_add_to_the_discrepancies(cluster, condition):
    tasks = [attached(1), attached(2, "failed", "shutdown") | {"Status": {"State": "failed", "Timestamp": AFTER}}]
    other = web().service | {"ID": "other"}
    other["Spec"]["TaskTemplate"]["RestartPolicy"] = {"Condition": condition}
    cluster.services.append(Fake(id="other", tasks=lambda: tasks, transitions=(), is_declared_one_shot=False))
    cluster.api.services = lambda: [cluster.web, other]
    cluster.dns["n2"] = []

    discrepancies, _ = found(cluster)

    assert [each.partition(":")[0] for each in discrepancies[:2]] == ["dns", "tasks"]


def test_a_version_that_crashes_by_itself_is_not_checked(cluster):
    cluster.tasks.append(attached(2, "failed", "shutdown", created=AFTER))
    cluster.dns["n2"] = []

    assert found(cluster) == ([], ["web, because its running tasks may crash at any time"])


@pytest.mark.parametrize(("state", "is_proven"), [("running", True), ("starting", False)])
def test_a_waiting_task_counts_only_if_its_version_has_run(cluster, state, is_proven):
    cluster.tasks[:] = [attached(slot, "assigned") for slot in (1, 2)]
    cluster.containers = {"n1": [], "n2": []}
    cluster.services[0].transitions = [Fake(version=version_of_tasks(template()), state=state)]

    discrepancies, not_checked = found(cluster)

    assert len(discrepancies) == is_proven
    assert not_checked == ["the tasks of web, because its version has never run"] * (not is_proven)


@pytest.mark.parametrize(("is_one_shot", "settings", "seconds"), [(False, ["condition: none"], 17), (True, [], 2)])
def test_a_slot_that_its_policy_leaves_empty_gets_a_short_wait(cluster, is_one_shot, settings, seconds):
    cluster.web["Spec"]["TaskTemplate"]["RestartPolicy"] = {"Condition": "none"}
    cluster.services[0].is_declared_one_shot = is_one_shot
    cluster.tasks[1] = attached(2, "failed", "shutdown") | {"Status": {"State": "failed", "Timestamp": AFTER}}
    cluster.containers["n2"] = []
    cluster.dns["n1"] = ["10.0.0.1"]
    cluster.routes = dict.fromkeys(cluster.routes, cluster.containers["n1"])

    audit = check_recovery(cluster, 0)

    assert ([each.restart_policy for each in audit.discrepancies], audit.seconds) == (settings, seconds)


@pytest.mark.parametrize(("mode", "discrepancies"), [("host", 0), ("ingress", 2)])
def test_a_host_port_leads_only_to_its_nodes_tasks(cluster, mode, discrepancies):
    cluster.port["PublishMode"] = mode
    cluster.routes = cluster.containers

    assert len(found(cluster)[0]) == discrepancies


@pytest.mark.parametrize(
    ("port", "engine", "obstacle"),
    [
        ({"Protocol": "udp"}, "docker", "it is no fixed TCP port"),
        ({"PublishedPort": 0}, "docker", "it is no fixed TCP port"),
        ({"TargetPort": 9000}, "docker", "a task does not listen on it"),
        ({}, "orchestrator", "the HTTP ingress connects to a task only for a request"),
    ],
)
def test_a_port_that_cannot_be_checked_does_not_excuse_the_next(cluster, port, engine, obstacle):
    first = cluster.port | {"PublishedPort": 81} | port
    cluster.web["Endpoint"]["Ports"].insert(0, first)
    cluster.web["Spec"]["Labels"] = {"swarm.ingress.81": "http"}
    cluster.port["PublishMode"] = "host"
    cluster.engine.name = engine
    cluster.routes = cluster.containers | {"n2": []}

    assert found(cluster) == (
        ["ports: port 80 of n2 sends no connection to web.2 on n2"],
        [f"port {first['PublishedPort']} of web, because {obstacle}"],
    )


@pytest.mark.parametrize(("limit", "is_checked"), [(2, True), (1, False)])
def test_the_ports_of_a_large_service_are_not_checked(cluster, monkeypatch, limit, is_checked):
    monkeypatch.setattr(recovery, "_MAX_TASKS", limit)
    cluster.routes["n2"] = []

    assert tuple(map(bool, found(cluster))) == (is_checked, not is_checked)

"""Faults are injected, tracked and healed correctly, however they end."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.faults import fault
from pytest_swarm.cluster.faults import faults as faults_module
from pytest_swarm.cluster.faults.faults import Faults
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.unit.pytest_swarm.cluster.faults.fake_cluster import FakeCluster


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster()


@pytest.fixture
def faults(cluster: FakeCluster) -> Faults:
    return cluster.faults


def test_a_fault_lasts_as_long_as_its_block(cluster: FakeCluster) -> None:
    with cluster.kill("n2") as fault:
        assert cluster.actions == ["n2 silenced", "n2 killed"]
        assert cluster.operations == [Operation("n2 killed", fault.started, math.inf, is_fault=True, killed=("n2",))]
        assert cluster.nodes[1].is_down

    assert cluster.actions[2] == "n2 started"
    assert cluster.operations == [Operation("n2 killed", fault.started, fault.finished, is_fault=True, killed=("n2",))]
    assert not cluster.nodes[1].is_down
    assert cluster.waits == 1


def test_the_return_of_a_node_is_reported(cluster: FakeCluster) -> None:
    seen = []
    cluster.faults.on_node_return = lambda: seen.append(cluster.nodes[1].is_down)

    cluster.kill("n2").heal()

    assert seen == [False]


def test_a_kill_records_the_services_that_no_living_node_runs(cluster: FakeCluster) -> None:
    cluster.nodes[0].services = ("web", "db")
    cluster.nodes[1].services = ("web", "web")

    assert cluster.kill("n1").operation.stranded == ("db",)
    assert cluster.kill("n2").operation.stranded == ("web",)
    assert cluster.killed_nodes.names == {"n1", "n2"}
    cluster.heal()
    assert not cluster.killed_nodes.names


def test_the_node_of_a_service_stays_dead_until_its_tasks_have_moved(cluster: FakeCluster) -> None:
    def tasks() -> list[dict[str, Any]]:
        node = "n4" if "polled" in cluster.actions else "n3"
        cluster.actions.append("polled")
        return [{"ServiceID": "web", "NodeID": f"id of {node}", "DesiredState": "running", "Status": running}]

    running = {"State": "running"}
    cluster.api.tasks = tasks
    cluster._wait_at_rest = lambda timeout: cluster.actions.append("converged")

    fault = cluster.lose_node_of(SimpleNamespace(name="web", nodes=lambda: ["n3", "n4"]))

    assert (fault.node.name, fault.is_active) == ("n3", False)
    assert cluster.actions[1:5] == ["n3 killed", "polled", "polled", "n3 started"]
    assert cluster.actions[-1] == "converged"
    with pytest.raises(ValueError, match="web has no running task"):
        cluster.lose_node_of(SimpleNamespace(name="web", nodes=list))


def test_a_block_that_fails_still_heals(cluster: FakeCluster, faults: Faults) -> None:
    with pytest.raises(AssertionError), cluster.isolate("n1"):
        raise AssertionError

    assert sorted(cluster.actions[-4:]) == ["n1 rejoined", "n2 rejoined", "n3 rejoined", "n4 rejoined"]
    assert faults.active == ()


def test_the_cluster_is_waited_for_once_all_is_healed(cluster: FakeCluster, faults: Faults) -> None:
    first, second = cluster.kill("n1"), cluster.kill("n2")
    first.heal()
    assert cluster.waits == 0

    second.heal()
    second.heal()
    faults.heal()

    assert cluster.waits == 1
    assert cluster.actions.count("n2 started") == 1


def test_healing_continues_after_a_fault_that_cannot_be_healed(cluster: FakeCluster, faults: Faults) -> None:
    broken = cluster.nodes[3].container
    broken.refuses = "started"
    cluster.kill("n4")
    cluster.pause("n2")

    with pytest.raises(ExceptionGroup) as caught:
        faults.heal()

    assert [str(error) for error in caught.value.exceptions] == ["n4 cannot be started"]
    assert [fault.name for fault in faults.active] == ["n4 killed"]
    assert "n2 resumed" in cluster.actions
    broken.refuses = ""
    faults.heal()
    assert faults.active == ()


def test_a_node_whose_processes_are_just_starting_is_paused_a_moment_later(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    container = cluster.nodes[1].container
    pause, refusals = container.pause, iter(["unable to freeze: unknown"] * 2)

    def pause_at_last() -> None:
        for refusal in refusals:
            raise APIError("500", explanation=refusal)
        pause()

    monkeypatch.setattr(container, "pause", pause_at_last)
    with cluster.pause("n2"):
        assert cluster.actions == ["n2 paused"]


def test_a_node_that_cannot_be_paused_is_not_down(
    cluster: FakeCluster, faults: Faults, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(reason: str) -> None:
        raise APIError("500", explanation=reason)

    container = cluster.nodes[1].container
    monkeypatch.setattr(container, "pause", lambda: refuse("no such container"))
    monkeypatch.setattr(container, "unpause", lambda: refuse("Container 1 is not paused"))
    with pytest.raises(APIError, match="no such container"):
        cluster.pause("n2")

    assert faults.active == ()
    assert not cluster.nodes[1].is_down


def test_a_fault_that_could_not_be_injected_is_not_active(cluster: FakeCluster, faults: Faults) -> None:
    cluster.nodes[0].container.refuses = "cut"

    with pytest.raises(RuntimeError, match="n1 cannot be cut"):
        cluster.partition("n1", "n2")

    assert faults.active == ()
    assert sorted(cluster.actions[-2:]) == ["n1 rejoined", "n2 rejoined"]


def test_a_fault_ends_at_its_limit(cluster: FakeCluster, faults: Faults) -> None:
    fault = cluster.pause("n3", limit=0.05)

    wait_until(
        lambda: NotYet("in force") if fault.is_active else Done(None), what="the limit", timeout=5, interval=0.01
    )

    assert "n3 resumed" in cluster.actions
    assert faults.active == ()


def test_a_fault_that_ends_at_its_limit_logs_no_warning(cluster: FakeCluster, caplog: pytest.LogCaptureFixture) -> None:
    paused = cluster.pause("n3", limit=60)

    with caplog.at_level("WARNING"):
        paused._expire(60)

    assert (paused.is_active, caplog.records) == (False, [])


def test_a_node_gets_the_rules_it_missed_while_it_was_down(cluster: FakeCluster) -> None:
    killed = cluster.kill("n2")
    cluster.partition("n1", "n2")
    assert cluster.actions == ["n2 silenced", "n2 killed", "n1 cut"]

    killed.heal()

    assert cluster.actions[-2:] == ["n2 started", "n2 cut"]


def test_two_partitions_of_a_node_are_healed_independently(cluster: FakeCluster) -> None:
    first = cluster.partition("n1", "n2")
    cluster.partition("n1", "n3")
    cluster.actions.clear()

    first.heal()

    assert sorted(cluster.actions) == ["n1 cut", "n2 rejoined"]


def test_a_restart_ends_an_active_kill(cluster: FakeCluster) -> None:
    killed = cluster.kill("n1")
    assert cluster.restart("n1") is killed

    cluster.restart("n1")

    assert [action for action in cluster.actions if action.startswith("n1")] == [
        "n1 silenced", "n1 killed", "n1 started", "n1 rejoined",
        "n1 silenced", "n1 killed", "n1 started", "n1 rejoined",
    ]  # fmt: skip


def test_the_leader_is_the_current_one(cluster: FakeCluster) -> None:
    with cluster.kill_leader() as fault:
        assert fault.node is cluster.leader

    assert cluster.operations[0].name == "leader n2 killed"


def test_managers_with_a_majority_are_preferred(cluster: FakeCluster, faults: Faults) -> None:
    cluster.isolate("n1")
    cluster.kill("n2")

    assert [node.name for node in faults.usable_managers()] == ["n1", "n3"]


def test_a_killed_process_has_recovered_when_a_new_one_runs(cluster: FakeCluster) -> None:
    container: Any = cluster.nodes[0].container
    with cluster.kill_engine("n1") as fault:
        assert cluster.actions == ["n1 process got -KILL"]
        assert cluster.nodes[0].is_down

    assert container.process == 101
    assert fault.name == "engine of n1 killed"
    assert not cluster.nodes[0].is_down


def test_a_node_without_its_engine_is_cut_off_and_rejoined(cluster: FakeCluster, faults: Faults) -> None:
    """The network is healed first, while the engine is still down."""
    cluster.kill_engine("n1")
    cluster.isolate("n1")
    assert "n1 cut" in cluster.actions

    faults.heal()

    assert [action for action in cluster.actions if action.startswith("n1")][-1] == "n1 rejoined"


def test_a_full_disk_is_emptied(cluster: FakeCluster) -> None:
    with cluster.fill_disk("n3"):
        assert not cluster.nodes[2].is_down

    assert cluster.actions == ["n3 mountpoint --quiet /state", "n3 /state filled", "n3 /state/filler removed"]


def test_a_daemon_is_started_again_before_its_clock_jumps_for_the_first_time(cluster: FakeCluster) -> None:
    with cluster.skew_clock("n1", 90):
        pass
    cluster.skew_clock("n1", -1.5)

    assert cluster.actions == [
        "n1 clock +0.000000s",
        "n1 process got -TERM",
        "n1 clock +90.000000s",
        "n1 clock +0.000000s",
        "n1 clock -1.500000s",
    ]


def test_a_disk_is_emptied_once_its_node_is_back(cluster: FakeCluster, faults: Faults) -> None:
    disk = cluster.fill_disk("n1")
    cluster.kill("n1")
    with pytest.raises(ValueError, match="n1 is down"):
        disk.heal()

    faults.heal()

    assert cluster.actions[-1] == "n1 /state/filler removed"


def test_a_limit_that_passes_while_the_node_is_down_holds_once_it_is_back(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fault, "OVERDUE_SECONDS", 0.01)
    disk = cluster.fill_disk("n1", limit=60)
    killed = cluster.kill("n1")
    disk._timer.function(60)  # type: ignore[union-attr]
    assert disk.is_active

    killed.end()

    wait_until(lambda: NotYet("in force") if disk.is_active else Done(None), what="the limit", timeout=5, interval=0.01)
    assert cluster.actions[-1] == "n1 /state/filler removed"


def test_a_partition_applies_before_a_restarted_node_responds(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(faults_module, "prepare_node", lambda node, _: cluster.actions.append(f"{node.name} responds"))
    killed = cluster.kill("n2")
    cluster.isolate("n2")
    cluster.actions.clear()

    killed.heal()

    assert cluster.actions == ["n2 started", "n2 cut", "n2 responds"]


def test_faults_that_docker_does_not_support_are_refused(cluster: FakeCluster) -> None:
    cluster.engine.name = "docker"

    with pytest.raises(ValueError, match="use kill_engine"):
        cluster.kill_swarmd("n1")
    with pytest.raises(ValueError, match="cannot be skewed"):
        cluster.skew_clock("n1", 5)


@pytest.mark.parametrize(
    ("inflict", "reason"),
    [
        (lambda cluster: cluster.kill("n2"), "n2 is down: n2 killed"),
        (lambda cluster: cluster.pause("n2"), "n2 is down: n2 killed"),
        (lambda cluster: cluster.resume("n2"), "n2 is not paused"),
        (lambda cluster: cluster.kill("n1", limit=0.0), "needs a limit"),
        (lambda cluster: cluster.partition("n1", ["n3", "n1"]), "both sides"),
        (lambda cluster: cluster.drop(0.00004, "n1"), "at least 0.0001 and at most 100"),
    ],
)
def test_invalid_faults_are_refused(
    cluster: FakeCluster, faults: Faults, inflict: Callable[[FakeCluster], object], reason: str
) -> None:
    cluster.kill("n2")

    with pytest.raises(ValueError, match=reason):
        inflict(cluster)

    assert cluster.actions == ["n2 silenced", "n2 killed"]
    assert len(faults.active) == 1


def test_a_quorum_is_lost_with_most_managers_until_a_limit_heals_one(cluster: FakeCluster) -> None:
    with cluster.kill("n1"), cluster.kill("n4"):
        assert cluster.faults.quorum_obstacle(30) == ""
        assert "a node is down: heal a fault first (n1 killed, n4 killed)" in cluster.faults.readiness_obstacle(30)
        with cluster.pause("n2"):
            assert "no quorum, which needs 2 of 3 managers" in cluster.faults.quorum_obstacle(30)
            assert cluster.faults.quorum_obstacle(120) == ""


def test_a_partition_costs_the_quorum_only_if_no_side_has_a_majority(cluster: FakeCluster) -> None:
    with cluster.isolate("n1"):
        assert cluster.faults.quorum_obstacle(30) == ""
        with cluster.partition("n2", "n3"):
            assert "no quorum" in cluster.faults.quorum_obstacle(30)


def test_another_thread_may_restore_the_quorum(cluster: FakeCluster) -> None:
    seen_by_other: list[str] = []
    with cluster.kill("n1"), cluster.kill("n2") as second:
        waiter = threading.Thread(target=lambda: seen_by_other.append(cluster.faults.quorum_obstacle(30)), daemon=True)
        waiter.start()
        waiter.join()
        healer = threading.Timer(30, second.heal)
        healer.start()
        seen_by_injector = cluster.faults.quorum_obstacle(30)
        healer.cancel()

    assert (seen_by_other, seen_by_injector) == ([""], "")

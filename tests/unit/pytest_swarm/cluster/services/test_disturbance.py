"""A function disturbs the update of a service or a stack at a chosen moment."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from unittest import mock

import pytest

from pytest_swarm import BadArgument, OperationFailed, Steps
from pytest_swarm.analysis.phases import images_in_service
from pytest_swarm.cluster.faults.fault import Fault, Kind
from pytest_swarm.cluster.images.content import ResolvedImage
from pytest_swarm.cluster.services.disturbance import is_taking_step
from pytest_swarm.runtime import clock
from pytest_swarm.stack import under_load
from pytest_swarm.stack.stack import Stack
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm
from tests.unit.pytest_swarm.rolling_swarm import BROKEN, RollingSwarm

OLD = ("shop:1", "running")
NEW = ("shop:2", "running")
SLOTS_AT = {
    "submitted": [OLD, OLD],
    "starting": [("shop:2", "starting"), OLD],
    "between-batches": [NEW, OLD],
    "monitoring": [NEW, NEW],
}


@pytest.fixture
def memory(monkeypatch):
    monkeypatch.setattr("pytest_swarm.cluster.services.waits._POLL_SECONDS", 0.0)
    monkeypatch.setattr("pytest_swarm.cluster.services.hold._POLL_SECONDS", 0.0)
    monkeypatch.setattr("pytest_swarm.cluster.services.convergence._TASK_POLL_SECONDS", 0.0)
    monkeypatch.setattr(under_load, "AFTER_SECONDS", 0.0)
    with RollingSwarm() as memory:
        yield memory


@pytest.fixture
def web(memory):
    return memory.add("web", replicas=2)


def names(memory):
    return [operation.name for operation in memory.operations]


def add_load(service):
    """Return a list that receives the states which a release reports to the load."""
    states = []
    load = mock.MagicMock(service=service, on_state=lambda release, state: states.append(state))
    service.cluster.running_loads.append(load)
    return states


@pytest.mark.parametrize("when", SLOTS_AT)
def test_the_function_is_called_once_at_its_moment(memory, web, when):
    seen = []

    operation = web.update("shop:2", during=lambda: seen.append(memory.api.wanted("web")), when=when)

    assert seen == [SLOTS_AT[when]]
    assert memory.api.wanted("web") == [NEW, NEW]
    assert (operation.missed_moment, operation.is_superseded) == ("", False)


def test_each_image_is_provided_before_its_update_starts(memory, web, monkeypatch):
    calls = []

    def provide(image):
        calls.append((clock.now(), is_taking_step()))
        return ResolvedImage(f"shop:{image.name}")

    monkeypatch.setattr(web.cluster, "_provide_image", provide)

    operation = web.update(Path("2"), during=lambda: web.update(Path("3")))

    assert [is_in_step for _, is_in_step in calls] == [False, True]
    assert calls[0][0] <= operation.started
    assert memory.api.wanted("web") == [("shop:3", "running")] * 2


def test_each_change_that_has_converged_is_verified(web, monkeypatch):
    verified = []
    monkeypatch.setattr(web.cluster, "_verify_image", lambda goal: verified.append((goal.image, goal.is_rollback)))

    web.update("shop:2")
    web.rollback(wait=False)
    web.wait_converged()
    web.update("shop:2", during=lambda: web.update("shop:3"))

    assert verified == [("shop:2", False), ("shop:1", True), ("shop:3", False)]


def test_only_a_local_cluster_builds_a_folder(web):
    with pytest.raises(BadArgument, match="only on a local cluster: push the image"):
        web.update(Path("shop"))


def test_an_update_of_a_setting_has_moments_too(memory, web):
    seen = []

    web.update(env={"POOL": "5"}, during=lambda: seen.append(memory.api.wanted("web")), when="starting")

    assert seen == [[("shop:1", "starting"), OLD]]


def test_the_update_outlasts_an_election_and_then_heals_the_fault(memory, web):
    healed = []

    def kill_leader():
        memory.api.failing_lookups = 20
        return Fault(mock.Mock(), Kind.KILLED, "n1 killed", [], lambda: healed.append(names(memory)))

    web.update("shop:2", during=kill_leader, when="starting")

    assert healed == [["update"]]
    assert memory.api.wanted("web") == [NEW, NEW]


def test_a_fault_is_healed_after_a_failed_update(web):
    fault = Fault(mock.Mock(), Kind.KILLED, "n1 killed", [], lambda: None)

    with pytest.raises(OperationFailed, match="paused"):
        web.update(BROKEN, during=lambda: fault)

    assert not fault.is_active


def test_after_a_scaling_the_update_goes_on(memory, web):
    operation = web.update("shop:2", during=lambda: web.scale(3), when="starting")

    assert memory.api.wanted("web") == [NEW] * 3
    assert names(memory) == ["scale 2 to 3", "update"]
    assert not operation.is_superseded
    assert images_in_service(memory.operations, "web") == {"shop:1", "shop:2"}


def test_a_new_policy_does_not_supersede_the_update(memory, web):
    def hurry():
        web.reconfigure(lambda spec: spec | {"UpdateConfig": {"Parallelism": 2}})

    assert not web.update("shop:2", during=hurry).is_superseded
    assert memory.api.wanted("web") == [NEW, NEW]


def test_a_second_update_supersedes_the_first(memory, web):
    operation = web.update("shop:2", during=lambda: web.update("shop:3"), when="starting")

    assert memory.api.wanted("web") == [("shop:3", "running")] * 2
    assert (operation.is_superseded, operation.has_failed) == (True, False)
    assert images_in_service(memory.operations, "web") == {"shop:1", "shop:3"}


@pytest.mark.parametrize("change", [{"image": "shop:2"}, {"env": {"POOL": "5"}}, {"image": "shop:2", "hold": 0.01}])
def test_a_rollback_supersedes_the_update(memory, web, change):
    before = web.inspect()["Spec"]

    operation = web.update(**change, during=web.rollback, when="monitoring")

    assert web.inspect()["Spec"] == before
    assert memory.api.wanted("web") == [OLD, OLD]
    assert names(memory) == ["rollback", "update"]
    assert operation.is_superseded


def test_an_automatic_rollback_during_the_function_fails_the_update(memory, web):
    def take_long():
        for _ in range(10):
            memory.api.step()

    with pytest.raises(OperationFailed, match="rollback_completed"):
        web.update(BROKEN, failure_action="rollback", during=take_long)


def test_a_rollback_by_the_swarm_after_a_scaling_is_awaited_as_a_failure(memory, web):
    original = web.inspect()["Spec"]

    def roll_back():
        memory.api.by_name["web"].update(Spec=original, UpdateStatus={"State": "rollback_started"})

    steps = Steps(lambda: web.scale(3, wait=False), roll_back, may_fail=True)
    operation = web.update("shop:2", during=steps, when="between-batches")

    assert (operation.has_failed, operation.is_superseded) == (True, False)
    assert web.inspect()["UpdateStatus"]["State"] == "rollback_completed"


def test_a_scaling_does_not_hide_an_earlier_rollback_by_the_swarm(memory, web):
    steps = Steps(*[memory.api.step] * 10, lambda: web.scale(3, wait=False))

    with pytest.raises(OperationFailed, match="the swarm rolled back the update of web"):
        web.update(BROKEN, failure_action="rollback", during=steps, timeout=5)


def test_a_failure_of_the_inner_call_fails_both_operations(memory, web):
    with pytest.raises(OperationFailed, match="paused"):
        web.update(BROKEN, during=lambda: web.scale(3), when="starting")

    assert names(memory) == ["failed scale 2 to 3", "failed update"]
    assert memory.operations[-1].missed_moment == ""


def test_the_moment_is_awaited_after_the_hold(memory, web):
    seen = []

    web.update("shop:2", hold=0.01, during=lambda: seen.append(memory.api.wanted("web")), when="starting")

    assert seen == [[NEW, ("shop:2", "starting")]]


def test_an_update_that_fails_first_has_missed_the_moment(memory, web):
    with pytest.raises(OperationFailed, match="paused"):
        web.update(BROKEN, during=pytest.fail, when="monitoring")

    assert memory.operations[-1].missed_moment == "monitoring"


@pytest.mark.parametrize("is_release", [False, True])
@pytest.mark.parametrize("has_load", [False, True])
def test_a_missed_moment_is_a_warning_unless_a_load_reports_it(is_release, has_load, recwarn):
    with MemorySwarm() as memory:
        web = memory.add("web")
        update = Stack("shop", {"web": web}).release if is_release else web.update
        if has_load:
            add_load(web)

        update("shop:2", during=pytest.fail, when="starting")

    assert memory.operations[-1].missed_moment == "starting"
    warned = [warning.filename for warning in recwarn if "healthcheck" in str(warning.message)]
    assert warned == ([] if has_load else [__file__])


@pytest.mark.parametrize("keywords", [{"when": "starting"}, {"when": "submitted"}, {"when": "soon", "during": print}])
def test_a_wrong_moment_is_refused_before_any_change(memory, web, keywords):
    stack = Stack("shop", {"web": web})

    with pytest.raises(BadArgument, match="when"):
        web.update("shop:2", **keywords)
    with pytest.raises(BadArgument, match="when"):
        stack.release("shop:2", migrate="migrate", **keywords)
    with pytest.raises(BadArgument, match="when"):
        stack.prepare_release("shop:2").update(**keywords)

    assert memory.operations == []


def test_in_a_release_the_first_service_to_reach_the_moment_counts(memory, web):
    stack = Stack("shop", {"web": web, "worker": memory.add("worker")})
    states = add_load(web)
    seen = []

    stack.release("shop:2", during=lambda: seen.append(memory.api.wanted("web")), when="monitoring")

    assert seen == [[NEW, OLD]]
    assert states[-1] == "new"


def test_a_release_that_is_rolled_back_meanwhile_never_reports_the_new_state(memory, web):
    stack = Stack("shop", {"web": web})
    states = add_load(web)

    stack.release("shop:2", during=stack.rollback, when="between-batches")

    assert memory.api.wanted("web") == [OLD, OLD]
    assert names(memory) == ["rollback", "update"]
    assert set(states) == {"old", "rolled-back"}


def test_a_release_waits_for_the_services_that_were_not_superseded(memory, web):
    stack = Stack("shop", {"web": web, "worker": memory.add("worker", replicas=4)})
    states = add_load(web)

    stack.release("shop:2", during=web.rollback, when="starting")

    assert memory.api.wanted("web") == [OLD, OLD]
    assert memory.api.wanted("worker") == [NEW] * 4
    assert "new" not in states


def test_a_rollback_during_a_release_removes_its_new_service(memory, web):
    prepared = Stack("shop", {"web": web}).prepare_release("shop:2")
    release = dataclasses.replace(prepared, changes={}, added={"cache": web.inspect()["Spec"] | {"Name": "cache"}})

    with mock.patch("pytest_swarm.cluster.existing.ExistingService.remove"):
        operation = release.update(during=release.rollback)

    assert operation.is_superseded
    assert "cache" not in release.services

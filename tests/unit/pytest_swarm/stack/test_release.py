"""Prepares and applies releases on a swarm in memory."""

from __future__ import annotations

import contextlib
import threading
import time
from typing import Any

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.release import combined
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.plan import plan_stack
from pytest_swarm.cluster.services.service_spec import pinned_image_of
from pytest_swarm.stack.preparation import prepare
from pytest_swarm.stack.release import MigrationFailed
from pytest_swarm.stack.release_plan import ReleaseRequest
from pytest_swarm.stack.stack import Stack
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm, set_state
from tests.unit.pytest_swarm.verdicts import figures


def test_a_service_rolls_back_to_its_specification_before_a_held_release() -> None:
    with MemorySwarm() as swarm:
        web = swarm.add("web", replicas=2)
        before = web.inspect()["Spec"]
        Stack("shop", {"web": web}).release("shop:2", hold=0.01)

        web.rollback()

        assert web.inspect()["Spec"] == before


def test_a_young_service_that_is_restarted_on_failure_may_be_one_shot() -> None:
    with MemorySwarm() as swarm:
        services = {"web": swarm.add("web"), "migrate": swarm.add("migrate", restart="on-failure")}
        exiting = threading.Timer(0.1, set_state, [swarm.api.all_tasks[-1], "complete"])
        exiting.start()

        release = Stack("shop", services).prepare_release("shop:2")
        exiting.join()

        assert [each.name for each in release.migrations] == ["migrate"]


def test_an_older_service_costs_no_wait_and_its_later_exit_is_noticed() -> None:
    with MemorySwarm() as swarm:
        services, began = {"web": swarm.add("web"), "slow": swarm.add("slow", restart="on-failure")}, time.monotonic()
        set_state(swarm.api.all_tasks[-1], "running", age=60)

        release = Stack("shop", services).prepare_release(update={"web": "shop:2"})
        set_state(swarm.api.all_tasks[-1], "complete")

        assert time.monotonic() - began < 5
        assert [each.severity for each in release.audit().findings()] == ["unproven"]


def test_a_changed_service_without_replicas_gets_a_caveat() -> None:
    with MemorySwarm() as swarm:
        stack = Stack("shop", {"web": swarm.add("web"), "migrate": swarm.add("migrate", replicas=0)})

        with pytest.warns(UserWarning, match="migrate has 0 replicas, .* with migrate="):
            release = stack.release("shop:2")

        assert [each.severity for each in release.audit().findings()] == ["caveat"]


@pytest.mark.parametrize(
    ("update", "changes"),
    [({"worker": "shop:2"}, ["worker"]), ({"migrate": "shop:2"}, []), ({"migrate": "shop:1"}, ["web"])],
)
def test_a_service_with_its_new_image_is_left_out_if_another_changes(update: dict[str, str], changes) -> None:
    with MemorySwarm() as swarm:
        services = {name: swarm.add(name) for name in ("web", "worker")}
        services["migrate"] = swarm.add("migrate", restart="none", state="complete")

        release = Stack("shop", services).prepare_release(update={"web": "shop:1", **update})

        assert (release.main, list(release.changes)) == ("web", changes)


def test_a_release_of_only_the_migrations_database_has_one_update() -> None:
    bodies = {"web": {"image": "shop:1"}, "db": {"image": "db:1"}, "migrate": {"image": "shop:1"}}
    merged = Merged({"services": bodies}, depends_on={"migrate": {"db": {}}}, awaited=frozenset(["migrate"]))
    with MemorySwarm() as swarm:
        services = {"web": swarm.add("web"), "db": swarm.add("db", "db:1")}
        services["migrate"] = swarm.add("migrate", restart="none", state="complete")
        request = ReleaseRequest(updates={"db": "db:2", "migrate": "shop:2"}, service="web")
        release = prepare(swarm, services, request, plan_stack("shop", merged, "ingress"))
        swarm.api.next_states = ["running", "complete"]

        release.migrate()

        assert release.update() is swarm.operations[0]
        assert [operation.name for operation in swarm.operations] == ["update", "migration"]


@pytest.mark.parametrize("fails", [False, True])
def test_a_changed_dependency_is_updated_before_its_migration_and_is_rolled_back(fails: bool) -> None:
    bodies = {"web": {"image": "shop:1"}, "db": {"image": "db:1"}, "migrate": {"image": "shop:1"}}
    depends_on: Any = {"migrate": {"db": {}, "web": {}}}
    merged = Merged({"services": bodies}, depends_on=depends_on, awaited=frozenset(["migrate"]))
    with MemorySwarm() as swarm:
        services = {"web": swarm.add("web"), "db": swarm.add("db", "db:1")}
        services["migrate"] = swarm.add("migrate", restart="none", state="complete")
        request = ReleaseRequest(("shop:2", "db:2"), service="web")
        release = prepare(swarm, services, request, plan_stack("shop", merged, "ingress"))
        swarm.api.next_states = ["running", "failed" if fails else "complete"]

        def images() -> list[str]:
            return [pinned_image_of(services[name].inspect()["Spec"]) for name in ("db", "web")]

        with pytest.raises(MigrationFailed) if fails else contextlib.nullcontext():
            release.migrate()
        assert images() == ["db:2", "shop:1"]
        assert swarm.operations[0].name == "update"

        if not fails:
            release.update()
        release.rollback()
        assert images() == ["db:1", "shop:1"]


@pytest.mark.parametrize(("publish_mode", "codes"), [("ingress", []), ("host", ["volumes-not-shared"])])
def test_the_verdict_says_when_host_mode_separates_tasks_from_their_data(publish_mode, codes) -> None:
    web = {
        "image": "shop:1",
        "ports": [{"published": 80, "target": 80}],
        "volumes": [{"type": "volume", "source": "data", "target": "/data"}],
        "deploy": {"update_config": {"order": "start-first"}},
    }
    plan = plan_stack("shop", Merged({"services": {"web": web}}), publish_mode, updated=["web"])
    with MemorySwarm() as swarm:
        release = prepare(swarm, {"web": swarm.add("web")}, ReleaseRequest(updates={"web": "shop:2"}), plan)

        assert [finding.code for finding in combined([release.audit()]).findings()] == codes


def test_a_refusal_without_a_load_is_left_for_the_test_s_budget() -> None:
    with MemorySwarm() as swarm:
        release = Stack("shop", {"web": swarm.add("web")}).prepare_release("shop:2")
        release.refusals = ("the config site has changed",)

        release.update()

        assert swarm.refusals == ["the config site has changed"]
        assert figures(Audits(release=release.audit())) == {"deploy_refused": 1}

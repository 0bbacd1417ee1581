"""A loss is blamed on the old version only with evidence."""

from dataclasses import replace

import pytest

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.causes import find_causes
from pytest_swarm.analysis.causes.service_facts import StaleAddress
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from pytest_swarm.measure.observers.single_instance import deploy_changes
from tests.unit.pytest_swarm.analysis.causes.scenes import NEW, OLD, OTHER, REFUSED, loss_in
from tests.unit.pytest_swarm.analysis.losses import TWO, UPDATE

GAP = REFUSED | {"replicas": 1, "tasks": [OLD, NEW], "deploy_changes": ()}
AT_A_STOP = {"at": 24.8}
STALE = {"is_proxied": True, "caller": "api", "deploy_changes": ()}
STALE |= {"stale_addresses": [StaleAddress("api", "web", 24.0, 35.0)]}
CRASHED = TaskLifetime(1, 25.5, 25.8, has_failed=True, task="crashed")


def cause_in(scene, caller_tasks=(OTHER,)):
    run = loss_in(scene).run
    caller = caller_tasks, replace(TWO, name="api", is_measured=False)
    (found,) = find_causes(run.ledger, run.tasks, run.facts, others=[caller])
    return found


@pytest.mark.parametrize(
    ("scene", "cause", "is_preexisting"),
    [
        (GAP, Cause.ONE_REPLICA, True),
        (GAP | {"deploy_changes": ("labels",)}, Cause.ONE_REPLICA, True),
        (GAP | {"deploy_changes": ("update_config",)}, Cause.ONE_REPLICA, False),
        (GAP | {"deploy_changes": ("replicas",)}, Cause.ONE_REPLICA, False),
        (GAP | {"deploy_changes": None}, Cause.ONE_REPLICA, False),
        (GAP | {"order": "start-first"}, Cause.ONE_REPLICA, False),
        (GAP | {"tasks": [OLD, CRASHED, NEW]}, None, False),
        (GAP | {"operations": [replace(UPDATE, name="failed update")]}, Cause.ONE_REPLICA, False),
        (AT_A_STOP, Cause.STOPPED_BUSY, True),
        (AT_A_STOP | {"operations": [Operation("rollback", 20.0, 40.0)]}, Cause.STOPPED_BUSY, False),
        (STALE, Cause.STALE_ADDRESS, True),
        (STALE | {"deploy_changes": ("endpoint",)}, Cause.STALE_ADDRESS, False),
        ({"task": "new", "deploy_changes": ()}, Cause.NOT_LISTENING, False),
    ],
)
def test_a_cause_is_preexisting_if_both_versions_share_what_decides_it(scene, cause, is_preexisting):
    found = cause_in(scene)

    assert found.cause is (cause or found.cause)
    assert bool(found.preexisting) == is_preexisting


def test_a_stale_address_may_be_new_if_the_caller_has_changed():
    found = cause_in(STALE, [TaskLifetime(1, 0.0, 39.0), replace(NEW, started=38.0)])

    assert (found.cause, found.preexisting) == (Cause.STALE_ADDRESS, "")


def test_a_changed_update_policy_is_named():
    assert "another update policy" in cause_in(GAP | {"deploy_changes": ("update_config",)}).difference


@pytest.mark.parametrize(
    ("fields", "changes"),
    [
        ({"Labels": {"com.docker.stack.image": "shop:2"}}, ()),
        ({"UpdateConfig": {"Parallelism": 1, "Order": "stop-first"}}, ()),
        ({"UpdateConfig": {"Parallelism": 1, "Order": "start-first"}}, ("update_config",)),
        ({"Mode": {"Replicated": {"Replicas": 2}}}, ("replicas",)),
        ({"EndpointSpec": {"Mode": "dnsrr"}, "Labels": {"traefik.enable": "true"}}, ("endpoint", "labels")),
    ],
)
def test_the_image_and_explicit_defaults_are_no_change_of_the_deploy(fields, changes):
    old = {"Mode": {"Replicated": {"Replicas": 1}}, "Labels": {"com.docker.stack.image": "shop:1"}}

    assert deploy_changes(old, old | fields) == changes

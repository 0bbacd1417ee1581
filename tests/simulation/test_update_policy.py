"""The checker of the update policy finds no violation in `swarmd`, and finds each bug that is planted in it."""

from unittest import mock

import pytest

from orchestrator.control import rolling_update, update_failures
from orchestrator.control.plan import Plan
from orchestrator.control.rolling_update import STEPS, Phase
from orchestrator.control.slots import new_task
from orchestrator.model.container import ContainerSpec
from orchestrator.model.replacing import replace
from orchestrator.model.service import FailureAction, Service, ServiceSpec, TaskSpec, UpdateConfig, UpdateOrder
from orchestrator.model.task import TaskState
from orchestrator.state.actions import CreateService, CreateTask, SetDesiredState, UpdateService
from pytest_swarm.runtime import clock
from tests.fakes.simulated_cluster import SimulatedCluster
from tests.fakes.simulated_container import CRASHING_IMAGE
from tests.simulation.policy_watch import PolicyWatch, policies_of_seed
from tests.simulation.seeds import each, seeds

HISTORIES = seeds(2)
UPDATES = 5
"""The number of updates in which a planted bug must show."""


def violations_of_seed(seed):
    found = (violation for policy in policies_of_seed(seed) for violation in policy.violations)
    return [f"seed {seed}: {violation.message}" for violation in found]


def test_random_histories_keep_the_policy():
    assert [violation for found in each(violations_of_seed, HISTORIES) for violation in found] == []


def broken_rules(seed, image="good:2", replicas=3, scaled_after=None, **policy):
    """Update one service, and return the rules that the checker finds broken."""
    cluster = SimulatedCluster(seed)
    cluster.invariants = mock.MagicMock()  # they would end the run at a planted bug
    watch = PolicyWatch(cluster)
    config = UpdateConfig(**{"parallelism": 1, "failure_action": FailureAction.PAUSE, **policy})
    spec = ServiceSpec(name="web", task=TaskSpec(ContainerSpec("good:1")), replicas=replicas, update=config)

    def advance(seconds):
        cluster.clock.run_until(cluster.clock.now + seconds)

    def change(**fields):
        service = cluster.state.service("web")
        cluster.propose((UpdateService(service.id, service.version, replace(service.spec, **fields)),))

    with mock.patch.object(clock, "now", cluster.clock.time):
        advance(3)
        cluster.propose((CreateService(Service("web", spec, 0)),))
        advance(10)
        change(task=TaskSpec(ContainerSpec(image)))
        if scaled_after is not None:
            advance(scaled_after)
            change(replicas=replicas)
        advance(45)
    (judged,) = watch.policies()
    assert judged.replacements
    return {violation.rule for violation in judged.violations}


def forget_a_slot_whose_task_is_starting(patch):
    patch.setattr(rolling_update, "_is_starting", lambda *_: False)


def stop_the_old_task_at_once(patch):
    patch.setitem(STEPS, (Phase.STARTING, UpdateOrder.START_FIRST), rolling_update._stop_old)


def start_the_new_task_at_once(patch):
    for phase in (Phase.PREPARING, Phase.PREPARED):
        patch.setitem(STEPS, (phase, UpdateOrder.STOP_FIRST), rolling_update._start_new)


def ignore_the_delay(patch):
    patch.setattr(rolling_update, "_delay_ends_at", lambda *_: None)


def ignore_failures(patch):
    patch.setattr(update_failures, "handle_failures", lambda *_: None)


def replace_an_updated_slot_again(patch):
    def replace_again(context, update, progress):
        if len(progress.slot.tasks) > 2:
            return Plan()
        again = new_task(update.service, progress.slot.key, context.new_id, TaskState.READY)
        return Plan((CreateTask(again), SetDesiredState(progress.new.id, TaskState.SHUTDOWN)))

    patch.setitem(STEPS, (Phase.CURRENT, UpdateOrder.STOP_FIRST), replace_again)


def complete_without_the_last_slot(patch):
    complete = rolling_update._complete
    patch.setattr(
        rolling_update, "_complete", lambda context, update, progress: complete(context, update, progress[:1])
    )


BUGS = [
    (forget_a_slot_whose_task_is_starting, "parallelism", {}),
    (stop_the_old_task_at_once, "order", {"order": UpdateOrder.START_FIRST}),
    (start_the_new_task_at_once, "order", {}),
    (ignore_the_delay, "delay", {"delay": 3.0}),
    (ignore_failures, "failure_action", {"image": CRASHING_IMAGE}),
    (replace_an_updated_slot_again, "once", {"delay": 3.0}),
    (complete_without_the_last_slot, "completion", {"failure_action": FailureAction.CONTINUE}),
]


@pytest.mark.parametrize(("plant", "rule", "settings"), BUGS, ids=[bug[0].__name__ for bug in BUGS])
def test_a_planted_bug_breaks_its_rule(plant, rule, settings, monkeypatch):
    assert broken_rules(0, **settings) == set()

    plant(monkeypatch)

    assert any(rule in broken_rules(seed, **settings) for seed in range(UPDATES))


def test_a_change_of_the_service_does_not_end_the_delay():
    assert broken_rules(0, delay=10.0, scaled_after=7.0) == set()

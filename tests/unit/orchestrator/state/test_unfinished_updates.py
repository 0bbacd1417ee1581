"""What a change during an update does to the update, and to both kinds of rollback."""

import pytest

from orchestrator.model.replacing import replace
from orchestrator.model.service import FailureAction, UpdateConfig, UpdateState
from orchestrator.model.task import TaskState
from orchestrator.state.actions import RollbackService, UpdateService
from orchestrator.state.codec import decode_state, encode_state
from orchestrator.state.levels import LASTING_UPDATES_LEVEL
from tests.unit.orchestrator.control.rollout import Rollout, state_of

ROLLS_BACK = UpdateConfig(failure_action=FailureAction.ROLLBACK)


def change(rollout, **fields):
    rollout.wait(1.0)
    rollout.scene.apply(UpdateService("web-id", rollout.service.version, replace(rollout.service.spec, **fields)))
    rollout.settle()


def image_of(rollout):
    return rollout.service.spec.task.container.image


def test_an_automatic_rollback_undoes_the_update_but_no_later_change():
    rollout = Rollout(ROLLS_BACK)
    first = rollout.service.spec
    change(rollout, labels=(("kept", "1"), ("removed", "1")))
    new_task = replace(first.task, container=replace(first.task.container, image="web:2"))
    change(rollout, task=new_task, labels=(("kept", "1"), ("of-update", "1"), ("removed", "1")))
    change(rollout, replicas=4, labels=(("added", "1"), ("kept", "1"), ("of-update", "1")))

    rollout.report(rollout.task_in_slot(1), TaskState.REJECTED)

    assert rollout.service.spec == replace(first, replicas=4, labels=(("added", "1"), ("kept", "1")))


def test_a_users_rollback_undoes_only_the_last_change():
    rollout = Rollout(ROLLS_BACK)
    rollout.update("web:2")
    began = rollout.service.update_status.started_at
    change(rollout, replicas=4)

    rollout.scene.apply(RollbackService("web-id", rollout.service.version))

    assert (image_of(rollout), rollout.service.spec.replicas) == ("web:2", 3)
    assert (state_of(rollout), rollout.service.update_status.started_at) == (UpdateState.UPDATING, began)


@pytest.mark.parametrize(("replaced", "restored"), [((1,), "web:1"), ((1, 2, 3), "web:2")])
def test_an_interrupted_version_is_restored_only_if_it_alone_served(replaced, restored):
    rollout = Rollout(ROLLS_BACK)
    first_version = rollout.service.spec_version
    rollout.update("web:2")
    for slot in replaced:
        rollout.replace_slot(slot, first_version)
    rollout.update("web:3")

    rollout.report(rollout.tasks()[-1], TaskState.REJECTED)

    assert image_of(rollout) == restored


def test_below_its_level_a_change_restarts_the_update_as_older_managers_do():
    rollout = Rollout(ROLLS_BACK)
    rollout.scene.state.level = LASTING_UPDATES_LEVEL - 1
    rollout.update("web:2")

    change(rollout, replicas=4)

    assert (rollout.service.update_status.started_at, rollout.service.rollback_target) == (rollout.scene.now, None)


def test_an_update_that_began_below_the_level_keeps_its_target_afterwards():
    rollout = Rollout(ROLLS_BACK)
    rollout.scene.state.level = LASTING_UPDATES_LEVEL - 1
    rollout.update("web:2")
    rollout.scene.state.level = LASTING_UPDATES_LEVEL
    change(rollout, replicas=4)
    assert decode_state(encode_state(rollout.scene.state)).service("web-id") == rollout.service

    rollout.report(rollout.task_in_slot(1), TaskState.REJECTED)

    assert (image_of(rollout), rollout.service.spec.replicas) == ("web:1", 4)

"""No-op updates, and the rollback target after them."""

from orchestrator.admission.service_admission import update_actions
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, ServiceSpec, UpdateConfig, UpdateState
from orchestrator.model.task import TaskState
from orchestrator.state.actions import CreateService, RollbackService
from tests.support.builders import make_service, make_spec
from tests.unit.orchestrator.control.rollout import Rollout, state_of


def a_broken_update(ports: tuple[PortConfig, ...] = ()) -> Rollout:
    """A service whose update to a broken version was paused."""
    rollout = Rollout(UpdateConfig(), ports=ports)
    rollout.update("broken")
    rollout.report(rollout.task_in_slot(1), TaskState.REJECTED)
    assert state_of(rollout) is UpdateState.PAUSED
    return rollout


def update(rollout: Rollout, spec: ServiceSpec) -> int:
    service = rollout.service
    actions = update_actions(rollout.scene.state, service, service.version, spec)
    rollout.scene.apply(*actions)
    return len(actions)


def image_after_rollback(rollout: Rollout) -> str:
    rollout.scene.apply(RollbackService("web-id", rollout.service.version))
    return rollout.service.spec.task.container.image


def test_noop_update_preserves_the_rollback_target() -> None:
    rollout = a_broken_update()
    version = rollout.service.spec_version
    for _ in range(2):
        update(rollout, rollout.service.spec)
    assert (rollout.service.spec.task.container.image, rollout.service.spec_version) == ("broken", version)
    assert state_of(rollout) is UpdateState.UPDATING
    assert image_after_rollback(rollout) == "web:1"
    rollout.settle()
    rollout.run_agents()
    assert [task.spec.container.image for task in rollout.tasks() if task.is_live] == ["web:1"] * 3


def test_new_credentials_and_forced_retry_preserve_the_rollback_target() -> None:
    rollout = a_broken_update()
    spec = rollout.service.spec
    container = replace(spec.task.container, registry_auth="new")
    update(rollout, replace(spec, task=replace(spec.task, container=container, force_update=1)))
    assert rollout.service.spec.task.container.registry_auth == "new"
    assert rollout.service.spec.task.force_update == 1
    assert image_after_rollback(rollout) == "web:1"


def test_changed_spec_replaces_the_rollback_target() -> None:
    rollout = a_broken_update()
    assert update(rollout, replace(rollout.service.spec, replicas=5)) == 1
    assert image_after_rollback(rollout) == "broken"


def test_inadmissible_previous_spec_does_not_block_the_update() -> None:
    rollout = a_broken_update(ports=(PortConfig(80, 8080),))
    assert update(rollout, replace(rollout.service.spec, endpoint=None)) == 1
    rollout.scene.apply(CreateService(make_service(make_spec("other", ports=(PortConfig(80, 8080),)))))
    assert update(rollout, rollout.service.spec) == 1

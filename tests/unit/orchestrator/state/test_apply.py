"""The effects of committed actions, and which actions are rejected."""

import pytest

from orchestrator.control.slots import new_task
from orchestrator.model.errors import (
    AlreadyExists,
    ClusterError,
    FailedPrecondition,
    InvalidArgument,
    InvalidTransition,
    NotFound,
    OutOfSequence,
)
from orchestrator.model.node import NodeRole, NodeSpec, NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, ServiceMode, UpdateState, UpdateStatus, with_defaults
from orchestrator.model.task import EndpointState, TaskState
from orchestrator.state.actions import (
    AddNode,
    AllocateService,
    AllocateTask,
    AssignTask,
    BumpRevisions,
    ConfirmWithdrawal,
    CreateService,
    CreateTask,
    ReleaseEndpoint,
    RemoveNode,
    RemoveService,
    RemoveTask,
    RollbackService,
    SetDesiredState,
    SetNodeState,
    SetUpdateStatus,
    UpdateNodeSpec,
    UpdateService,
)
from orchestrator.state.codec import decode_state, encode_state
from orchestrator.state.levels import MAX_FEATURE_LEVEL, MIN_FEATURE_LEVEL
from tests.support.builders import Scene, make_node, make_running_task, make_service, make_spec


def a_scene() -> Scene:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.create(make_spec())
    return scene


def test_a_batch_is_atomic() -> None:
    scene = a_scene()
    before = (scene.state.index, dict(scene.state.services), dict(scene.state.nodes))
    with pytest.raises(AlreadyExists):
        scene.apply(
            SetNodeState("n1", NodeState.DOWN),
            RemoveService("web-id"),
            CreateService(make_service()),
            CreateService(make_service()),
        )
    assert (scene.state.index, dict(scene.state.services), dict(scene.state.nodes)) == before


def test_a_running_task_starts_serving_in_a_new_network_revision() -> None:
    scene = a_scene()
    before = scene.state.network_revision
    task = make_running_task(scene, "web-id", "n1")
    assert task.endpoint is EndpointState.SERVING
    assert task.running_since == scene.now
    assert scene.state.network_revision > before


def test_revisions_can_be_skipped() -> None:
    scene = a_scene()
    before, indices = scene.state.network_revision, {node.id: node.version for node in scene.state.nodes.values()}
    scene.apply(BumpRevisions(1000), SetNodeState("n1", NodeState.DOWN))
    assert scene.state.network_revision > before + 1000
    assert scene.state.nodes["n1"].version > indices["n1"] + 1000
    assert scene.state.nodes["n2"].version == indices["n2"]
    index = scene.state.index
    scene.apply(SetNodeState("n2", NodeState.DOWN))
    assert scene.state.index == index + 1


def test_a_stop_is_withheld_until_the_endpoint_is_released() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    task = scene.state.task(task.id)
    assert (task.endpoint, task.dispatched_state) == (EndpointState.WITHDRAWING, TaskState.RUNNING)
    assert task.withdrawn_revision == scene.state.network_revision
    scene.apply(ConfirmWithdrawal(task.id))
    assert scene.state.task(task.id).dispatched_state is TaskState.RUNNING
    scene.apply(ReleaseEndpoint(task.id))
    assert scene.state.task(task.id).dispatched_state is TaskState.SHUTDOWN


def test_a_task_that_never_served_stops_immediately() -> None:
    scene = a_scene()
    scene.apply(CreateTask(new_task(scene.state.service("web-id"), 1, lambda: "t1")))
    scene.apply(SetDesiredState("t1", TaskState.SHUTDOWN))
    assert scene.state.task("t1").dispatched_state is TaskState.SHUTDOWN


def test_a_task_that_is_shutting_down_never_starts_serving() -> None:
    scene = a_scene()
    task = new_task(scene.state.service("web-id"), 1, lambda: "t1")
    scene.apply(
        CreateTask(task), AllocateTask("t1", ()), AssignTask("t1", "n1"), SetDesiredState("t1", TaskState.SHUTDOWN)
    )
    scene.report("t1", TaskState.RUNNING)
    assert scene.state.task("t1").endpoint is EndpointState.RELEASED


def test_a_terminated_task_is_released_immediately() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    revision = scene.state.network_revision
    scene.report(task.id, TaskState.FAILED)
    assert scene.state.task(task.id).endpoint is EndpointState.RELEASED
    assert scene.state.network_revision > revision


def test_an_unhealthy_task_is_withdrawn_like_a_stopped_one() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    scene.report(task.id, TaskState.FAILED, is_running_unhealthy=True)
    failed = scene.state.task(task.id)
    assert (failed.endpoint, failed.is_reapable) == (EndpointState.WITHDRAWING, False)
    assert failed.withdrawn_revision == scene.state.network_revision
    with pytest.raises(InvalidTransition, match="its endpoint is withdrawing"):
        scene.apply(RemoveTask(task.id))
    scene.apply(ConfirmWithdrawal(task.id), ReleaseEndpoint(task.id))
    assert scene.state.task(task.id).is_reapable
    scene.apply(RemoveTask(task.id))


def test_a_task_that_turns_unhealthy_while_draining_keeps_draining() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    scene.apply(ConfirmWithdrawal(task.id))
    scene.report(task.id, TaskState.FAILED, is_running_unhealthy=True)
    assert scene.state.task(task.id).endpoint is EndpointState.DRAINING
    scene.report(task.id, TaskState.FAILED)
    assert scene.state.task(task.id).is_reapable


def test_the_desired_state_is_monotonic() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(SetDesiredState(task.id, TaskState.REMOVE))
    scene.apply(SetDesiredState(task.id, TaskState.RUNNING))
    assert scene.state.task(task.id).desired_state is TaskState.REMOVE


def test_a_changed_template_starts_an_update_and_a_scale_does_not() -> None:
    scene = a_scene()
    make_running_task(scene, "web-id", "n1")
    service = scene.state.service("web-id")
    scene.apply(UpdateService(service.id, service.version, replace(service.spec, replicas=3)))
    scaled = scene.state.service("web-id")
    assert (scaled.spec_version, scaled.update_status) == (service.spec_version, None)
    scene.apply(UpdateService(service.id, scaled.version, make_spec(image="web:2")))
    updated = scene.state.service("web-id")
    assert updated.spec_version > service.spec_version
    assert updated.update_status is not None
    assert updated.update_status.state is UpdateState.UPDATING


def test_explicit_defaults_do_not_change_the_template() -> None:
    scene = a_scene()
    service = scene.state.service("web-id")
    scene.apply(UpdateService(service.id, service.version, replace(with_defaults(service.spec), replicas=10)))
    scaled = scene.state.service("web-id")
    assert (scaled.spec_version, scaled.update_status) == (service.spec_version, None)


def test_registry_credentials_do_not_change_the_template() -> None:
    scene = a_scene()
    service = scene.state.service("web-id")
    container = replace(service.spec.task.container, registry_auth="token")
    spec = replace(service.spec, task=replace(service.spec.task, container=container))
    scene.apply(UpdateService(service.id, service.version, spec))
    assert scene.state.service("web-id").spec_version == service.spec_version
    assert scene.state.service("web-id").spec.task.container.registry_auth == "token"


def test_a_rollback_restores_the_previous_spec_version() -> None:
    scene = a_scene()
    make_running_task(scene, "web-id", "n1")
    service = scene.state.service("web-id")
    scene.apply(UpdateService(service.id, service.version, make_spec(image="web:2")))
    scene.apply(RollbackService(service.id))
    rolled_back = scene.state.service("web-id")
    assert (rolled_back.spec, rolled_back.spec_version) == (service.spec, service.spec_version)
    assert rolled_back.previous_spec is None


def test_a_stale_action_of_the_updater_is_rejected() -> None:
    scene = a_scene()
    service = scene.state.service("web-id")
    scene.apply(UpdateService(service.id, service.version, make_spec(image="web:2")))
    status = UpdateStatus(UpdateState.COMPLETED, 1.0)
    with pytest.raises(OutOfSequence):
        scene.apply(SetUpdateStatus(service.id, service.spec_version, status))
    with pytest.raises(OutOfSequence):
        scene.apply(RollbackService(service.id, expected_spec_versions=(service.spec_version, 0)))


@pytest.mark.parametrize("level", [MIN_FEATURE_LEVEL, MAX_FEATURE_LEVEL])
def test_orchestrator_writes_do_not_conflict_with_a_user_update(level: int) -> None:
    """Docker's CLI does not retry on "update out of sequence". At the first level, all managers must still reject."""
    scene = a_scene()
    scene.state.level = level
    make_running_task(scene, "web-id", "n1")
    scene.apply(UpdateService("web-id", scene.state.service("web-id").version, make_spec(image="web:2", replicas=0)))
    read = scene.state.service("web-id")
    assert read.update_status is not None
    done = replace(read.update_status, state=UpdateState.COMPLETED)
    scene.apply(SetUpdateStatus("web-id", read.spec_version, done))
    scene.apply(AllocateService("web-id", ports=()))
    update = UpdateService("web-id", read.version, make_spec(image="web:2", replicas=3))
    if level == MIN_FEATURE_LEVEL:
        with pytest.raises(OutOfSequence):
            scene.apply(update)
        return
    scene.apply(update)
    with pytest.raises(OutOfSequence):
        scene.apply(update)


def test_the_status_of_a_superseded_update_is_rejected() -> None:
    scene = a_scene()
    make_running_task(scene, "web-id", "n1")
    for image in ("web:2", "web:3"):
        scene.now += 1.0
        scene.apply(UpdateService("web-id", scene.state.service("web-id").version, make_spec(image=image)))
    service = scene.state.service("web-id")
    assert service.update_status is not None
    paused = replace(service.update_status, state=UpdateState.PAUSED)
    with pytest.raises(OutOfSequence):
        scene.apply(SetUpdateStatus("web-id", service.spec_version, replace(paused, started_at=scene.now - 1.0)))
    scene.apply(SetUpdateStatus("web-id", service.spec_version, paused))
    with pytest.raises(OutOfSequence):
        scene.apply(SetUpdateStatus("web-id", service.spec_version, paused))


def test_a_task_with_a_superseded_spec_is_rejected() -> None:
    """Found by simulation: the task would have stayed outdated permanently."""
    scene = a_scene()
    service = scene.state.service("web-id")
    late = CreateTask(new_task(service, 1, lambda: "t1"))
    scene.apply(UpdateService(service.id, service.version, make_spec(image="web:2")))
    with pytest.raises(InvalidTransition, match="newer spec"):
        scene.apply(late)


@pytest.mark.parametrize(
    ("action", "error", "message"),
    [
        (
            CreateService(make_service()),
            AlreadyExists,
            "name conflicts with an existing object: service web already exists",
        ),
        (UpdateService("web-id", 0, make_spec()), OutOfSequence, "update out of sequence"),
        (UpdateService("gone", 0, make_spec()), NotFound, "service gone not found"),
        (RollbackService("web-id"), FailedPrecondition, "service web does not have a previous spec"),
        (RemoveTask("gone"), NotFound, "task gone not found"),
        (AssignTask("t1", "n1"), InvalidTransition, "task: scheduler may not move new to assigned"),
        (RemoveTask("t1"), InvalidTransition, "task t1 is still new"),
        (ConfirmWithdrawal("t1"), InvalidTransition, "task t1: its endpoint is absent, not withdrawing"),
        (UpdateNodeSpec("n1", 0, NodeSpec()), OutOfSequence, "update out of sequence"),
        (RemoveNode("n1"), FailedPrecondition, "node n1 is not down and can't be removed"),
    ],
)
def test_invalid_actions_are_rejected(action: object, error: type[ClusterError], message: str) -> None:
    scene = a_scene()
    scene.apply(CreateTask(new_task(scene.state.service("web-id"), 1, lambda: "t1")))
    with pytest.raises(error) as refusal:
        scene.apply(action)  # type: ignore[arg-type]
    assert str(refusal.value) == message


def test_a_port_is_published_once() -> None:
    scene = a_scene()
    scene.create(make_spec("first", ports=(PortConfig(80, 8080),)))
    with pytest.raises(InvalidArgument, match=r"port '8080' is already in use by service 'first' \(first-id\)"):
        scene.create(make_spec("second", ports=(PortConfig(81, 8080),)))


def test_an_update_claims_its_new_port_and_releases_the_old_one_on_commit() -> None:
    scene = a_scene()
    web = scene.create(make_spec("shop", ports=(PortConfig(80, 8080),)))
    scene.apply(AllocateService(web.id, web.spec.ports))
    moved = make_spec("shop", ports=(PortConfig(80, 8081),))
    scene.apply(UpdateService(web.id, scene.state.service(web.id).version, moved))
    with pytest.raises(InvalidArgument, match="port '8081' is already in use by service 'shop'"):
        scene.create(make_spec("other", ports=(PortConfig(80, 8081),)))
    scene.create(make_spec("other", ports=(PortConfig(80, 8080),)))


def test_a_dynamic_port_is_held_while_the_spec_requests_one() -> None:
    scene = a_scene()
    web = scene.create(make_spec("shop", ports=(PortConfig(80), PortConfig(81, 8081))))
    scene.apply(AllocateService(web.id, (PortConfig(80, 30000), PortConfig(81, 8081))))
    with pytest.raises(InvalidArgument, match="port '30000' is already in use by service 'shop'"):
        scene.create(make_spec("other", ports=(PortConfig(80, 30000),)))
    scene.apply(UpdateService(web.id, scene.state.service(web.id).version, make_spec("shop")))
    scene.create(make_spec("other", ports=(PortConfig(80, 30000),)))


def test_a_manager_is_demoted_before_it_is_removed() -> None:
    scene = a_scene()
    scene.apply(AddNode(make_node("m1", role=NodeRole.MANAGER, state=NodeState.DOWN)))
    with pytest.raises(FailedPrecondition, match="must be demoted to worker before removal"):
        scene.apply(RemoveNode("m1", force=True))


def test_a_snapshot_round_trips() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    again = decode_state(encode_state(scene.state))
    assert encode_state(again) == encode_state(scene.state)
    assert again.withdrawn_tasks == scene.state.withdrawn_tasks
    assert again.tasks_on_node("n1") == scene.state.tasks_on_node("n1")


def test_writes_to_a_draft_do_not_affect_the_state() -> None:
    scene = a_scene()
    before = encode_state(scene.state)
    draft = scene.state.draft()
    assert encode_state(draft) == before
    twin = Scene([])
    twin.state = draft
    twin.create(make_spec("other"))
    make_running_task(twin, "other-id", "n1")
    assert encode_state(scene.state) == before
    assert scene.state.tasks_on_node("n1") == []


def test_the_withdrawn_revision_survives_the_removal_of_its_task() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    withdrawn = scene.state.task(task.id).withdrawn_revision
    scene.report(task.id, TaskState.SHUTDOWN)
    scene.apply(RemoveTask(task.id))
    assert scene.state.withdrawn_revision == withdrawn
    assert scene.state.draft().withdrawn_revision == withdrawn
    assert decode_state(encode_state(scene.state)).withdrawn_revision == withdrawn
    other = make_running_task(scene, "web-id", "n2")
    with pytest.raises(AlreadyExists):
        scene.apply(SetDesiredState(other.id, TaskState.SHUTDOWN), CreateService(make_service()))
    assert scene.state.withdrawn_revision == withdrawn


def test_a_removed_service_is_tracked_until_its_last_task_is_removed() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(RemoveService("web-id"))
    assert "web-id" in scene.state.services_changed_since(0)
    scene.report(task.id, TaskState.SHUTDOWN)
    with pytest.raises(NotFound):
        scene.apply(RemoveTask(task.id), RemoveTask("unknown"))
    assert "web-id" in scene.state.services_changed_since(0)
    scene.apply(RemoveTask(task.id))
    assert "web-id" not in scene.state.services_changed_since(0)


def test_a_removed_node_is_tracked_until_its_last_task_is_removed() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(RemoveNode("n1", force=True))
    assert "n1" in scene.state.nodes_changed_since(0)
    scene.report(task.id, TaskState.SHUTDOWN)
    scene.apply(RemoveTask(task.id))
    assert "n1" not in scene.state.nodes_changed_since(0)


def test_a_node_change_marks_its_services_and_all_global_services() -> None:
    scene = a_scene()
    scene.create(make_spec("elsewhere"))
    scene.create(make_spec("agent", mode=ServiceMode.GLOBAL))
    for service_id, node_id in (("web-id", "n1"), ("elsewhere-id", "n2")):
        make_running_task(scene, service_id, node_id)
    before = scene.state.mutations
    scene.apply(SetNodeState("n1", NodeState.DOWN))
    assert sorted(scene.state.services_changed_since(before)) == ["agent-id", "web-id"]
    assert scene.state.all_services_dirty_at <= before

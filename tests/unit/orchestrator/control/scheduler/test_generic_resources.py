"""`--generic-resource`: a task gets exclusive use of what it reserves."""

from orchestrator.control.scheduler.scheduler import reconcile
from orchestrator.model.replacing import replace
from orchestrator.model.service import Resources
from orchestrator.model.task import Task
from orchestrator.state.actions import Action, AllocateTask, AssignTask, CreateTask, SetPendingReason
from tests.support.builders import Scene, make_node, make_spec

HAS = Resources(4_000_000_000, 8 << 30, generic=(("SSD", 4),), named=(("GPU", "uuid-1"), ("GPU", "uuid-2")))


def placed(*wanted: tuple[str, int], tasks: int = 1) -> tuple[Action, ...]:
    scene = Scene([make_node("n1", resources=HAS)])
    spec = make_spec(replicas=tasks)
    service = scene.create(replace(spec, task=replace(spec.task, reservations=Resources(generic=wanted))))
    for number in range(tasks):
        task = Task(f"t{number}", service.id, service.name, number + 1, service.spec.task, service.spec_version)
        scene.apply(CreateTask(task), AllocateTask(task.id, ()))
    actions = reconcile(scene.context).actions
    scene.apply(*actions)
    return actions


def test_amounts_and_names_are_claimed() -> None:
    assert placed(("GPU", 2), ("SSD", 3)) == (
        AssignTask("t0", "n1", (("GPU", "uuid-1"), ("GPU", "uuid-2"), ("SSD", "3"))),
    )


def test_each_task_gets_its_own_resource_until_none_is_left() -> None:
    assert placed(("GPU", 1), tasks=3) == (
        AssignTask("t0", "n1", (("GPU", "uuid-1"),)),
        AssignTask("t1", "n1", (("GPU", "uuid-2"),)),
        SetPendingReason("t2", "no suitable node (insufficient resources on 1 node)"),
    )


def test_a_task_stays_pending_if_no_node_has_the_resource_kind() -> None:
    (action,) = placed(("FPGA", 1))
    assert isinstance(action, SetPendingReason)


def test_a_reservation_of_a_named_resource_is_never_satisfied() -> None:
    """As in swarm mode, the reservation is accepted, and the task stays pending."""
    scene = Scene([make_node("n1", resources=HAS)])
    spec = make_spec(replicas=1)
    service = scene.create(replace(spec, task=replace(spec.task, reservations=Resources(named=(("GPU", "uuid-1"),)))))
    task = Task("t0", service.id, service.name, 1, service.spec.task, service.spec_version)
    scene.apply(CreateTask(task), AllocateTask(task.id, ()))
    (action,) = reconcile(scene.context).actions
    assert action == SetPendingReason("t0", "no suitable node (insufficient resources on 1 node)")


def test_the_resources_of_a_running_task_stay_reserved() -> None:
    scene = Scene([make_node("n1", resources=HAS)])
    spec = make_spec(replicas=2)
    service = scene.create(replace(spec, task=replace(spec.task, reservations=Resources(generic=(("GPU", 1),)))))
    for number, expected in enumerate(("uuid-1", "uuid-2")):
        task = Task(f"t{number}", service.id, service.name, number + 1, service.spec.task, service.spec_version)
        scene.apply(CreateTask(task), AllocateTask(task.id, ()))
        (action,) = reconcile(scene.context).actions
        assert action == AssignTask(task.id, "n1", (("GPU", expected),))
        scene.apply(action)
        assert scene.state.task(task.id).assigned_generic_resources == (("GPU", expected),)

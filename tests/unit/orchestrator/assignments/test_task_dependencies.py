"""A node receives only the secrets and configs of tasks that it has yet to start."""

import pytest

from orchestrator.assignments.task_dependencies import configs_for, secrets_for
from orchestrator.model.container import FileReference
from orchestrator.model.files import ConfigObject, Secret
from orchestrator.model.replacing import replace
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import AllocateTask, AssignTask, CreateConfig, CreateSecret, CreateTask, SetDesiredState
from tests.support.builders import Scene, make_node, make_spec


def scene_with_task() -> Scene:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.apply(
        CreateSecret(Secret("s1", "key", b"sealed")),
        CreateSecret(Secret("s2", "unused", b"sealed")),
        CreateConfig(ConfigObject("c1", "conf", b"data")),
    )
    spec = make_spec()
    files = replace(
        spec.task.container,
        secrets=(FileReference("s1", "key", "key"),),
        configs=(FileReference("c1", "conf", "conf"),),
    )
    service = scene.create(replace(spec, task=replace(spec.task, container=files)))
    task = Task("t1", service.id, service.name, 1, service.spec.task, service.spec_version)
    scene.apply(CreateTask(task), AllocateTask("t1", ()))
    return scene


def files_for(scene: Scene, node_id: str) -> list[str]:
    return [
        *(secret.name for secret in secrets_for(scene.state, node_id)),
        *(config.name for config in configs_for(scene.state, node_id)),
    ]


def test_only_the_assigned_node_receives_only_referenced_files() -> None:
    scene = scene_with_task()
    assert files_for(scene, "n1") == []
    scene.apply(AssignTask("t1", "n1"))
    assert files_for(scene, "n1") == ["key", "conf"]
    assert files_for(scene, "n2") == []


@pytest.mark.parametrize("state", [TaskState.STARTING, TaskState.RUNNING, TaskState.FAILED])
def test_files_are_not_resent_once_the_task_starts(state: TaskState) -> None:
    scene = scene_with_task()
    scene.apply(AssignTask("t1", "n1"))
    scene.report("t1", TaskState.PREPARING)
    assert files_for(scene, "n1") == ["key", "conf"]
    scene.report("t1", state)
    assert files_for(scene, "n1") == []


def test_shut_down_task_receives_no_files() -> None:
    scene = scene_with_task()
    scene.apply(AssignTask("t1", "n1"), SetDesiredState("t1", TaskState.SHUTDOWN))
    assert files_for(scene, "n1") == []

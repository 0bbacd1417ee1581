"""An in-memory `interfaces.TaskFiles`, for tests of the agent."""

from collections.abc import Mapping, Sequence

from orchestrator.interfaces import TaskRejected
from orchestrator.model.files import FilePayload
from orchestrator.model.task import Task


class FakeTaskFiles:
    """Records task files in `files`: task ID -> object ID -> content."""

    def __init__(self) -> None:
        self.files: dict[str, dict[str, bytes]] = {}

    def write(self, task: Task, payloads: Mapping[str, FilePayload]) -> None:
        """Record the task's secrets and configs. Raises `TaskRejected` if a payload is missing."""
        container = task.spec.container
        referenced = [reference.object_id for reference in (*container.secrets, *container.configs)]
        if any(object_id not in payloads for object_id in referenced):
            raise TaskRejected("not available on this node")
        if referenced:
            self.files[task.id] = {object_id: payloads[object_id].data for object_id in referenced}

    def remove(self, task_id: str) -> None:
        self.files.pop(task_id, None)

    def task_ids(self) -> Sequence[str]:
        """The IDs of the tasks that have files."""
        return sorted(self.files)

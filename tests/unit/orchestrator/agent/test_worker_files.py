"""A task's secrets exist from before its container is created until the task ends."""

import asyncio
from collections.abc import Awaitable, Callable

from orchestrator.agent.worker import Worker
from orchestrator.model.container import ContainerSpec, FileReference
from orchestrator.model.files import FilePayload
from orchestrator.model.replacing import replace
from orchestrator.model.service import TaskSpec
from orchestrator.model.task import EndpointState, Task, TaskState, TaskStatus
from tests.fakes.fake_data_plane import FakeConnections
from tests.fakes.fake_engine import FakeEngine
from tests.fakes.fake_task_files import FakeTaskFiles
from tests.support import virtual_time

SPEC = TaskSpec(ContainerSpec("web:1", secrets=(FileReference("s1", "key", "key"),)))
TASK = Task("t1", "s", "web", 1, SPEC, 1, node_id="n1", status=TaskStatus(TaskState.ASSIGNED))
SECRET = FilePayload("s1", b"payload")


class Rig:
    """A worker on a fake engine; `until` waits for what it reports."""

    def __init__(self) -> None:
        self.engine = FakeEngine()
        self.files = FakeTaskFiles()
        self.states: list[TaskState] = []
        self._reported = asyncio.Event()
        self.worker = Worker(
            self.engine,
            FakeConnections(),
            self.files,
            wait_networks_ready=self._wait_networks_ready,
            wait_revision_applied=self._wait_revision_applied,
            report=self._report,
        )

    async def until(self, state: TaskState) -> None:
        while state not in self.states:
            self._reported.clear()
            await self._reported.wait()

    async def _wait_networks_ready(self, task: Task) -> None:
        return

    async def _wait_revision_applied(self, revision: int) -> None:
        return

    def _report(self, task_id: str, status: TaskStatus) -> None:
        self.states.append(status.state)
        self._reported.set()


def run(scenario: Callable[[Rig], Awaitable[None]]) -> None:
    async def bounded() -> None:
        rig = Rig()
        async with asyncio.timeout(5):
            try:
                await scenario(rig)
            finally:
                await rig.worker.close()

    virtual_time.run(bounded())


def test_files_outlast_their_assignment_but_not_their_task() -> None:
    async def scenario(rig: Rig) -> None:
        await rig.worker.assign((TASK,), (SECRET,))
        await rig.until(TaskState.RUNNING)
        # The managers no longer send the secrets of a running task.
        await rig.worker.assign((TASK,), ())
        assert rig.files.files == {"t1": {"s1": b"payload"}}
        await rig.engine.end("t1", exit_code=0)
        await rig.until(TaskState.COMPLETE)
        assert rig.files.files == {}

    run(scenario)


def test_files_of_a_stopped_task_are_removed() -> None:
    async def scenario(rig: Rig) -> None:
        await rig.worker.assign((TASK,), (SECRET,))
        await rig.until(TaskState.RUNNING)
        stopped = replace(TASK, desired_state=TaskState.SHUTDOWN, endpoint=EndpointState.RELEASED)
        await rig.worker.assign((stopped,), ())
        await rig.until(TaskState.SHUTDOWN)
        assert rig.files.files == {}

    run(scenario)


def test_a_task_without_its_secret_is_rejected() -> None:
    async def scenario(rig: Rig) -> None:
        await rig.worker.assign((TASK,), ())
        await rig.until(TaskState.REJECTED)
        assert rig.files.files == {}
        assert ("prepare", "t1") not in rig.engine.calls

    run(scenario)


def test_restarted_agent_removes_files_without_a_live_task() -> None:
    async def scenario(rig: Rig) -> None:
        rig.files.files = {"gone": {"s1": b"x"}, "t1": {"s1": b"x"}, "over": {"s1": b"x"}}
        over = replace(TASK, id="over", status=TaskStatus(TaskState.SHUTDOWN), desired_state=TaskState.SHUTDOWN)
        await rig.worker.assign((TASK, over), (SECRET,))
        assert rig.files.task_ids() == ["t1"]

    run(scenario)

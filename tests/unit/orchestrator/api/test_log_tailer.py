"""Following a service's logs while its tasks are replaced."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

import pytest

from orchestrator.api.log_tailer import LogTailer
from orchestrator.model.container import ContainerSpec
from orchestrator.model.replacing import replace
from orchestrator.model.service import Service, ServiceSpec, TaskSpec
from orchestrator.model.session import LogFrame, LogRequest
from orchestrator.model.task import Task, TaskState, TaskStatus
from orchestrator.state import actions as act
from orchestrator.state.cluster_state import ClusterState
from tests.fakes.cluster_backend import FakeClusterBackend, single_node_cluster
from tests.support import virtual_time

SPEC = TaskSpec(ContainerSpec("web:1"))


class Cluster:
    """A fake cluster whose task logs the test writes."""

    def __init__(self) -> None:
        self.backend: FakeClusterBackend = single_node_cluster()
        self.written: dict[str, asyncio.Queue[LogFrame]] = {}
        self.requested: list[LogRequest] = []
        self.backend.apply(act.CreateService(Service("s", ServiceSpec("web", SPEC), 0)))
        self.backend.logs = self.logs  # type: ignore[method-assign]

    async def logs(self, requests: Sequence[LogRequest]) -> AsyncIterator[LogFrame]:
        (request,) = requests
        self.requested.append(request)
        while True:
            frame = await self.written[request.task_id].get()
            yield replace(frame, request_id=request.request_id)
            if frame.end:
                return

    def start(self, task_id: str, state: TaskState = TaskState.RUNNING) -> None:
        self.written[task_id] = asyncio.Queue()
        version = self.backend.state.service("s").spec_version
        self.backend.apply(
            act.CreateTask(Task(task_id, "s", "web", 1, SPEC, version)),
            act.AllocateTask(task_id, ()),
            act.AssignTask(task_id, self.backend.leader_node_id or ""),
            act.ReportTaskStatus(task_id, TaskStatus(state)),
        )

    def write(self, task_id: str, text: str = "", *, end: bool = False) -> None:
        self.written[task_id].put_nowait(LogFrame(0, 1, text, end))

    def follow(self) -> AsyncIterator[LogFrame]:
        options = LogRequest(0, "", follow=True, tail="1")
        return LogTailer(
            self.backend, "s", options, lambda number, task: replace(options, request_id=number, task_id=task.id)
        ).frames()


def run(scenario: Callable[[Cluster], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(5):
            await scenario(Cluster())

    virtual_time.run(bounded())


def test_later_task_is_read_from_its_first_line() -> None:
    async def scenario(cluster: Cluster) -> None:
        cluster.start("t1")
        frames = cluster.follow()
        cluster.write("t1", "one")
        assert (await anext(frames)).data == "one"
        waiting = asyncio.ensure_future(anext(frames))
        cluster.start("t2", TaskState.PREPARING)
        cluster.write("t2", "two")
        await asyncio.sleep(1)
        assert not waiting.done()
        cluster.backend.apply(act.ReportTaskStatus("t2", TaskStatus(TaskState.STARTING)))
        frame = await waiting
        assert (frame.request_id, frame.data) == (1, "two")
        assert [(request.task_id, request.tail) for request in cluster.requested] == [("t1", "1"), ("t2", "all")]

    run(scenario)


def test_stream_ends_when_the_service_is_removed_and_its_logs_have_ended() -> None:
    async def scenario(cluster: Cluster) -> None:
        cluster.start("t1")
        reading = asyncio.ensure_future(_texts(cluster.follow()))
        await asyncio.sleep(0)
        cluster.backend.apply(act.RemoveService("s"))
        cluster.write("t1", "last words")
        cluster.write("t1", end=True)
        assert await reading == ["last words", ""]

    run(scenario)


def test_stream_ends_when_leadership_is_lost() -> None:
    async def scenario(cluster: Cluster) -> None:
        cluster.start("t1")
        reading = asyncio.ensure_future(_texts(cluster.follow()))
        await asyncio.sleep(0)
        cluster.backend.is_leader = False
        cluster.start("t2")
        assert await reading == []
        assert cluster.backend.subscribers == []

    run(scenario)


def test_failed_log_ends_the_stream_with_its_error() -> None:
    async def scenario(cluster: Cluster) -> None:
        cluster.start("t1")
        reading = asyncio.ensure_future(_texts(cluster.follow()))
        cluster.start("t2")
        del cluster.written["t2"]
        with pytest.raises(KeyError):
            await reading

    run(scenario)


async def _texts(frames: AsyncIterator[LogFrame]) -> list[str]:
    return [frame.data async for frame in frames]


def test_frames_do_not_trigger_task_lookups(monkeypatch: pytest.MonkeyPatch) -> None:
    looks = 0
    tasks_of_service = ClusterState.tasks_of_service

    def counted(state: ClusterState, service_id: str) -> list[Task]:
        nonlocal looks
        looks += 1
        return tasks_of_service(state, service_id)

    async def scenario(cluster: Cluster) -> None:
        cluster.start("t1")
        monkeypatch.setattr(ClusterState, "tasks_of_service", counted)
        frames = cluster.follow()
        for number in range(100):
            cluster.write("t1", str(number))
            assert (await anext(frames)).data == str(number)
        assert looks == 1

    run(scenario)

"""The conformance suite of `interfaces.Engine`, which runs against both the fake and the real engine.

A test provides an `EngineBed`: the engine, and tasks with a requested behaviour. Each check in `CHECKS` is a coroutine
function that raises `AssertionError`. A test bed is used for one check, and the test cleans it up.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from enum import StrEnum
from typing import Protocol

from orchestrator.interfaces import Engine, TaskFailed, TaskRejected
from orchestrator.model.replacing import replace
from orchestrator.model.session import LogRequest
from orchestrator.model.task import Task, TaskState, TaskStatus

DEADLINE_S = 30.0
EXIT_CODE = 3
LOG = ((1, "to stdout\n"), (2, "to stderr\n"))


class Behaviour(StrEnum):
    """The behaviour of a test bed's task."""

    RUNS = "runs until it is stopped"
    EXITS_WITH_ZERO = "ends at once with exit code 0"
    EXITS_WITH_ERROR = "ends at once with EXIT_CODE"
    HAS_NO_IMAGE = "its image is nowhere"
    HAS_NO_COMMAND = "its command is not in the image"
    BECOMES_HEALTHY = "runs, and its healthcheck soon passes"
    BECOMES_UNHEALTHY = "runs, and its healthcheck soon fails for good"
    WRITES_LOG = "writes LOG and ends"


class EngineBed(Protocol):
    """The test bed of a check."""

    @property
    def engine(self) -> Engine:
        """The engine under test."""
        ...

    def restarted(self) -> Engine:
        """A new engine object for the same containers, as after a restart of `swarmd`."""
        ...

    def task(self, behaviour: Behaviour) -> Task:
        """A new task without networks."""
        ...


Check = Callable[[EngineBed], Awaitable[None]]


async def run_check(check: Check, bed: EngineBed) -> None:
    """Run one check within its deadline."""
    async with asyncio.timeout(DEADLINE_S):
        await check(bed)


async def describes_the_node(bed: EngineBed) -> None:
    """The description has a hostname and the resources that the scheduler needs."""
    description = await bed.engine.describe()
    assert description.hostname
    assert description.resources.nano_cpus >= 1_000_000_000
    assert description.resources.memory_bytes > 0
    assert await anext(bed.engine.descriptions()) == description


async def prepares_once(bed: EngineBed) -> None:
    """`prepare` is idempotent, also after a restart of `swarmd`."""
    task = bed.task(Behaviour.RUNS)
    container_id = await bed.engine.prepare(task)
    assert container_id
    assert await bed.engine.prepare(task) == container_id
    assert await bed.restarted().prepare(task) == container_id
    assert _states(await bed.engine.tasks(), task) == [TaskState.READY]


async def starts_once(bed: EngineBed) -> None:
    """`start` returns RUNNING with the process ID, and is idempotent."""
    task, first = await _started(bed, Behaviour.RUNS)
    assert (first.state, first.error) == (TaskState.RUNNING, "")
    assert first.process_id > 0
    for engine in (bed.engine, bed.restarted()):
        again = await engine.start(task)
        assert (again.container_id, again.process_id) == (first.container_id, first.process_id)


async def never_runs_a_task_twice(bed: EngineBed) -> None:
    """Starting a task whose container has exited fails."""
    task, _ = await _started(bed, Behaviour.EXITS_WITH_ZERO)
    await bed.engine.wait_exit(task)
    for engine in (bed.engine, bed.restarted()):
        await _fails(engine.start(task), "ended")


async def rejects_a_missing_image(bed: EngineBed) -> None:
    """The error message matches Docker's."""
    task = bed.task(Behaviour.HAS_NO_IMAGE)
    await bed.engine.pull(task)
    error = await _fails(bed.engine.prepare(task), f"No such image: {task.spec.container.image}")
    assert isinstance(error, TaskRejected)


async def fails_to_start_a_missing_command(bed: EngineBed) -> None:
    """A missing command fails the task; it does not reject it."""
    task = bed.task(Behaviour.HAS_NO_COMMAND)
    await bed.engine.prepare(task)
    error = await _fails(bed.engine.start(task), "starting container failed: ")
    assert not isinstance(error, TaskRejected)


async def completes(bed: EngineBed) -> None:
    """Exit code 0 gives COMPLETE."""
    task, _ = await _started(bed, Behaviour.EXITS_WITH_ZERO)
    status = await bed.engine.wait_exit(task)
    assert (status.state, status.exit_code, status.error) == (TaskState.COMPLETE, 0, "")


async def fails_with_the_exit_code(bed: EngineBed) -> None:
    """A non-zero exit code gives FAILED, also after a restart of `swarmd`."""
    task, _ = await _started(bed, Behaviour.EXITS_WITH_ERROR)
    for engine in (bed.engine, bed.restarted()):
        status = await engine.wait_exit(task)
        assert (status.state, status.exit_code) == (TaskState.FAILED, EXIT_CODE)
        assert status.error == f"task: non-zero exit ({EXIT_CODE})"
    assert _states(await bed.engine.tasks(), task) == [TaskState.FAILED]


async def waits_for_no_health_without_a_check(bed: EngineBed) -> None:
    """Without a healthcheck, `wait_healthy` returns immediately."""
    task, _ = await _started(bed, Behaviour.RUNS)
    assert not bed.engine.has_healthcheck(task)
    await bed.engine.wait_healthy(task)


async def waits_for_health(bed: EngineBed) -> None:
    """`wait_healthy` returns when the healthcheck passes."""
    task, _ = await _started(bed, Behaviour.BECOMES_HEALTHY)
    assert bed.engine.has_healthcheck(task)
    await bed.engine.wait_healthy(task)


async def ends_unhealthy_tasks(bed: EngineBed) -> None:
    """Both `wait_healthy` and `wait_exit` report an unhealthy container, and neither stops it."""
    task, _ = await _started(bed, Behaviour.BECOMES_UNHEALTHY)
    health = asyncio.ensure_future(_fails(bed.engine.wait_healthy(task), ""))
    status = await bed.engine.wait_exit(task)
    await health
    assert (status.state, status.is_running_unhealthy) == (TaskState.FAILED, True)
    assert "unhealthy container" in status.error
    assert _states(await bed.engine.tasks(), task) == [TaskState.RUNNING]
    end = asyncio.ensure_future(bed.engine.wait_exit(task, watch_health=False))
    await bed.engine.stop(task)
    assert not (await end).is_running_unhealthy


async def stops(bed: EngineBed) -> None:
    """`wait_exit` returns after `stop`. Stopping a stopped or removed container is a no-op."""
    task, _ = await _started(bed, Behaviour.RUNS)
    end = asyncio.ensure_future(bed.engine.wait_exit(task))
    await bed.engine.stop(task)
    assert (await end).state in (TaskState.COMPLETE, TaskState.FAILED)
    await bed.engine.stop(task)
    await bed.engine.remove(task)
    await bed.engine.stop(task)


async def removes(bed: EngineBed) -> None:
    """`remove` also removes a running container, and is idempotent."""
    task, _ = await _started(bed, Behaviour.RUNS)
    await bed.engine.remove(task)
    assert _states(await bed.engine.tasks(), task) == []
    await bed.engine.remove(task)


async def finds_its_tasks_again(bed: EngineBed) -> None:
    """A restarted `swarmd` finds its tasks, and can stop and remove them by ID alone."""
    task, status = await _started(bed, Behaviour.RUNS)
    engine = bed.restarted()
    found = dict(await engine.tasks())[task.id]
    assert (found.state, found.container_id) == (TaskState.RUNNING, status.container_id)
    assert found.process_id == status.process_id
    id_only = replace(task, service_id="", service_name="", slot=0, node_id="")
    await engine.stop(id_only)
    await engine.remove(id_only)
    assert _states(await engine.tasks(), task) == []


async def streams_the_log(bed: EngineBed) -> None:
    """`logs` yields the requested streams with the request's number, followed by an end frame."""
    task, _ = await _started(bed, Behaviour.WRITES_LOG)
    await bed.engine.wait_exit(task)
    for streams in ((1, 2), (1,), (2,)):
        request = LogRequest(request_id=7, task_id=task.id, stdout=1 in streams, stderr=2 in streams)
        *frames, last = [frame async for frame in bed.engine.logs(request)]
        assert last.end
        assert {frame.request_id for frame in (*frames, last)} == {7}
        assert sorted((frame.stream, frame.data) for frame in frames) == [line for line in LOG if line[0] in streams]


async def follows_the_log_to_the_end(bed: EngineBed) -> None:
    """A followed log ends when its container exits."""
    task, _ = await _started(bed, Behaviour.RUNS)
    frames = bed.engine.logs(LogRequest(request_id=1, task_id=task.id, follow=True))
    last = asyncio.ensure_future(anext(aiter(frames)))
    await bed.engine.stop(task)
    assert (await last).end


async def returns_an_empty_log_without_a_container(bed: EngineBed) -> None:
    """A task without a container has an empty log."""
    task = bed.task(Behaviour.RUNS)
    assert [frame.end async for frame in bed.engine.logs(LogRequest(request_id=1, task_id=task.id))] == [True]


CHECKS: tuple[Check, ...] = (
    describes_the_node,
    prepares_once,
    starts_once,
    never_runs_a_task_twice,
    rejects_a_missing_image,
    fails_to_start_a_missing_command,
    completes,
    fails_with_the_exit_code,
    waits_for_no_health_without_a_check,
    waits_for_health,
    ends_unhealthy_tasks,
    stops,
    removes,
    finds_its_tasks_again,
    streams_the_log,
    follows_the_log_to_the_end,
    returns_an_empty_log_without_a_container,
)


async def _started(bed: EngineBed, behaviour: Behaviour) -> tuple[Task, TaskStatus]:
    task = bed.task(behaviour)
    await bed.engine.prepare(task)
    return task, await bed.engine.start(task)


async def _fails(step: Awaitable[object], text: str) -> TaskFailed:
    failure = None
    try:
        await step
    except TaskFailed as error:
        failure = error
    assert failure is not None, f"expected TaskFailed with {text!r}"
    assert text in str(failure), str(failure)
    return failure


def _states(found: Sequence[tuple[str, TaskStatus]], task: Task) -> list[TaskState]:
    return [status.state for task_id, status in found if task_id == task.id]

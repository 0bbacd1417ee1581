"""Manages this node's tasks: starts a runner for each assigned task and removes those no longer assigned."""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import Any

from orchestrator import clock
from orchestrator.agent.agent_rules import TaskTable
from orchestrator.agent.readiness import ReadinessGate
from orchestrator.agent.task_rules import TaskLife
from orchestrator.agent.task_runner import TaskEnvironment, TaskRunner
from orchestrator.duties import Backoff, end_duties, start_duty
from orchestrator.interfaces import Connections, Engine, TaskFiles
from orchestrator.model.container import ContainerSpec
from orchestrator.model.files import FilePayload
from orchestrator.model.service import TaskSpec
from orchestrator.model.task import Task, TaskStatus

logger = logging.getLogger(__name__)

FIRST_RETRY_S, LONGEST_RETRY_S = 0.1, 10.0
ERASURE_ATTEMPTS = 60


class Worker:
    """Keeps the node's containers as the last assignments say."""

    def __init__(
        self,
        engine: Engine,
        connections: Connections,
        files: TaskFiles,
        *,
        networks_carried: Callable[[Task], Coroutine[Any, Any, None]],
        data_plane_reached: Callable[[int], Coroutine[Any, Any, None]],
        report: Callable[[str, TaskStatus], None],
    ) -> None:
        self._engine = engine
        self._files = files
        self._payloads: Mapping[str, FilePayload] = {}
        self._environment = TaskEnvironment(
            engine,
            files,
            connections,
            ReadinessGate(engine, connections),
            lambda: self._payloads,
            networks_carried,
            data_plane_reached,
        )
        self._report = report
        self._table = TaskTable(clock.now, self._note_status)
        self._runners: dict[str, TaskRunner] = {}
        self._running: dict[str, asyncio.Task[None]] = {}
        self._erasing: dict[str, asyncio.Task[None]] = {}

    @property
    def statuses(self) -> tuple[tuple[str, TaskStatus], ...]:
        """(task id, status) of every task under way or at rest."""
        return self._table.statuses

    def process_ids(self) -> Mapping[str, int]:
        """Process id by task id of tasks whose container runs."""
        return {
            task_id: status.process_id
            for task_id, status in self._table.statuses
            if status.process_id and (status.still_runs or not status.state.is_terminal)
        }

    def task(self, task_id: str) -> Task | None:
        """The assignment, if the task is one of ours."""
        life = self._table.lives.get(task_id)
        return life.task if life else None

    async def obey(self, tasks: Sequence[Task], files: Sequence[FilePayload] = ()) -> None:
        """Make these the node's tasks: all of them, and no others. `files` are for those yet to be started."""
        self._payloads = {file.object_id: file for file in files}
        if not self._table.has_resumed:
            self._erase_strangers(self._table.resume(dict(await self._engine.tasks()), [task.id for task in tasks]))
            self._erase_left_files(tasks)
        changes = self._table.obey(tasks)
        for life in changes.ended:
            self._erase(life.task.id)
        for runner in self._runners.values():
            runner.reconsider()
        for life in changes.begun:
            self._start(life)

    async def close(self) -> None:
        """Stop tending the tasks; their containers run on."""
        await end_duties(*self._running.values(), *self._erasing.values())
        self._running.clear()
        self._runners.clear()

    async def erase_all(self) -> None:
        """End and erase every task: the node leaves the swarm."""
        for life in self._table.obey(()).ended:
            self._erase(life.task.id)
        await asyncio.gather(*self._erasing.values(), return_exceptions=True)

    def _start(self, life: TaskLife) -> None:
        runner = TaskRunner(life, self._environment)
        self._runners[life.task.id] = runner
        self._running[life.task.id] = start_duty(runner.run, f"task {life.task.id}")

    def _note_status(self, task_id: str, status: TaskStatus) -> None:
        if status.state.is_terminal:
            self._files.erase(task_id)
        self._report(task_id, status)

    def _erase(self, task_id: str) -> None:
        runner = self._runners.pop(task_id)
        running = self._running.pop(task_id)

        async def erase() -> None:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
            await self._until_done(runner.erase, task_id)

        self._track_erasure(task_id, erase)

    def _erase_strangers(self, task_ids: Sequence[str]) -> None:
        for task_id in task_ids:
            logger.info("removing a task that is no longer assigned task=%s", task_id)
            self._track_erasure(task_id, partial(self._erase_stranger, task_id))

    def _erase_left_files(self, tasks: Sequence[Task]) -> None:
        live = {task.id for task in tasks if not task.status.state.is_terminal}
        for task_id in self._files.task_ids():
            if task_id not in live:
                self._files.erase(task_id)

    async def _erase_stranger(self, task_id: str) -> None:
        # Nothing but the id is known any more, and the engine finds the container by that.
        stranger = Task(task_id, "", "", 0, TaskSpec(ContainerSpec("")), 0)

        async def erase() -> None:
            await self._engine.stop(stranger)
            await self._engine.remove(stranger)

        await self._until_done(erase, task_id)

    async def _until_done(self, erase: Callable[[], Coroutine[Any, Any, None]], task_id: str) -> None:
        backoff = Backoff(FIRST_RETRY_S, LONGEST_RETRY_S)
        for _ in range(ERASURE_ATTEMPTS):
            try:
                await erase()
            except OSError as error:
                logger.warning("could not remove a container yet task=%s error=%s", task_id, error)
                await asyncio.sleep(backoff.next())
            else:
                return
        # Its label says that it is ours, so the daemon finds it at its next start and tries again.
        logger.error("gave up removing a container task=%s", task_id)

    def _track_erasure(self, task_id: str, erasure: Callable[[], Coroutine[Any, Any, None]]) -> None:
        future = start_duty(erasure, f"removal of task {task_id}")
        self._erasing[task_id] = future
        future.add_done_callback(lambda _: self._forget_erasure(task_id))

    def _forget_erasure(self, task_id: str) -> None:
        self._erasing.pop(task_id, None)
        self._table.forget(task_id)

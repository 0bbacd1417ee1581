"""Manages this node's tasks: starts a runner for each assigned task and removes those no longer assigned."""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import Any

from orchestrator import clock
from orchestrator.agent.agent_rules import TaskTable
from orchestrator.agent.readiness import ReadinessGate
from orchestrator.agent.task_rules import TaskStateMachine
from orchestrator.agent.task_runner import TaskEnvironment, TaskRunner
from orchestrator.interfaces import Connections, Engine, TaskFiles
from orchestrator.model.container import ContainerSpec
from orchestrator.model.files import FilePayload
from orchestrator.model.service import TaskSpec
from orchestrator.model.task import Task, TaskStatus
from orchestrator.supervision import Backoff, cancel_and_wait, start_supervised

logger = logging.getLogger(__name__)

FIRST_RETRY_S, MAX_RETRY_S = 0.1, 10.0
REMOVAL_ATTEMPTS = 60


class Worker:
    """Reconciles the node's containers with the latest assignments."""

    def __init__(
        self,
        engine: Engine,
        connections: Connections,
        files: TaskFiles,
        *,
        wait_networks_ready: Callable[[Task], Coroutine[Any, Any, None]],
        wait_revision_applied: Callable[[int], Coroutine[Any, Any, None]],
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
            wait_networks_ready,
            wait_revision_applied,
        )
        self._report = report
        self._table = TaskTable(clock.now, self._on_status)
        self._runners: dict[str, TaskRunner] = {}
        self._running: dict[str, asyncio.Task[None]] = {}
        self._removals: dict[str, asyncio.Task[None]] = {}

    @property
    def statuses(self) -> tuple[tuple[str, TaskStatus], ...]:
        """(task id, status) of every assigned task."""
        return self._table.statuses

    def process_ids(self) -> Mapping[str, int]:
        """Map the ids of tasks with a running container to their process ids."""
        return {
            task_id: status.process_id
            for task_id, status in self._table.statuses
            if status.process_id and (status.is_running_unhealthy or not status.state.is_terminal)
        }

    def task(self, task_id: str) -> Task | None:
        """Return the task if it is assigned to this node."""
        machine = self._table.machines.get(task_id)
        return machine.task if machine else None

    async def assign(self, tasks: Sequence[Task], files: Sequence[FilePayload] = ()) -> None:
        """Replace the node's set of tasks. `files` has the secrets and configs of tasks that have yet to start."""
        self._payloads = {file.object_id: file for file in files}
        if not self._table.has_resumed:
            self._remove_orphans(self._table.resume(dict(await self._engine.tasks()), [task.id for task in tasks]))
            self._remove_orphaned_files(tasks)
        changes = self._table.assign(tasks)
        for machine in changes.removed:
            self._remove(machine.task.id)
        for runner in self._runners.values():
            runner.notify_updated()
        for machine in changes.added:
            self._start(machine)

    async def close(self) -> None:
        """Stop managing the tasks. Their containers keep running."""
        await cancel_and_wait(*self._running.values(), *self._removals.values())
        self._running.clear()
        self._runners.clear()

    async def remove_all(self) -> None:
        """Stop and remove every task, because the node is leaving the swarm."""
        for machine in self._table.assign(()).removed:
            self._remove(machine.task.id)
        await asyncio.gather(*self._removals.values(), return_exceptions=True)

    def _start(self, machine: TaskStateMachine) -> None:
        runner = TaskRunner(machine, self._environment)
        self._runners[machine.task.id] = runner
        self._running[machine.task.id] = start_supervised(runner.run, f"task {machine.task.id}")

    def _on_status(self, task_id: str, status: TaskStatus) -> None:
        if status.state.is_terminal:
            self._files.remove(task_id)
        self._report(task_id, status)

    def _remove(self, task_id: str) -> None:
        runner = self._runners.pop(task_id)
        running = self._running.pop(task_id)

        async def remove() -> None:
            await cancel_and_wait(running)
            await self._retry_removal(runner.remove, task_id)

        self._track_removal(task_id, remove)

    def _remove_orphans(self, task_ids: Sequence[str]) -> None:
        for task_id in task_ids:
            logger.info("removing a task that is no longer assigned task=%s", task_id)
            self._track_removal(task_id, partial(self._remove_orphan, task_id))

    def _remove_orphaned_files(self, tasks: Sequence[Task]) -> None:
        live = {task.id for task in tasks if not task.status.state.is_terminal}
        for task_id in self._files.task_ids():
            if task_id not in live:
                self._files.remove(task_id)

    async def _remove_orphan(self, task_id: str) -> None:
        # Only the task's id is known, which is enough for the engine to find the container.
        orphan = Task(task_id, "", "", 0, TaskSpec(ContainerSpec("")), 0)

        async def remove() -> None:
            await self._engine.stop(orphan)
            await self._engine.remove(orphan)

        await self._retry_removal(remove, task_id)

    async def _retry_removal(self, remove: Callable[[], Coroutine[Any, Any, None]], task_id: str) -> None:
        backoff = Backoff(FIRST_RETRY_S, MAX_RETRY_S)
        for _ in range(REMOVAL_ATTEMPTS):
            try:
                await remove()
            except OSError as error:
                logger.warning("could not remove a container yet task=%s error=%s", task_id, error)
                await asyncio.sleep(backoff.next())
            else:
                return
        # The container has a task label, so the daemon finds it at its next start and tries again.
        logger.error("gave up removing a container task=%s", task_id)

    def _track_removal(self, task_id: str, removal: Callable[[], Coroutine[Any, Any, None]]) -> None:
        future = start_supervised(removal, f"removal of task {task_id}")
        self._removals[task_id] = future
        future.add_done_callback(lambda _: self._forget_removal(task_id))

    def _forget_removal(self, task_id: str) -> None:
        self._removals.pop(task_id, None)
        self._table.forget(task_id)

"""Runs one task from assignment to exit by executing the steps of `task_rules` against the engine."""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

from msgspec import Struct

from orchestrator import clock
from orchestrator.agent.readiness import ReadinessGate
from orchestrator.agent.task_rules import Operation, OperationKind, Operations, Result, TaskStateMachine
from orchestrator.interfaces import Connections, Engine, TaskFailed, TaskFiles, TaskRejected
from orchestrator.model.files import FilePayload
from orchestrator.model.task import Task, TaskState, TaskStatus
from orchestrator.model.zero_loss import zero_loss_settings
from orchestrator.supervision import Backoff, cancel_and_wait, first_completed

logger = logging.getLogger(__name__)

FIRST_RETRY_S, MAX_RETRY_S = 0.1, 5.0
IN_FLIGHT_POLL_INTERVAL_S = 0.02
QUIET_MOMENT_TIMEOUT_S = 1.5
"""How long a stop waits for a moment at which even the connections that are never idle have no in-flight request."""
LISTED_S = 0.5
"""How long a removed task that had open connections stays listed with its report, for clients that poll."""


class TaskEnvironment(Struct, frozen=True):
    """The node's facilities that a task runner uses."""

    engine: Engine
    files: TaskFiles
    connections: Connections
    readiness: ReadinessGate
    payloads: Callable[[], Mapping[str, FilePayload]]
    """Contents of the secrets and configs in the latest assignments, by id."""
    wait_networks_ready: Callable[[Task], Coroutine[Any, Any, None]]
    wait_revision_applied: Callable[[int], Coroutine[Any, Any, None]]


class TaskRunner:
    """Runs one task. `run` ends only when cancelled; call `remove` after that. `notify_updated` is safe at any time."""

    def __init__(self, machine: TaskStateMachine, node: TaskEnvironment) -> None:
        self._machine = machine
        self._node = node
        self._updated = asyncio.Event()
        self._handlers: dict[OperationKind, Callable[[], Coroutine[Any, Any, TaskStatus | None]]] = {
            OperationKind.AWAIT_NETWORKS: lambda: self._node.wait_networks_ready(self._task),
            OperationKind.PULL: self._pull,
            OperationKind.CREATE: self._create,
            OperationKind.START: lambda: self._node.engine.start(self._task),
            OperationKind.AWAIT_READINESS: self._await_readiness,
            OperationKind.AWAIT_EXIT: self._await_exit,
            OperationKind.AWAIT_EXIT_IGNORING_HEALTH: lambda: self._node.engine.wait_exit(
                self._task, watch_health=False
            ),
            OperationKind.AWAIT_WITHDRAWAL: lambda: self._node.wait_revision_applied(self._task.withdrawn_revision),
            OperationKind.AWAIT_RESPONSES: self._await_responses,
            OperationKind.STOP: self._stop,
            OperationKind.IDLE: _wait_forever,
        }

    @property
    def _task(self) -> Task:
        return self._machine.task

    def notify_updated(self) -> None:
        """Signal that the assignment changed, which may cancel the current operation."""
        self._updated.set()

    async def run(self) -> None:
        backoff = Backoff(FIRST_RETRY_S, MAX_RETRY_S)
        while True:
            try:
                await self._run_step(self._machine.step())
            except TaskFailed as failure:
                await self._fail(failure)
            except OSError as error:
                # Engine errors may be transient. Until the engine responds, the task's state is unknown.
                logger.warning("the engine is not responding task=%s error=%s", self._task.id, error)
                await asyncio.sleep(backoff.next())
                continue
            except Exception as bug:
                # An unexpected error in one task must not affect the node's other tasks.
                logger.exception("unexpected task failure task=%s", self._task.id)
                await self._fail(TaskFailed(f"internal error: {bug}"))
            backoff.reset()

    async def remove(self) -> None:
        """Stop and remove the container, whatever its state. Call this after `run` was cancelled."""
        await self._node.engine.stop(self._task)
        self._node.files.remove(self._task.id)
        await self._node.engine.remove(self._task)

    async def _run_step(self, operations: Operations) -> None:
        try:
            operation = next(operations)
            while True:
                operation = operations.send(await self._execute(operation))
        except StopIteration:
            return

    async def _execute(self, operation: Operation) -> Result:
        work = self._handlers[operation.kind]
        if operation.should_cancel is None and operation.timeout_s is None:
            return Result(await work())
        done, superseded = await first_completed(
            work(), self._wait_superseded(operation), timeout_s=operation.timeout_s
        )
        if done:
            return Result(done.result())
        if not superseded:
            logger.warning(
                "timed out after %gs task=%s operation=%s", operation.timeout_s, self._task.id, operation.kind
            )
        return Result(cancelled=superseded is not None, timed_out=superseded is None)

    async def _wait_superseded(self, operation: Operation) -> None:
        while operation.should_cancel is None or not operation.should_cancel():
            self._updated.clear()
            await self._updated.wait()

    async def _pull(self) -> None:
        self._node.files.write(self._task, self._node.payloads())
        await self._node.engine.pull(self._task)

    async def _create(self) -> TaskStatus:
        return TaskStatus(container_id=await self._node.engine.prepare(self._task))

    async def _await_readiness(self) -> TaskStatus | None:
        exited, ready = await first_completed(
            self._node.engine.wait_exit(self._task),
            self._await_ready(),
        )
        if exited:
            return exited.result()
        if ready:
            ready.result()
        return None

    async def _await_ready(self) -> None:
        ports = await self._node.readiness.wait(self._task, self._machine.status, self._report_wait)
        if ports is not None:
            self._machine.record_ports(ports)

    async def _await_exit(self) -> TaskStatus:
        watcher = asyncio.create_task(self._watch_ports())
        try:
            return await self._node.engine.wait_exit(self._task)
        finally:
            await cancel_and_wait(watcher)

    async def _watch_ports(self) -> None:
        async for ports in self._node.readiness.watch(self._task, self._machine.status.process_id):
            self._machine.record_ports(ports)

    async def _await_responses(self) -> None:
        process_id = self._machine.status.process_id
        must_block = zero_loss_settings(self._task.labels).clients_retry
        deadline = clock.monotonic() + QUIET_MOMENT_TIMEOUT_S
        count_in_flight = self._node.connections.count_in_flight
        while await count_in_flight(process_id, idle_timeout=0.0, with_never_idle=clock.monotonic() < deadline):
            if must_block:
                await self._node.connections.block_new_requests(process_id)
                must_block = False
            await asyncio.sleep(IN_FLIGHT_POLL_INTERVAL_S)

    async def _stop(self) -> None:
        # A response that waited for the daemon when the container exits would be lost.
        report = self._node.connections.end_drain(self._machine.status.process_id)
        self._machine.record_drain(report)
        is_notable = self._task.desired_state is TaskState.REMOVE and (report.busy or report.idle)
        await asyncio.gather(self._node.engine.stop(self._task), asyncio.sleep(LISTED_S if is_notable else 0))

    def _report_wait(self, reason: str, timed_out: bool) -> None:
        logger.warning("a task is not ready task=%s reason=%s", self._task.id, reason)
        self._machine.report_not_ready(reason, timed_out)

    async def _fail(self, failure: TaskFailed) -> None:
        logger.warning("task failed task=%s error=%s", self._task.id, failure)
        state = self._machine.state_after_failure(is_rejection=isinstance(failure, TaskRejected))
        has_stopped = state is not TaskState.FAILED or await self._try_to_stop()
        self._machine.fail(state, str(failure), is_node_fault=failure.is_node_fault)
        # The container survives a restart of the engine. The task's removal cancels these retries.
        backoff = Backoff(FIRST_RETRY_S, MAX_RETRY_S)
        while not has_stopped:
            await asyncio.sleep(backoff.next())
            has_stopped = await self._try_to_stop()

    async def _try_to_stop(self) -> bool:
        try:
            await self._node.engine.stop(self._task)
        except OSError as error:
            logger.error("a failed task may still be running task=%s error=%s", self._task.id, error)
            return False
        return True


async def _wait_forever() -> None:
    await asyncio.Event().wait()

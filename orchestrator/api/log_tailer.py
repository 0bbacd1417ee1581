"""Follows the logs of a service's tasks, including tasks that are created later."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable

from orchestrator.api.backend import ClusterBackend
from orchestrator.model.replacing import replace
from orchestrator.model.session import LogFrame, LogRequest
from orchestrator.model.task import Task, TaskState
from orchestrator.supervision import cancel_and_wait

QUEUE_FRAMES = 64
"""A full queue applies backpressure to the nodes that send the logs, so a slow client cannot exhaust memory."""


class LogTailer:
    """Follows one service until it is removed and its last log has ended, or until this manager loses leadership.

    `on_open` is called with the request id and task of each log before its first frame.
    """

    def __init__(
        self, cluster: ClusterBackend, service_id: str, options: LogRequest, on_open: Callable[[int, Task], LogRequest]
    ) -> None:
        self._cluster = cluster
        self._service_id = service_id
        self._options = options
        self._on_open = on_open
        self._followed: set[str] = set()
        """Ids of the tasks whose logs have been opened, limited to tasks that are still in the state."""
        self._opened_logs = 0
        self._pumps: set[asyncio.Task[None]] = set()
        """The reader tasks, one for each log that has not ended."""
        self._failure: BaseException | None = None
        self._may_have_new_tasks = True
        """Whether the service may have tasks that are not followed yet."""
        self._frames: asyncio.Queue[LogFrame | None] = asyncio.Queue(QUEUE_FRAMES)
        """A None item only wakes the consumer."""

    async def frames(self) -> AsyncIterator[LogFrame]:
        """Yield the frames of all logs as they arrive. If a log fails, raises its error."""
        unsubscribe = self._cluster.subscribe(self._on_state_change)
        try:
            self._open_logs(self._options)
            while not self._is_done():
                frame = await self._frames.get()
                if frame is not None:
                    yield frame
                if self._failure is not None:
                    raise self._failure
                if self._may_have_new_tasks:
                    # `--tail` applies only to the initial logs. All output of a later task is new.
                    self._open_logs(replace(self._options, tail="all"))
        finally:
            unsubscribe()
            await cancel_and_wait(*self._pumps)

    def _on_state_change(self) -> None:
        self._may_have_new_tasks = True
        self._wake_consumer()

    def _wake_consumer(self) -> None:
        # A full queue already wakes the consumer.
        with contextlib.suppress(asyncio.QueueFull):
            self._frames.put_nowait(None)

    def _is_done(self) -> bool:
        if not self._cluster.is_leader:
            return True
        is_idle = self._frames.empty() and not self._pumps
        return is_idle and self._service_id not in self._cluster.state.services

    def _open_logs(self, options: LogRequest) -> None:
        self._may_have_new_tasks = False
        tasks = self._cluster.state.tasks_of_service(self._service_id)
        self._followed.intersection_update(task.id for task in tasks)
        for task in tasks:
            if task.id not in self._followed and task.status.state >= TaskState.STARTING and task.node_id:
                request = self._on_open(self._opened_logs, task)
                self._followed.add(task.id)
                self._opened_logs += 1
                pump = asyncio.create_task(self._pump(replace(request, tail=options.tail)), name=f"log of {task.id}")
                self._pumps.add(pump)
                pump.add_done_callback(self._on_pump_done)

    async def _pump(self, request: LogRequest) -> None:
        async for frame in self._cluster.logs([request]):
            await self._frames.put(frame)

    def _on_pump_done(self, pump: asyncio.Task[None]) -> None:
        self._pumps.discard(pump)
        if not pump.cancelled():
            self._failure = self._failure or pump.exception()
        self._wake_consumer()

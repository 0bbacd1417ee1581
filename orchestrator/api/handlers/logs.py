"""The logs of all tasks of a service, or of one task, as one stream."""

import logging
import re
from collections.abc import AsyncGenerator, AsyncIterator

from aiohttp import web

from orchestrator.api import requests
from orchestrator.api.backend import ClusterBackend
from orchestrator.api.context import CONTEXT, api_version, wait_for_disconnect
from orchestrator.api.errors import BadRequest
from orchestrator.api.log_stream import LogFormat, LogStream, context_details, has_own_details
from orchestrator.api.log_tailer import LogTailer
from orchestrator.api.lookup import find_service, find_task
from orchestrator.model.replacing import replace
from orchestrator.model.session import LogFrame, LogRequest
from orchestrator.model.task import Task
from orchestrator.supervision import first_completed

MULTIPLEXED_SINCE = (1, 42)

_logger = logging.getLogger(__name__)


async def service_logs(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`GET /services/{id}/logs`: the logs of all tasks that are assigned to a node."""
    service = find_service(cluster.state, request.match_info["id"])
    log = _Log(request, tty=service.spec.task.container.tty)
    if log.options.follow:
        return await log.send(LogTailer(cluster, service.id, log.options, log.open).frames())
    tasks = [task for task in cluster.state.tasks_of_service(service.id) if task.node_id]
    return await log.send(cluster.logs([log.open(request_id, task) for request_id, task in enumerate(tasks)]))


async def task_logs(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`GET /tasks/{id}/logs`."""
    task = find_task(cluster.state, request.match_info["id"])
    log = _Log(request, tty=task.spec.container.tty)
    return await log.send(cluster.logs([log.open(0, task)] if task.node_id else []))


class _Log:
    """One log response, in the requested format. Raises `BadRequest`."""

    def __init__(self, request: web.Request, *, tty: bool) -> None:
        self.options = _options(request)
        self._request = request
        self._format = LogFormat(
            multiplexed=not tty, details=requests.flag(request, "details"), timestamps=self.options.timestamps
        )
        self._stream = LogStream(self._format)

    def open(self, request_id: int, task: Task) -> LogRequest:
        """Register the task's log under `request_id`, and return the request for its agent."""
        annotated = self._format.details and has_own_details(task.spec.log_driver)
        self._stream.open(request_id, context_details(task.node_id, task.service_id, task.id), annotated=annotated)
        return replace(self.options, request_id=request_id, task_id=task.id, details=annotated)

    async def send(self, frames: AsyncIterator[LogFrame]) -> web.StreamResponse:
        """Stream the frames to the client. Raises `NotAvailable` if too many clients follow logs."""
        with self._request.app[CONTEXT].stream_clients.slot():
            return await self._send(frames)

    async def _send(self, frames: AsyncIterator[LogFrame]) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": _content_type(self._request, self._format)})
        await response.prepare(self._request)
        try:
            for task in await first_completed(self._copy(frames, response), wait_for_disconnect(self._request)):
                if task:
                    task.result()
            await response.write_eof()
        except ConnectionResetError:
            _logger.debug("log client disconnected", extra={"path": self._request.path})
        return response

    async def _copy(self, frames: AsyncIterator[LogFrame], response: web.StreamResponse) -> None:
        try:
            async for frame in frames:
                if data := self._stream.feed(frame):
                    await response.write(data)
            if missing := self._stream.close():
                await response.write(missing)
        finally:
            if isinstance(frames, AsyncGenerator):
                await frames.aclose()


def _content_type(request: web.Request, log_format: LogFormat) -> str:
    if log_format.multiplexed and api_version(request) >= MULTIPLEXED_SINCE:
        return "application/vnd.docker.multiplexed-stream"
    return "application/vnd.docker.raw-stream"


def _options(request: web.Request) -> LogRequest:
    """Parse the query into a `LogRequest` without a task. Raises `BadRequest`."""
    stdout, stderr = requests.flag(request, "stdout"), requests.flag(request, "stderr")
    if not stdout and not stderr:
        raise BadRequest("Bad parameters: you must choose at least one stream")
    return LogRequest(
        request_id=0,
        task_id="",
        follow=requests.flag(request, "follow"),
        stdout=stdout,
        stderr=stderr,
        since=_since(request.query.get("since", "")),
        tail=_tail(request.query.get("tail", "")),
        timestamps=requests.flag(request, "timestamps"),
    )


def _since(text: str) -> float:
    """Parse `since`, which clients send as "seconds.nanoseconds", into seconds since the epoch."""
    if not text:
        return 0.0
    if not re.fullmatch(r"[0-9]{1,12}(\.[0-9]{1,9})?", text):
        raise BadRequest(f'invalid value for "since": {text}')
    return float(text)


def _tail(text: str) -> str:
    if text in ("", "all"):
        return "all"
    if not re.fullmatch(r"-?[0-9]{1,18}", text):
        raise BadRequest('tail value must be a positive integer or "all"')
    if text.startswith("-"):
        raise BadRequest("negative tail values not supported")
    return text

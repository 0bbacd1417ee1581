"""Runs tasks as containers of the node's Docker engine.

Each method is one step of the task lifecycle, and the agent decides what comes next. Every engine call delays every
task start, so the common path has only these: create; start and inspect; wait.
"""

import asyncio
import contextlib
import json
import logging
import math
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any

import aiohttp
from msgspec import Struct

from orchestrator import clock
from orchestrator.executor import status_rules
from orchestrator.executor.container_rules import (
    bridge_network_name,
    create_body,
    endpoint_settings,
)
from orchestrator.executor.engine_client import CALL_TIMEOUT_S, EngineClient, EngineError, ignore_not_found
from orchestrator.executor.image_puller import ImagePuller
from orchestrator.executor.log_rules import MAX_FRAME_BYTES, Demultiplexer
from orchestrator.executor.task_files import ResolvConfFiles
from orchestrator.interfaces import Engine, TaskFailed, TaskRejected
from orchestrator.model.docker import LABEL_NETWORK_ID, LABEL_TASK_ID
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.node import NodeDescription
from orchestrator.model.session import LogFrame, LogRequest
from orchestrator.model.task import NetworkAttachment, Task, TaskStatus
from orchestrator.supervision import first_completed

START_TIMEOUT_S = 120.0
"""This timeout only guards against a hung engine. Docker's CLI waits indefinitely."""

KILL_MARGIN_S = 30.0
"""Added to the grace period, because the engine kills the container and cleans up before it responds."""

DESCRIBE_TIMEOUT_S = 1.0
"""After this timeout, a node with a hung engine uses its cached description: managers wait only 5 s for it."""

DESCRIBE_PERIOD_S = 60.0
"""Interval between polls of the node description. The engine emits no event for CPU or memory changes."""

_EVENTS_OVERLAP_S = 2.0
"""The engine responds to an events request just before it subscribes. Requesting the last seconds too closes that gap.
"""

_CONCURRENT_INSPECTIONS = 8

logger = logging.getLogger(__name__)


class _Container(Struct, frozen=True):
    """Cached state of a task's container."""

    id: str
    has_started: bool = False
    has_healthcheck: bool | None = None
    """None before the first inspection."""


class DockerEngine(Engine):
    """Implements `Engine` with the Docker Engine API.

    `nameservers` returns a task's primary DNS servers, and `resolver_files` writes them to its resolv.conf.
    `network_name` returns the engine's name of a cluster network. With `prefers_offline_images` a local image is used
    without checking the registry, even if its tag has moved.
    """

    def __init__(
        self,
        client: EngineClient,
        nameservers: Callable[[Task], tuple[str, ...]] = lambda _: (),
        resolver_files: ResolvConfFiles | None = None,
        network_name: Callable[[str], str] = bridge_network_name,
        prefers_offline_images: bool = True,
    ) -> None:
        self._client = client
        self._description: NodeDescription | None = None
        self._images = ImagePuller(client, prefers_offline=prefers_offline_images)
        self._nameservers = nameservers
        self._resolver_files = resolver_files
        self._network_name = network_name
        self._containers: dict[str, _Container] = {}
        """Containers by task id, until the task is removed."""

    @property
    def description(self) -> NodeDescription:
        """The cached node description; empty before the first query."""
        return self._description or NodeDescription("")

    async def describe(self) -> NodeDescription:
        """Return the node's description, or the cached one if the engine fails. Raises `EngineError` without one."""
        cached = self._description
        try:
            return await self._fetch_description(DESCRIBE_TIMEOUT_S if cached else CALL_TIMEOUT_S)
        except EngineError:
            if cached is None:
                raise
            return cached

    async def descriptions(self) -> AsyncIterator[NodeDescription]:
        filters = json.dumps({"type": ["daemon", "plugin"]})
        async with self._client.stream("GET", "events", {"filters": filters}) as events:
            while True:
                yield await self._fetch_description(CALL_TIMEOUT_S)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(DESCRIBE_PERIOD_S):
                        if not await events.readline():
                            return

    async def _fetch_description(self, timeout_s: float) -> NodeDescription:
        self._description = status_rules.node_description(await self._client.call("GET", "info", timeout_s=timeout_s))
        return self._description

    async def pull(self, task: Task) -> None:
        await self._images.pull(task.spec.container.image, task.spec.container.registry_auth)

    async def prepare(self, task: Task) -> str:
        try:
            node = self._description or await self.describe()
            nameservers = self._nameservers(task)
            resolv_conf = await self._resolver_files.write(task, nameservers) if self._resolver_files else ""
            body = create_body(task, node, nameservers, resolv_conf, self._network_name)
            return await self._create(task, body)
        except EngineError as error:
            raise TaskRejected(str(error), is_node_fault=error.is_unreachable) from error
        except (InvalidArgument, OSError) as error:
            raise TaskRejected(str(error)) from error

    async def start(self, task: Task) -> TaskStatus:
        """Start the container, and return RUNNING. The process id is 0 if the container has already exited."""
        try:
            cached = self._containers.get(task.id)
            if cached is None or cached.has_started:
                found = await self._inspect(task)
                if status_rules.has_exited(found):
                    # The engine would start it again, but a task runs only once.
                    raise TaskFailed(status_rules.exited_status(found, clock.now()).error or "task: has already ended")
            try:
                await self._start(task)
            except EngineError as error:
                if cached is None or cached.has_started or not error.is_not_found:
                    raise
                await self._recreate(task)
            return status_rules.running_status(await self._inspect(task), clock.now())
        except EngineError as error:
            raise TaskFailed(f"starting container failed: {error}", is_node_fault=error.is_unreachable) from error

    async def _start(self, task: Task) -> None:
        await self._client.call("POST", f"{self._path(task)}/start", timeout_s=START_TIMEOUT_S)

    async def _recreate(self, task: Task) -> None:
        """Recreate a container that was removed before its start: `docker system prune` considers it unused.

        Its image may have been removed too.
        """
        logger.warning("the prepared container was removed: creating another", extra={"task_id": task.id})
        del self._containers[task.id]
        try:
            await self.pull(task)
            await self.prepare(task)
        except TaskRejected as error:
            raise TaskFailed(f"starting container failed: {error}", is_node_fault=error.is_node_fault) from error
        await self._start(task)

    async def wait_healthy(self, task: Task) -> None:
        try:
            container = await self._inspect(task)
            if not status_rules.has_healthcheck(container):
                return
            timeout_s = status_rules.health_timeout_s(container)
            try:
                async with asyncio.timeout(timeout_s):
                    await self._wait_health(task, "healthy")
            except TimeoutError as error:
                raise TaskFailed(f"container was not healthy within {timeout_s:g} s") from error
        except EngineError as error:
            raise TaskFailed(str(error), is_node_fault=error.is_unreachable) from error

    def has_healthcheck(self, task: Task) -> bool:
        """Whether the started container has a healthcheck; before it was started, whether its spec has one."""
        cached = self._containers.get(task.id)
        if cached is not None and cached.has_healthcheck is not None:
            return cached.has_healthcheck
        check = task.spec.container.healthcheck
        return check is not None and bool(check.test) and not check.is_disabled

    async def wait_exit(self, task: Task, *, watch_health: bool = True) -> TaskStatus:
        try:
            if task.id not in self._containers:
                await self._inspect(task)
            cause = await self._wait_exit_or_unhealthy(task, watch_health and self.has_healthcheck(task))
            container = await self._inspect(task)
        except EngineError as error:
            if error.is_not_found:
                raise TaskFailed(str(error)) from error
            raise
        return status_rules.exited_status(container, clock.now(), cause)

    async def stop(self, task: Task) -> None:
        # The engine takes whole seconds, so the grace period is rounded up.
        grace_s = math.ceil(task.spec.container.effective_stop_grace_period)
        with ignore_not_found():
            await self._client.call(
                "POST", f"{self._path(task)}/stop", {"t": str(grace_s)}, timeout_s=grace_s + KILL_MARGIN_S
            )

    async def remove(self, task: Task) -> None:
        parameters = {"force": "1", "v": "1"}
        try:
            await self._client.call("DELETE", self._path(task), parameters, timeout_s=START_TIMEOUT_S)
        except EngineError as error:
            # A conflict means that the container's removal is already in progress.
            if not (error.is_not_found or error.is_conflict):
                raise
        self._containers.pop(task.id, None)
        if self._resolver_files is not None:
            await self._resolver_files.remove(task.id)

    async def standalone_containers(self) -> Mapping[str, str]:
        filters = json.dumps({"label": [LABEL_NETWORK_ID]})
        networks = await self._client.call("GET", "networks", {"filters": filters})
        cluster_networks = {network["Id"]: network["Labels"][LABEL_NETWORK_ID] for network in networks}
        running = await self._client.call("GET", "containers/json")
        found = {
            cluster_networks[endpoint["NetworkID"]]: container["Names"][0].removeprefix("/")
            for container in running
            if LABEL_TASK_ID not in (container["Labels"] or {})
            for endpoint in container["NetworkSettings"]["Networks"].values()
            if endpoint["NetworkID"] in cluster_networks
        }
        return dict(sorted(found.items()))

    async def tasks(self) -> Sequence[tuple[str, TaskStatus]]:
        listed = await self._list(all="1")
        semaphore = asyncio.Semaphore(_CONCURRENT_INSPECTIONS)

        async def observe(listed_container: Mapping[str, Any]) -> tuple[str, TaskStatus] | None:
            with ignore_not_found():
                async with semaphore:
                    container = await self._client.call("GET", f"containers/{listed_container['Id']}/json")
                task_id = container["Config"]["Labels"][LABEL_TASK_ID]
                self._cache(task_id, container)
                return task_id, status_rules.observed_status(container, clock.now())
            return None

        found = await asyncio.gather(*(observe(container) for container in listed))
        return sorted((item for item in found if item is not None), key=lambda item: item[0])

    async def host_ports(self) -> frozenset[tuple[str, int]]:
        """(protocol, port) of every port that tasks publish in host mode. Raises `EngineError` (an `OSError`)."""
        ports = (port for container in await self._list() for port in container["Ports"])
        return frozenset((port["Type"], port["PublicPort"]) for port in ports if port.get("PublicPort"))

    async def _list(self, label: str = LABEL_TASK_ID, **parameters: str) -> Sequence[Mapping[str, Any]]:
        parameters["filters"] = json.dumps({"label": [label]})
        found: Sequence[Mapping[str, Any]] = await self._client.call("GET", "containers/json", parameters)
        return found

    async def logs(self, request: LogRequest) -> AsyncIterator[LogFrame]:
        """Yield the log in frames of at most `log_rules.MAX_FRAME_BYTES`; only the end frame without a container."""
        problem = ""
        try:
            container = await self._container_of(request.task_id)
            params = {
                "follow": str(int(request.follow)),
                "stdout": str(int(request.stdout)),
                "stderr": str(int(request.stderr)),
                "since": f"{request.since:.9f}",
                "tail": request.tail,
                "timestamps": str(int(request.timestamps)),
                "details": str(int(request.details)),
            }
            async with self._client.stream("GET", f"containers/{container['Id']}/logs", params) as content:
                demultiplexer = Demultiplexer(is_multiplexed=not container["Config"]["Tty"])
                async for chunk in content.iter_chunked(MAX_FRAME_BYTES):
                    for stream, data in demultiplexer.feed(chunk):
                        yield LogFrame(request_id=request.request_id, stream=stream, data=data.decode("latin-1"))
        except EngineError as error:
            logger.warning("task log stream was interrupted", extra={"task_id": request.task_id, "error": str(error)})
            problem = "" if error.is_not_found else f"task {request.task_id}: {error}"
        yield LogFrame(request_id=request.request_id, end=True, error=problem)

    async def _create(self, task: Task, body: Mapping[str, Any]) -> str:
        try:
            # The engine first copies the image's files into a new volume, which may take minutes.
            created = await self._client.call_while_responsive(
                "POST", "containers/create", {"name": task.container_name}, body
            )
        except EngineError as error:
            if not error.is_conflict:
                raise
            return await self._adopt(task)
        self._containers[task.id] = _Container(id=str(created["Id"]))
        await self._connect(task, task.attachments[1:])
        return str(created["Id"])

    async def _adopt(self, task: Task) -> str:
        """Adopt the container that an earlier attempt created, and return its id. Its name contains the task's id."""
        container = await self._inspect(task)
        connected = container["NetworkSettings"]["Networks"]
        missing = [item for item in task.attachments if self._network_name(item.network_id) not in connected]
        await self._connect(task, missing)
        return str(container["Id"])

    async def _connect(self, task: Task, attachments: Sequence[NetworkAttachment]) -> None:
        """Connect the networks sequentially, because the engine names the interfaces in this order."""
        for item in attachments:
            body = {"Container": task.container_name, "EndpointConfig": endpoint_settings(item, task.spec.networks)}
            await self._client.call("POST", f"networks/{self._network_name(item.network_id)}/connect", body=body)

    def _path(self, task: Task) -> str:
        """The container's API path, by id if known: the name is unknown for a task that is no longer assigned."""
        cached = self._containers.get(task.id)
        return f"containers/{cached.id if cached else task.container_name}"

    async def _inspect(self, task: Task) -> Mapping[str, Any]:
        """Inspect the task's container, and cache what later calls need."""
        container: Mapping[str, Any] = await self._client.call("GET", f"{self._path(task)}/json")
        self._cache(task.id, container)
        return container

    def _cache(self, task_id: str, container: Mapping[str, Any]) -> None:
        self._containers[task_id] = _Container(
            container["Id"], status_rules.has_started(container), status_rules.has_healthcheck(container)
        )

    async def _container_of(self, task_id: str) -> Mapping[str, Any]:
        cached = self._containers.get(task_id)
        if cached is not None:
            container_id = cached.id
        else:
            listed = await self._list(f"{LABEL_TASK_ID}={task_id}", all="1")
            if not listed:
                raise EngineError(404, f"no container of task {task_id}")
            container_id = listed[0]["Id"]
        container: Mapping[str, Any] = await self._client.call("GET", f"containers/{container_id}/json")
        return container

    async def _wait_exit_or_unhealthy(self, task: Task, watch_health: bool) -> str:
        """Wait until the container exits (returns "") or becomes unhealthy (returns the reason)."""
        if watch_health:
            exit_watch, health_watch = await first_completed(
                self._wait_exit(task), self._wait_health(task, "unhealthy")
            )
            if exit_watch:
                return exit_watch.result()
            if health_watch and _became_unhealthy(health_watch, task):
                logger.warning("container is unhealthy", extra={"task_id": task.id})
                return status_rules.UNHEALTHY
        return await self._wait_exit(task)

    async def _wait_exit(self, task: Task) -> str:
        await self._client.call("POST", f"{self._path(task)}/wait", timeout_s=None)
        return ""

    async def _wait_health(self, task: Task, expected: str) -> None:
        """Wait until the container's health is `expected`. Raises `TaskFailed` when that is no longer possible."""
        filters = {"container": [self._path(task).rpartition("/")[2]], "event": ["health_status", "die"]}
        since = f"{clock.now() - _EVENTS_OVERLAP_S:.9f}"
        async with self._client.stream("GET", "events", {"filters": json.dumps(filters), "since": since}) as events:
            container = await self._inspect(task)
            health = status_rules.health_of(container)
            if not container["State"]["Running"]:
                raise TaskFailed(status_rules.exit_error(container["State"]["ExitCode"]) or "task: has ended")
            while health != expected:
                if health == "unhealthy":
                    raise TaskFailed(status_rules.UNHEALTHY)
                health = await _next_health(events)


def _became_unhealthy(health_watch: asyncio.Task[None], task: Task) -> bool:
    """Whether the health watch ended because the container is unhealthy, not because of an exit or an engine error."""
    error = health_watch.exception()
    if isinstance(error, EngineError):
        logger.warning("stopped monitoring container health", extra={"task_id": task.id, "error": str(error)})
    return error is None


async def _next_health(events: aiohttp.StreamReader) -> str:
    line = await events.readline()
    if not line:
        raise EngineError(0, "the engine ended its event stream")
    event = json.loads(line)
    if event["Action"] == "die":
        exit_code = int(event["Actor"]["Attributes"].get("exitCode", 0))
        raise TaskFailed(status_rules.exit_error(exit_code) or "task: has ended")
    return str(event["Action"]).removeprefix("health_status: ")

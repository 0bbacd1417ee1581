"""An existing swarm: its services are updated through a manager's API, and changes to its nodes are restored."""

from __future__ import annotations

import dataclasses
import functools
import tempfile
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.access import SwarmAccess, SwarmNode
from pytest_swarm.cluster.endpoints import EngineEndpoint, NoSwarm, endpoint_of_context, endpoint_of_host, open_client
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.cluster.faults.methods import FaultMethods
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.change_log import POLICY, ChangeLog, Restoration
from pytest_swarm.cluster.services.service import CONVERGE_SECONDS, Service
from pytest_swarm.cluster.services.service_spec import Deployment, Spec, image_of
from pytest_swarm.cluster.services.submission import api_errors, send_spec, submit
from pytest_swarm.cluster.swarm import Swarm, Task, try_all
from pytest_swarm.runtime.arguments import reads_arguments
from pytest_swarm.runtime.engine_variables import pinned_environment
from pytest_swarm.runtime.errors import ExpectedError, SwarmError
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.signals import defer_interrupts
from pytest_swarm.runtime.values import Duration
from pytest_swarm.runtime.waiting import DeadlineExceeded

if TYPE_CHECKING:
    import docker

    from pytest_swarm.stack.stack import Stack

_UNROUTABLE = ("", "0.0.0.0", "127.0.0.1")  # reported by a single-machine swarm that knows no other address


class Refused(SwarmError):
    """The operation is not possible on an existing swarm, or needs `--swarm-allow-faults`."""


class NotRestored(ExpectedError):
    """A service setting that we changed could not be restored. The message includes the command that restores it."""


@dataclasses.dataclass(frozen=True)
class RemoteNode:
    """A node of an existing swarm. Only the node that we are connected to has an `engine`."""

    name: str
    address: str
    engine: docker.DockerClient | None = None
    docker_version: str = ""

    @property
    def is_down(self) -> bool:
        return self.engine is None

    @property
    def client(self) -> docker.DockerClient:
        if self.engine is None:
            raise Refused(f"the engine of {self.name} is not reachable: connect to that node with --swarm-host")
        return self.engine

    def forward(self, port: int) -> tuple[str, int]:
        return self.address, port


class ExistingService(Service):
    """A service that the tests did not deploy. Changes to it are recorded so that they can be restored."""

    def __init__(self, cluster: SwarmAccess, service_id: str, deployment: Deployment) -> None:
        super().__init__(cluster, service_id, deployment)
        self._changes = ChangeLog()

    def restore(self, names: Collection[str]) -> tuple[Spec, Restoration]:
        """Restore the named settings (see `change_log.py`) in one request, without waiting. Raises NotRestored.

        Returns the specification that was replaced, and the result.
        """

        def attempt() -> tuple[Spec, Restoration]:
            current = self.inspect()
            restoration = self._changes.restore(current["Spec"], names)
            if restoration.spec != current["Spec"]:
                self._send(current, restoration.spec)
            return current["Spec"], restoration

        command = self._changes.command(self.name, names)
        self.has_hold_policy = False
        try:
            with defer_interrupts():
                return submit(attempt, what=f"the restoration of {self.name}", timeout=CONVERGE_SECONDS)
        except api_errors(DeadlineExceeded) as error:
            raise NotRestored(f"{self.name} could not be restored ({one_line(error)}): run {command}") from None

    def has_changed(self, names: Collection[str]) -> bool:
        """Whether we have sent another value for any of these settings."""
        return bool(self._changes.command(self.name, names))

    def end_hold(self) -> None:
        """Restore the update policy after a hold that failed or was interrupted. Raises NotRestored."""
        if self.has_hold_policy:
            self.restore(POLICY)

    def request_removal(self, timeout: float = CONVERGE_SECONDS) -> None:
        """Raise Refused: a removed service could not be restored."""
        raise Refused(f"{self.name} existed before the tests, so they may not remove it")

    def _send(self, current: Spec, spec: Spec) -> None:
        self._changes.record(current["Spec"], spec)
        auth = cast(ExistingSwarm, self.cluster)._registry_auth(spec)
        send_spec(self.cluster.api, self.id, spec, current["Version"]["Index"], registry_auth=auth)


@reads_arguments
class ExistingSwarm(Swarm):
    """A swarm that the tests did not create. With `--swarm-context` or `--swarm-host`, it is the fixture `swarm`.

    Tests can update its services and, with `--swarm-allow-faults`, drain nodes and kill tasks. The other methods of
    `Cluster` raise `Refused`. Updates persist, but the availability of every node is restored.
    """

    network = None
    _service_type = ExistingService

    def __init__(
        self,
        client: docker.DockerClient,
        endpoint: EngineEndpoint,
        target: str,
        progress: Progress,
        *,
        allow_faults: bool,
        with_registry_auth: bool = False,
    ) -> None:
        """Requests go to the address `target`, or to the nodes' addresses if it is empty."""
        super().__init__(progress)
        self.with_registry_auth = with_registry_auth
        """Whether updates send this machine's registry credentials to the nodes."""
        self.name = endpoint.name
        self._client = client
        self._allow_faults = allow_faults
        self._original_availability: dict[str, str] = {}
        self.nodes: tuple[RemoteNode, ...] = self._ready_nodes(target, endpoint)
        is_ours = client.api.get(f"{client.api.base_url}/debug/swarm").ok  # only our orchestrator has this route
        self.engine = engine_named("orchestrator" if is_ours else "docker")
        self.docker_version = ", ".join(sorted({node.docker_version for node in self.nodes} - {""}))
        self._folder = tempfile.TemporaryDirectory(prefix="swarm-load-")
        self.directory = Path(self._folder.name)

    def __enter__(self) -> ExistingSwarm:
        return self

    def __exit__(self, *exc_info: object) -> None:
        try:
            with defer_interrupts():
                self.reset()
        finally:
            self._stop_watching()
            self._folder.cleanup()
            self._client.close()

    @property
    def api(self) -> Any:
        """The low-level docker-py client of the connected manager."""
        return self._client.api

    def stack(self, name: str) -> Stack:
        """Return a stack that `docker stack deploy` has deployed. Its updates persist, so end a test with a rollback.

        Args:
            name: The stack's name, as `docker stack ls` lists it.

        Raises:
            BadStack: The swarm has no such stack.

        Examples:
            ```python
            from pytest_swarm import ExistingSwarm


            def test_staging_runs_the_shop(swarm: ExistingSwarm):
                assert swarm.stack("shop")["web"].nodes()
            ```
        """
        from pytest_swarm.stack.stack import find_stack

        return find_stack(self, name)

    def drain(
        self,
        name: str | SwarmNode,
        *,
        reactivate: bool = False,
        wait: bool = True,
        timeout: Duration = CONVERGE_SECONDS,
    ) -> Operation:
        """Move the tasks of all services off a node. Its availability is restored after the test."""
        __tracebackhide__ = True
        self._require_faults("drain")
        return super().drain(name, reactivate=reactivate, wait=wait, timeout=timeout)

    def activate(self, name: str, *, timeout: Duration = CONVERGE_SECONDS) -> None:
        __tracebackhide__ = True
        self._require_faults("activate")
        super().activate(name, timeout=timeout)

    def kill_task(self, task: Task, *, wait: bool = True, timeout: Duration = CONVERGE_SECONDS) -> Operation:
        """Kill a task's container, which must be on the connected node, and wait until the task is replaced."""
        __tracebackhide__ = True
        self._require_faults("kill_task")
        return super().kill_task(task, wait=wait, timeout=timeout)

    def reset(self, *, keep: object = ()) -> None:
        """Restore node availability and any update policy left by a hold. Failures are raised as an ExceptionGroup."""
        nodes = [
            functools.partial(self._restore_node, node, availability)
            for node, availability in self._original_availability.items()
        ]
        holds = [cast(ExistingService, service).end_hold for service in self._services]
        try_all(f"{self.name} is not fully restored", [*holds, *nodes])

    def heal(self, *, wait: bool = True) -> None:
        """Do nothing: no fault on an existing swarm outlasts its call."""

    def __getattr__(self, name: str) -> Any:
        __tracebackhide__ = True
        if name.startswith("_") or not hasattr(Cluster, name):
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        if hasattr(FaultMethods, name):
            raise Refused(f"swarm.{name} needs the nodes' machines: an existing swarm is reached only through its API")
        raise Refused(f"swarm.{name} needs a local cluster, not an existing swarm")

    def _registry_auth(self, spec: Mapping[str, Any]) -> str | None:
        from docker.auth import get_config_header, resolve_repository_name

        if not self.with_registry_auth:
            return None
        registry, _ = resolve_repository_name(image_of(spec))
        header = get_config_header(self.api, registry)
        return None if header is None else str(header.decode())

    def _require_faults(self, method: str) -> None:
        __tracebackhide__ = True
        if not self._allow_faults:
            raise Refused(f"swarm.{method} disrupts the users of {self.name}: allow it with --swarm-allow-faults")

    def _set_availability(self, name: str, availability: str, timeout: float) -> str:
        name = self.node(name).name
        if name not in self._original_availability:
            self._original_availability[name] = self._inspect_nodes()[name]["Spec"]["Availability"]
        return super()._set_availability(name, availability, timeout)

    def _restore_node(self, name: str, availability: str) -> None:
        try:
            super()._set_availability(name, availability, CONVERGE_SECONDS)
        except api_errors(DeadlineExceeded) as error:
            command = f"docker node update --availability {availability} {name}"
            raise RuntimeError(f"{name} could not be restored ({one_line(error)}): run {command}") from None
        del self._original_availability[name]

    def _ready_nodes(self, target: str, endpoint: EngineEndpoint) -> tuple[RemoteNode, ...]:
        from docker.errors import APIError

        try:
            listed = self.api.nodes()
            connected_id = self._client.info()["Swarm"]["NodeID"]
        except APIError as error:
            raise NoSwarm(f"{self.name} is not a usable swarm manager: {one_line(error)}") from None

        def remote(node: Mapping[str, Any]) -> RemoteNode:
            address = target or str(node["Status"].get("Addr") or "")
            address = endpoint.machine if address in _UNROUTABLE else address
            client = self._client if node["ID"] == connected_id else None
            version = node["Description"].get("Engine", {}).get("EngineVersion", "")
            return RemoteNode(node["Description"]["Hostname"], address, client, version)

        return tuple(remote(node) for node in listed if node["Status"]["State"] == "ready")


def connect(
    context: str,
    host: str,
    target: str,
    progress: Progress,
    *,
    allow_faults: bool = False,
    with_registry_auth: bool = False,
) -> ExistingSwarm:
    """Connect to a swarm by Docker context, or else by a unix, tcp or ssh URL. Raises NoSwarm."""
    endpoint = endpoint_of_context(context, pinned_environment()) if context else endpoint_of_host(host)
    client = open_client(endpoint)
    try:
        return ExistingSwarm(
            client, endpoint, target, progress, allow_faults=allow_faults, with_registry_auth=with_registry_auth
        )
    except BaseException:
        client.close()
        raise

"""A swarm that runs already: its services are updated through a manager's API, and what is done to a node is put back.

Whatever else a `Cluster` can is refused in one line.
"""

from __future__ import annotations

import dataclasses
import functools
import tempfile
from collections.abc import Collection, Mapping
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, cast

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.access import SwarmAccess, SwarmNode
from pytest_swarm.cluster.change_log import POLICY, ChangeLog, Restoration
from pytest_swarm.cluster.endpoints import Endpoint, NoSwarm, endpoint_of_context, endpoint_of_host, open_client
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.cluster.service import CONVERGE_SECONDS, Service
from pytest_swarm.cluster.service_spec import Deployment, Spec, deployment_of, image_of
from pytest_swarm.cluster.submission import submit
from pytest_swarm.cluster.swarm import Swarm, try_all
from pytest_swarm.faults.methods import FaultMethods
from pytest_swarm.providers.local import Cluster
from pytest_swarm.runtime.errors import ExpectedError, SwarmError
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.signals import ending_before_interrupts
from pytest_swarm.runtime.waiting import DeadlineExceeded

if TYPE_CHECKING:
    import docker

_NOWHERE = ("", "0.0.0.0", "127.0.0.1")


class Refused(SwarmError):
    """What a test asked for may not be done to a swarm that runs, or cannot; the message is one line."""


class NotRestored(ExpectedError):
    """A service keeps a setting of ours; the message is one line and has the command that restores it."""


@dataclasses.dataclass(frozen=True)
class Place:
    """A node as it is seen from outside. Only the one that was connected to shows its engine."""

    name: str
    address: str
    engine: docker.DockerClient | None = None

    @property
    def is_down(self) -> bool:
        """Whether its engine's API is out of reach."""
        return self.engine is None

    @property
    def client(self) -> docker.DockerClient:
        """A docker-py client of its engine's API. Raises Refused when that is out of reach."""
        if self.engine is None:
            raise Refused(f"the engine of {self.name} is out of reach: connect to that node itself (--swarm-host)")
        return self.engine


class ExistingService(Service):
    """A service that was there before the tests."""

    def __init__(self, cluster: SwarmAccess, service_id: str, deployment: Deployment) -> None:
        super().__init__(cluster, service_id, deployment)
        self._changes = ChangeLog()

    def restore(self, names: Collection[str]) -> tuple[Spec, Restoration]:
        """Restore these settings of `change_log` in one request, without waiting for tasks. Raises NotRestored.

        Returns the specification that was replaced, and the result.
        """
        from docker.errors import DockerException

        def attempt() -> tuple[Spec, Restoration]:
            current = self.inspect()
            restoration = self._changes.restore(current["Spec"], names)
            if restoration.spec != current["Spec"]:
                self._put(lambda _: restoration.spec, current)
            return current["Spec"], restoration

        command = self._changes.command(self.name, names)
        self._has_hold_policy = False
        try:
            with ending_before_interrupts():
                return submit(attempt, what=f"restoring {self.name}", timeout=CONVERGE_SECONDS)
        except (DockerException, OSError, DeadlineExceeded) as error:
            raise NotRestored(f"{self.name} could not be restored ({one_line(error)}): run {command}") from None

    def has_changed(self, names: Collection[str]) -> bool:
        """Whether we have sent another value for any of these settings."""
        return bool(self._changes.command(self.name, names))

    def end_hold(self) -> None:
        """Restore the update policy after a hold that failed or was interrupted. Raises NotRestored."""
        if self._has_hold_policy:
            self.restore(POLICY)

    def remove(self, *, timeout: float = CONVERGE_SECONDS) -> None:
        """Refused: nothing would bring it back."""
        raise Refused(f"{self.name} was there before the tests, which do not remove it")

    def _before_sending(self, current: Spec, spec: Spec) -> None:
        self._changes.record(current, spec)

    def _registry_auth(self, spec: Spec) -> str | None:
        from docker.auth import get_config_header, resolve_repository_name

        swarm = cast(ExistingSwarm, self.cluster)
        if not swarm.with_registry_auth:
            return None
        registry, _ = resolve_repository_name(image_of(spec))
        header = get_config_header(swarm.api, registry)
        return None if header is None else header.decode()


class ExistingSwarm(Swarm):
    """A swarm that was there before the tests, which update the services that they ask for, and nothing else.

    With `allow_faults` they may also drain nodes and kill tasks. Use it in a `with` block: at its end every node is
    available as it was.
    """

    network = None

    def __init__(
        self,
        client: docker.DockerClient,
        endpoint: Endpoint,
        target: str,
        progress: Progress,
        *,
        allow_faults: bool,
        with_registry_auth: bool = False,
    ) -> None:
        """`target` is the address that requests go to; without one they go to the nodes'."""
        super().__init__(progress)
        self.with_registry_auth = with_registry_auth
        """Whether the nodes get this machine's logins for the images of updates."""
        self.name = endpoint.name
        self._client = client
        self._allow_faults = allow_faults
        self._availability_before: dict[str, str] = {}
        self.nodes: tuple[Place, ...] = self._find_places(target or "", endpoint)
        # Ours alone answers that.
        is_ours = client.api.get(f"{client.api.base_url}/debug/swarm").ok
        self.engine = engine_named("orchestrator" if is_ours else "docker")
        self._folder = tempfile.TemporaryDirectory(prefix="swarm-load-")
        self.directory = Path(self._folder.name)

    def __enter__(self) -> ExistingSwarm:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            with ending_before_interrupts():
                self.reset()
        finally:
            self._stop_watching()
            self._folder.cleanup()
            self._client.close()

    @property
    def api(self) -> Any:
        """The low-level docker-py client of the manager that was connected to."""
        return self._client.api

    def drain(self, name: str | SwarmNode, *, timeout: float = CONVERGE_SECONDS) -> Operation:
        """Move all tasks off a node, those of others too. After the test the node is available as before."""
        __tracebackhide__ = True
        self._require_faults("drain")
        return super().drain(name, timeout=timeout)

    def activate(self, name: str, *, timeout: float = CONVERGE_SECONDS) -> None:
        """Let a drained node take tasks again."""
        __tracebackhide__ = True
        self._require_faults("activate")
        super().activate(name, timeout=timeout)

    def kill_task(self, task: Mapping[str, Any], *, timeout: float = CONVERGE_SECONDS) -> Operation:
        """Kill a task's container on the node that was connected to, and wait until its service is complete again."""
        __tracebackhide__ = True
        self._require_faults("kill_task")
        return super().kill_task(task, timeout=timeout)

    def reset(self, *, keep: object = ()) -> None:
        """Restore each node's availability, and each update policy that a hold has left behind.

        Raises ExceptionGroup when all have been tried and some failed.
        """
        nodes = [functools.partial(self._put_back, *each) for each in self._availability_before.items()]
        holds = [cast(ExistingService, service).end_hold for service in self._services]
        try_all(f"{self.name} is not fully restored", [*holds, *nodes])

    def heal(self, *, wait: bool = True) -> None:
        """Nothing of it breaks for longer than a call takes."""

    def __getattr__(self, name: str) -> Any:
        __tracebackhide__ = True
        if name.startswith("_") or not hasattr(Cluster, name):
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        if hasattr(FaultMethods, name):
            raise Refused(f"swarm.{name} needs the nodes' machines: a swarm that runs is reached by its API alone")
        raise Refused(f"swarm.{name} is for a cluster of the tests' own, not for a swarm that runs")

    def _require_faults(self, what: str) -> None:
        __tracebackhide__ = True
        if not self._allow_faults:
            raise Refused(f"swarm.{what} disturbs whoever uses {self.name}: allow it with --swarm-allow-faults")

    def _take_up(self, found: Mapping[str, Any]) -> Service:
        return ExistingService(self, found["ID"], deployment_of(found["Spec"]))

    def _set_availability(self, name: str, availability: str, timeout: float) -> str:
        name = self.node(name).name
        if name not in self._availability_before:
            nodes = {node["Description"]["Hostname"]: node for node in self.api.nodes()}
            self._availability_before[name] = nodes[name]["Spec"]["Availability"]
        return super()._set_availability(name, availability, timeout)

    def _put_back(self, name: str, availability: str) -> None:
        from docker.errors import DockerException

        try:
            super()._set_availability(name, availability, CONVERGE_SECONDS)
        except (DockerException, OSError, DeadlineExceeded) as error:
            remedy = f"docker node update --availability {availability} {name}"
            raise RuntimeError(f"{name} could not be put back, do it yourself: {remedy} ({error})") from None
        del self._availability_before[name]

    def _find_places(self, target: str, endpoint: Endpoint) -> tuple[Place, ...]:
        from docker.errors import APIError

        try:
            nodes = self.api.nodes()
            own = self._client.info()["Swarm"]["NodeID"]
        except APIError as error:
            raise NoSwarm(f"{self.name} leads to no manager of a swarm: {error.explanation or error}") from None
        places = []
        for node in nodes:
            if node["Status"]["State"] != "ready":
                continue
            address = target or str(node["Status"].get("Addr") or "")
            if address in _NOWHERE:
                # Of a swarm of one machine, which knows no other name for itself.
                address = endpoint.machine
            places.append(Place(node["Description"]["Hostname"], address, self._client if node["ID"] == own else None))
        return tuple(places)


def connect(
    context: str,
    host: str,
    target: str,
    progress: Progress,
    *,
    allow_faults: bool = False,
    with_registry_auth: bool = False,
) -> ExistingSwarm:
    """Connect to the swarm that a context of docker's names, or a URL (unix, tcp, ssh). Raises NoSwarm."""
    endpoint = endpoint_of_context(context) if context else endpoint_of_host(host)
    client = open_client(endpoint)
    try:
        return ExistingSwarm(
            client, endpoint, target, progress, allow_faults=allow_faults, with_registry_auth=with_registry_auth
        )
    except BaseException:
        client.close()
        raise

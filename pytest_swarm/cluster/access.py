"""The interfaces through which services, faults and observers use a swarm and its services."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from pytest_swarm.analysis.audits.release.release import ReleaseAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.cluster.engines import Engine
from pytest_swarm.cluster.faults.killed_nodes import KilledNodes
from pytest_swarm.cluster.images.content import Contents, ResolvedImage
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import UPDATED
from pytest_swarm.cluster.services.observer import TaskObserver
from pytest_swarm.cluster.services.service_options import Spec
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    import docker

T = TypeVar("T")


class SwarmNode(Protocol):
    """A node of any swarm. Clients reach it at `address`; `is_down` means that its engine's API is unreachable."""

    @property
    def name(self) -> str: ...

    @property
    def address(self) -> str: ...

    @property
    def is_down(self) -> bool: ...

    @property
    def client(self) -> docker.DockerClient: ...

    def forward(self, port: int) -> tuple[str, int]: ...


class SwarmAccess(Protocol):
    """Any swarm. `Swarm` implements and documents the members."""

    engine: Engine
    docker_version: str
    operations: list[Operation]
    running_loads: list[RunningLoad]
    confidential: set[str]
    progress: Progress

    @property
    def api(self) -> Any: ...

    @property
    def nodes(self) -> Sequence[SwarmNode]: ...

    def node_ids(self) -> dict[str, str]: ...

    def node_of(self, task: Mapping[str, Any]) -> SwarmNode: ...

    def _no_quorum(self, seconds: float) -> str: ...

    def forget(self, service: object) -> None: ...

    def _configuring(self, spec: Spec, options: Mapping[str, Any]) -> Callable[[Spec], Spec]: ...

    def _provide_image(self, image: str | Path) -> ResolvedImage: ...

    def _verify_image(self, goal: Goal) -> None: ...

    def _missing_image_advice(self, task_error: str) -> str: ...

    def _check_shutdown(self, service: Any, request: Mapping[str, Any]) -> ShutdownAudit: ...


@dataclasses.dataclass(frozen=True)
class Goal:
    """What a submitted change of a service must reach. `Service.wait_converged` documents the fields."""

    service: ServiceAccess
    image: str | None
    superseded: Collection[str] = ()
    ends: Collection[str] = UPDATED
    contents: Contents = ()
    """What the image's name meant at the call, if the change names one."""
    is_rollback: bool = False

    @property
    def replaces_tasks(self) -> bool:
        return bool(self.image or self.superseded)


class ServiceAccess(Protocol):
    """A deployed service. `Service` implements and documents the members."""

    id: str
    name: str
    cluster: SwarmAccess
    observer: TaskObserver
    spec_before_hold: Spec | None
    has_hold_policy: bool
    rollouts_sent: int
    unawaited_goal: Goal | None

    @property
    def transitions(self) -> tuple[Transition, ...]: ...

    def inspect(self) -> dict[str, Any]: ...

    def tasks(self) -> list[dict[str, Any]]: ...

    def last_words(self, lines: int) -> list[str]: ...

    def wait_converged(
        self, image: str | None, superseded: Collection[str], timeout: float, *, ends: Collection[str]
    ) -> None: ...

    def reconfigure(self, change: Callable[[Spec], Spec], *, timeout: float) -> None: ...

    def _submit(self, request: Callable[[], T], kind: str = ..., timeout: float = ...) -> T: ...

    def _send(self, current: Spec, spec: Spec) -> None: ...


class RunningLoad(Protocol):
    """A load between its warm-up and its cooldown. `ServiceTarget` implements and documents the members."""

    @property
    def service(self) -> ServiceAccess: ...

    @property
    def is_open_ended(self) -> bool: ...

    def complete_baseline(self) -> None: ...

    def accepts_downtime(self, service: str) -> bool: ...

    def add_release(self, audit: Callable[[], ReleaseAudit]) -> None: ...

    def on_state(self, release: Any, state: State) -> bool: ...

    def during_state(self, state: State) -> AbstractContextManager[None]: ...


def complete_baselines(swarm: SwarmAccess) -> None:
    """Call this before any change: a load may have left the rest of its baseline to the control of a release."""
    for load in swarm.running_loads:
        load.complete_baseline()


class ClusterAccess(SwarmAccess, Protocol):
    """A local cluster. `Cluster` implements and documents the members."""

    managers: int
    killed_nodes: KilledNodes

    @property
    def nodes(self) -> tuple[Node, ...]: ...

    @property
    def leader(self) -> Node: ...

    def node(self, name: str | Node) -> Node: ...

    def wait_ready(self, timeout: float = 60.0) -> None: ...

    def _wait_at_rest(self, timeout: float) -> None: ...

"""The operations that every swarm supports, local or existing: update services, drain nodes, kill tasks."""

from __future__ import annotations

import abc
import contextlib
import functools
import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, TypeAlias, TypeVar

from pytest_swarm.analysis.audits.release.commits import Commits
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, Replacement
from pytest_swarm.cluster.access import Goal, RunningLoad, SwarmNode, complete_baselines
from pytest_swarm.cluster.engines import Engine
from pytest_swarm.cluster.faults.killed_nodes import KilledNodes
from pytest_swarm.cluster.images.content import ResolvedImage
from pytest_swarm.cluster.inspection_errors import NoSuchNode
from pytest_swarm.cluster.logs.log_archive import LogArchive
from pytest_swarm.cluster.orchestration_log import OrchestrationLog
from pytest_swarm.cluster.services.conditions import AT_REST, has_started, is_running, node_is_empty, slot_of
from pytest_swarm.cluster.services.evacuation import wait_evacuated
from pytest_swarm.cluster.services.service import CONVERGE_SECONDS, Service
from pytest_swarm.cluster.services.service_options import COMPOSE_FIELDS, Spec, with_options
from pytest_swarm.cluster.services.service_spec import deployment_of
from pytest_swarm.cluster.services.submission import create_from_spec, submit
from pytest_swarm.cluster.stack_facts import StackFacts
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.arguments import reads_arguments
from pytest_swarm.runtime.errors import ExpectedError, is_expected
from pytest_swarm.runtime.host.engine_client import running_container
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.values import BadArgument, Duration, invalid, short_repr, wrong_type
from pytest_swarm.runtime.waiting import Done, wait_until

if TYPE_CHECKING:
    from docker.models.networks import Network

__tracebackhide__ = is_expected
ON_EXISTING_SWARM = "the check stops a task, so it runs only on a disposable cluster"
N = TypeVar("N", bound=SwarmNode)


class NoSuchService(ExpectedError, ValueError):
    """The swarm has no service with that name. The message lists the services that exist."""


class ShutdownNotTested(ExpectedError):
    """The shutdown of a service could not be tested. The message gives the reason."""

    def __init__(self, reason: str, *, remedy: str = "") -> None:
        super().__init__(f"{reason}. {remedy}" if remedy else reason)
        self.reason = reason
        self.remedy = remedy


def _read_task(name: str, value: object) -> Mapping[str, Any]:
    if not (isinstance(value, Mapping) and {"ID", "DesiredState", "Status"} <= value.keys()):
        raise wrong_type(name, value, "a task from service.tasks()")
    return value


Task: TypeAlias = Annotated[Mapping[str, Any], _read_task]


def node_named(nodes: Sequence[N], name: str | SwarmNode) -> N:
    wanted = name if isinstance(name, str) else name.name
    for node in nodes:
        if node.name == wanted:
            return node
    raise NoSuchNode(f"there is no node {short_repr(wanted)}; the nodes are {', '.join(node.name for node in nodes)}")


def _kill_container(node: SwarmNode, task: Mapping[str, Any]) -> None:
    container = lookup(task, "Status.ContainerStatus.ContainerID") or running_container(node.client.api, task)
    if not container:
        raise BadArgument(f"task {task['ID']} is not running: its container has not started")
    node.client.api.kill(container)


def try_all(message: str, steps: Iterable[Callable[[], object]]) -> None:
    """Run every step, then raise an ExceptionGroup with this message if any of them failed."""
    errors = []
    for step in steps:
        try:
            step()
        except Exception as error:  # noqa: BLE001 - raised below with the others
            errors.append(error)
    if errors:
        raise ExceptionGroup(message, errors)


@reads_arguments
class Swarm(abc.ABC):
    """The base class of local clusters and existing swarms."""

    engine: Engine
    docker_version: str
    """The version of Docker in the nodes; several are separated by commas."""
    nodes: Sequence[SwarmNode]
    directory: Path
    """The folder in which load runs store their files."""
    network: Network | None
    """The Docker network that containers join to reach the nodes; None if this machine reaches them directly."""
    limit_factor = 1
    """Raises the limits at which the test of a release leaves something out."""
    _service_type = Service

    def __init__(self, progress: Progress) -> None:
        self.progress = progress
        self.operations: list[Operation] = []
        """The updates, drains and faults so far, which divide a load run into phases."""
        self.confidential: set[str] = set()
        """Values supplied by the user that are masked in messages and archives."""
        self.log_archive = LogArchive()
        self.orchestration = OrchestrationLog()
        self.shutdown_checks: list[ShutdownAudit] = []
        """The results of `Service.check_shutdown` that no report has taken yet."""
        self.stack_facts: defaultdict[str, StackFacts] = defaultdict(StackFacts)
        """By the name of the stack."""
        self.compared_commits: list[Commits] = []
        """Those of each stack from a git ref so far, also if its deploy has failed."""
        self.refusals: list[str] = []  # of the releases outside a load
        self.accepted_downtime: frozenset[str] = frozenset()
        """The services whose downtime the running test accepts, so that a deploy need not warn of it."""
        self.running_loads: list[RunningLoad] = []
        self._services: list[Service] = []
        self._node_names: dict[str, str] = {}
        """By ID, which never passes to another node."""
        self.operations_in_progress: list[Operation] = []
        """The drains and kills of tasks that are in progress, perhaps in another thread."""
        self.killed_nodes = KilledNodes()

    @property
    @abc.abstractmethod
    def api(self) -> Any:
        """The low-level docker-py client of a manager."""

    @property
    def services(self) -> tuple[Service, ...]:
        """The services that were deployed through this object or looked up with `service()`."""
        return tuple(self._services)

    def service(self, name: str) -> Service:
        """Return a service of the swarm, however it was deployed.

        Args:
            name: The service's full name or its ID. In a stack, the full name has the form `STACK_SERVICE`.

        Raises:
            NoSuchService: There is no such service. The message lists those that exist.

        Examples:
            ```python
            def test_a_service_is_found_by_name(swarm):
                web = swarm.deploy("app:1", name="web", replicas=1)
                assert swarm.service("web") is web
            ```
        """
        from docker.errors import NotFound

        for known in self._services:
            if name in (known.name, known.id):
                return known
        try:
            found = self.api.inspect_service(name)
        except NotFound:
            names = ", ".join(sorted(service["Spec"]["Name"] for service in self.api.services())) or "none"
            raise NoSuchService(f"there is no service {short_repr(name)}; there are: {names}") from None
        service = self._service_type(self, found["ID"], deployment_of(found["Spec"]))
        self._services.append(service)
        return service

    def create_service(self, spec: Mapping[str, Any]) -> str:
        """Create a service from a specification in the Engine API's format, and return its ID without waiting."""
        auth = self._registry_auth(spec)
        what = f"the creation of {spec['Name']}"
        return submit(
            lambda: create_from_spec(self.api, spec, auth),
            what=what,
            timeout=CONVERGE_SECONDS,
            obstacle=self._no_quorum,
        )

    def forget(self, service: object) -> None:
        """Stop tracking a service that was removed, and drop it from `services`."""
        for known in self._services:
            if known is service:
                known.stop_watching()  # nothing else would stop its observer later
        self._services = [known for known in self._services if known is not service]

    def node(self, name: str | SwarmNode) -> SwarmNode:
        """Return the node with this name. Raises ValueError if there is none."""
        return node_named(self.nodes, name)

    def node_ids(self) -> dict[str, str]:
        """Return the swarm's node IDs by node name."""
        return {name: node["ID"] for name, node in self._inspect_nodes().items()}

    def node_of(self, task: Task) -> SwarmNode:
        """Return the node of a task from `service.tasks()`. Raises ValueError if the task has none."""
        node_id = task.get("NodeID") or ""
        if node_id not in self._node_names:
            self._node_names = {key: name for name, key in self.node_ids().items()}
        if (name := self._node_names.get(node_id)) is None:
            raise NoSuchNode(f"task {task['ID']} is on no node of the swarm")
        return self.node(name)

    def drain(
        self,
        name: str | SwarmNode,
        *,
        reactivate: bool = False,
        wait: bool = True,
        timeout: Duration = CONVERGE_SECONDS,
    ) -> Operation:
        """Drain a node, and wait until it has no tasks and every service has converged on the other nodes.

        Args:
            name: The node or its name.
            reactivate: Activate the node again once its tasks have moved, as after maintenance. A task that no other
                node can run, such as a database with a local volume, is down until then. Without `reactivate`, such a
                task is an error.
            wait: With `False`, return once the swarm has accepted the change. The operation then lasts no time.
            timeout: How long each wait may take (default: 120 s).

        Raises:
            OperationFailed: The moved tasks keep failing.
            DeadlineExceeded: A wait took too long, or no other node can run a task.

        Examples:
            ```python
            def test_the_task_leaves_a_drained_node(swarm):
                web = swarm.deploy("app:1", replicas=1)
                (node,) = web.nodes()
                swarm.drain(node, reactivate=True)
                assert node not in web.nodes()
            ```
        """
        name = self.node(name).name
        if not wait:
            if reactivate:
                raise BadArgument("reactivate= needs a drain that waits: remove wait=False, or call activate() later")
            send = functools.partial(self._set_availability, name, "drain", timeout)
            return self._without_waiting(OperationKind.DRAIN, name, send)
        stranded: set[str] = set()
        with self._in_progress(OperationKind.DRAIN, name) as started:
            node_id = self._set_availability(name, "drain", timeout)
            has_failed = True
            had_no_tasks = False
            try:
                had_no_tasks = isinstance(node_is_empty(self.api.tasks(), node_id), Done)
                what = f"the drain of node {name}"
                wait_until(lambda: node_is_empty(self.api.tasks(), node_id), what=what, timeout=timeout)
                if reactivate:
                    stranded = wait_evacuated(self, name, self.node_ids(), timeout)
                    self._set_availability(name, "active", timeout)
                self._wait_at_rest(timeout)
                has_failed = False
            finally:
                # A failed drain is recorded too: it affected clients.
                names = tuple(service.name for service in self._services if service.id in stranded)
                operation = Operation.of(
                    OperationKind.DRAIN,
                    started,
                    clock.now(),
                    subject=name,
                    has_failed=has_failed,
                    stranded=names,
                    had_no_tasks=had_no_tasks,
                )
                self.operations.append(operation)
        return operation

    def activate(self, name: str, *, timeout: Duration = CONVERGE_SECONDS) -> None:
        """Make a drained node available for tasks again. The tasks that left it do not move back.

        Args:
            name: The node's name.
            timeout: How long the swarm may take to accept the change (default: 120 s).

        Examples:
            ```python
            def test_an_activated_node_takes_tasks(swarm):
                swarm.drain("n4")
                swarm.activate("n4")
                web = swarm.deploy("app:1", replicas=1, constraints="node.hostname == n4")
                assert web.nodes() == ["n4"]
            ```
        """
        self._set_availability(name, "active", timeout)

    def kill_task(self, task: Task, *, wait: bool = True, timeout: Duration = CONVERGE_SECONDS) -> Operation:
        """Kill the container of a starting or running task, and wait until the task is replaced.

        Args:
            task: An item of `Service.tasks()`.
            wait: With `False`, return once the container is killed. The operation then lasts no time.
            timeout: How long to wait (default: 120 s).

        Raises:
            BadArgument: The task has no running container.
            DeadlineExceeded: The task is not replaced in time.

        Examples:
            ```python
            def test_a_killed_task_is_replaced(swarm):
                web = swarm.deploy("app:1", replicas=1)
                assert swarm.kill_task(web.tasks()[0]).seconds < 30
            ```
        """
        if not has_started(task):
            raise BadArgument(f"task {task['ID']} is not running: its state is {task['Status']['State']}")
        service = self.service(task["ServiceID"])
        kill = functools.partial(_kill_container, self.node_of(task), task)
        fault = f"task of {service.name} killed"
        if not wait:
            return self._without_waiting(OperationKind.FAULT, fault, kill, killed_task=task["ID"])
        with self._in_progress(OperationKind.FAULT, fault) as started:
            kill()
            service.wait_converged(superseded=[task["ID"]], timeout=timeout, ends=AT_REST)
        successors = [other["ID"] for other in service.tasks() if is_running(other) and slot_of(other) == slot_of(task)]
        replaced = Replacement(f"slot {task.get('Slot', 0)}", started, clock.now(), successors[0] if successors else "")
        operation = Operation.of(
            OperationKind.FAULT,
            started,
            replaced.finished,
            subject=fault,
            replacements=(replaced,),
            killed_task=task["ID"],
        )
        self.operations.append(operation)
        return operation

    def _without_waiting(
        self, kind: OperationKind, subject: str, action: Callable[[], object], *, killed_task: str = ""
    ) -> Operation:
        with self._in_progress(kind, subject) as started:
            action()
        operation = Operation.of(kind, started, started, subject=subject, killed_task=killed_task)
        self.operations.append(operation)
        return operation

    @contextlib.contextmanager
    def _in_progress(self, kind: OperationKind, subject: str) -> Iterator[float]:
        """List an operation that reaches `operations` only at its end, and yield its start."""
        complete_baselines(self)
        operation = Operation.of(kind, clock.now(), math.inf, subject=subject)
        self.operations_in_progress.append(operation)
        try:
            yield operation.started
        finally:
            self.operations_in_progress.remove(operation)

    def _no_quorum(self, seconds: float) -> str:
        """Return why the managers cannot have a leader within `seconds`. Only a local cluster's faults show that."""
        return ""

    def _wait_at_rest(self, timeout: float) -> None:
        for service in self.services:
            service.wait_converged(timeout=timeout, ends=AT_REST)

    def _configuring(self, spec: Spec, options: Mapping[str, Any]) -> Callable[[Spec], Spec]:
        """Provide what the settings of the service `spec` need, and return the change that sets them."""
        for name in options.keys() & COMPOSE_FIELDS.keys():
            raise BadArgument(f"{name} can be changed only on a local cluster: on an existing swarm, use reconfigure()")
        resolved = self._with_network_ids(options)
        return lambda current: with_options(current, resolved, {})

    def _provide_image(self, image: str | Path) -> ResolvedImage:
        """Return the name by which the nodes know an image. Those of an existing swarm pull it themselves."""
        if isinstance(image, Path):
            raise BadArgument("image can be a Path only on a local cluster: push the image, and pass its name")
        return ResolvedImage(image)

    def _verify_image(self, goal: Goal) -> None:  # noqa: B027 - only a local cluster knows what a name stands for
        """Raise InvalidRun unless the tasks of a service that has reached the goal run the intended content."""

    def _missing_image_advice(self, task_error: str) -> str:
        return "check the image's name, and that the nodes can pull it"

    def _with_network_ids(self, options: Mapping[str, Any]) -> Mapping[str, Any]:
        """A stored specification names its networks by ID, so names would look like a change."""
        if not options.get("networks"):
            return options
        networks = submit(self.api.networks, what="a lookup", timeout=CONVERGE_SECONDS, obstacle=self._no_quorum)
        ids = {network["Name"]: network["Id"] for network in networks if network["Scope"] == "swarm"}
        known = {network[key] for network in networks for key in ("Name", "Id")}
        for name in options["networks"]:
            if name not in known and not any(network_id.startswith(name) for network_id in ids.values()):
                raise invalid(
                    "networks", "has {given}, which does not exist: use create_network()", given=short_repr(name)
                )
        return {**options, "networks": [ids.get(name, name) for name in options["networks"]]}

    def _check_shutdown(self, service: Service, request: Mapping[str, Any]) -> ShutdownAudit:
        raise ShutdownNotTested(f"the shutdown of {service.name} was not tested: {ON_EXISTING_SWARM}")

    def _registry_auth(self, spec: Mapping[str, Any]) -> str | None:
        """Return the credentials for the service's image: none, because the nodes of a local cluster pull nothing."""
        return None

    def _inspect_nodes(self) -> dict[str, Any]:
        return {node["Description"]["Hostname"]: node for node in self.api.nodes()}

    def _set_availability(self, name: str, availability: str, timeout: float) -> str:
        """Set a node's availability and return its ID."""

        def attempt() -> str:
            node = self._inspect_nodes()[self.node(name).name]
            self.api.update_node(node["ID"], node["Version"]["Index"], {**node["Spec"], "Availability": availability})
            return str(node["ID"])

        what = f"the change of node {name} to {availability}"
        return submit(attempt, what=what, timeout=timeout, obstacle=self._no_quorum)

    def _stop_watching(self) -> None:
        for service in self._services:
            service.stop_watching()

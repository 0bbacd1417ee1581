"""Starts the old version of a stack on a local cluster: its stores, its schema, its application, and its data."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable, Collection, Sequence
from typing import cast

from pytest_swarm.cluster.compose.plan import StackPlan
from pytest_swarm.cluster.compose.provisioning import StackCluster, provide, run_stack_deploy
from pytest_swarm.cluster.services.conditions import LIVE_STATES, OperationFailed, describe_tasks, state_of
from pytest_swarm.cluster.services.one_shot import TaskExit, run_once, with_command
from pytest_swarm.cluster.services.service import CONVERGE_SECONDS, Service
from pytest_swarm.cluster.services.service_spec import Spec
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.task_ports import wait_until_listening
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.release.database.schemas import StackSchemas, stack_containers
from pytest_swarm.release.stack.migrations import has_application_tables, is_schema_change, is_setup
from pytest_swarm.release.stack.preparation import drafted_specs, node_of
from pytest_swarm.release.stack.release import MIGRATION_SECONDS
from pytest_swarm.release.stack.release_plan import dependencies_of
from pytest_swarm.release.stack.roles import Roles
from pytest_swarm.release.stack.start_order import StartWait, is_optional, start_order
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

__tracebackhide__ = is_expected
_NOT_STARTED = LIVE_STATES - {"starting", "running"}
_SETUP_SECONDS = 60.0
_HEALTHY_SECONDS = 35.0
"""By default, the first healthcheck runs after 30 s."""


@dataclasses.dataclass(frozen=True)
class InitialCommands:
    """What gives the old version its schema and its data. The commands run in `service`."""

    service: str = ""
    migrate: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    seeds: tuple[tuple[str, ...], ...] = dataclasses.field(default=(), repr=False)


@dataclasses.dataclass
class FirstDeploy:
    """The nodes must have the images. `timeout` limits the start of each service."""

    swarm: Swarm
    plan: StackPlan
    roles: Roles
    commands: InitialCommands
    warn: Callable[[str], None]
    timeout: float | None = None
    one_shot_timeout: float | None = None

    def __post_init__(self) -> None:
        self.replaces_entrypoint = False
        """Whether the commands turned out to run only in place of the service's entrypoint."""
        self._cluster = cast(StackCluster, self.swarm)
        self._services: dict[str, Service] = {}
        self._awaited: set[StartWait] = set()

    def run(self) -> None:
        """Wait until every service runs or has completed. Raises BadStack, OperationFailed and DeadlineExceeded."""
        with self.swarm.progress.durations.of(f"deploying {self.plan.name}"):
            provide(self._cluster, self.plan)
            # On empty volumes, a store initialises itself first, and some applications never retry.
            self._start(self.roles.stores)
            for name in sorted(self.roles.stores):
                wait_until_listening(self.swarm, self._services[name], self.timeout or _SETUP_SECONDS)
            if self.commands.migrate and not is_schema_change(self.commands.migrate):
                self._migrate()
            if self.commands.seeds:
                self._seed()
            self._start(self.roles.members)
            self._wait_until_ready(self._services)

    def _migrate(self) -> None:
        """As in the release that once deployed the old version, the migration precedes the application."""
        name = self.commands.service
        members = self.roles.members
        application = {other for other in self.roles.with_same_image(name) if not members[other].is_one_shot}
        needed = dependencies_of([name], members) - application
        self._start([other for other in needed if application.isdisjoint(dependencies_of([other], members))])
        self._wait_until_ready(self._services)
        if has_application_tables(self._tables(), [name, *members[name].depends_on]):
            self.swarm.progress.note("the old version has tables, so only the new one runs the migration command")
            return
        self.swarm.progress("migrating the old version")
        spec = drafted_specs(self.swarm, self.plan, [name], {})[name]
        ended = self._run(spec, self.commands.migrate, "")
        if not ended.failure:
            return
        message = ended.explain(f"the migration command failed in the old version of {name}")
        if has_application_tables(self._tables(), [name, *members[name].depends_on]):
            raise OperationFailed(message)
        # The release may be the one that introduces the command.
        self.warn(f"the old version starts without a migration, because {message}")

    def _seed(self) -> None:
        """The application may create its tables as it starts, but may not be healthy without its data."""
        name = self.commands.service
        declared = self.plan.all_services
        setups = [other for other in self.roles.members if is_setup(other, declared.get(other, {}))]
        self._start([name, *setups])
        self._wait_until_ready(setups)
        service = self._services[name]
        wait_until_listening(self.swarm, service, self.timeout or _SETUP_SECONDS)
        # A seed may call the application, which its name reaches only once it is healthy.
        with contextlib.suppress(DeadlineExceeded, OperationFailed):
            service.wait_converged(timeout=_HEALTHY_SECONDS)
        for number, command in enumerate(self.commands.seeds, 1):
            self.swarm.progress("seeding the old version")
            ended = self._run(service.inspect()["Spec"], command, node_of(service))
            if not ended.failure:
                continue
            if not self._succeeds_beside_server(command):
                raise OperationFailed(ended.explain(f"seed command {number} failed in the old version of {name}"))
            self.swarm.progress.note(f"seed command {number} failed in a copy of {name}, and succeeded in its task")

    def _succeeds_beside_server(self, command: Sequence[str]) -> bool:
        """Run a command as `docker compose exec` does, because it may call the application at localhost."""
        containers = {container.service: container for container in stack_containers(self.swarm, self.plan.name)}
        container = containers.get(self.commands.service)
        if container is None:
            return False

        def has_exited() -> Done[bool] | NotYet:
            code = container.api.exec_inspect(process)["ExitCode"]
            return NotYet("it runs") if code is None else Done(code == 0)

        try:
            process = container.api.exec_create(container.id, list(command), stdout=False, stderr=False)["Id"]
            container.api.exec_start(process, detach=True)
            return wait_until(has_exited, what="the seed command to exit", timeout=MIGRATION_SECONDS, interval=0.3)
        except api_errors():  # the caller reports the first failure
            return False

    def _run(self, spec: Spec, command: Sequence[str], node: str) -> TaskExit:
        """An entrypoint may be the server itself, and ignore or reject a command."""

        def attempt(*, replaces_entrypoint: bool) -> TaskExit:
            once = with_command(spec, command, node, replaces_entrypoint=replaces_entrypoint)
            return run_once(self.swarm, once, MIGRATION_SECONDS, stops_server=True)

        ended = attempt(replaces_entrypoint=self.replaces_entrypoint)
        if not ended.failure or self.replaces_entrypoint or not (ended.is_server or self._has_only_entrypoint(spec)):
            return ended
        direct = attempt(replaces_entrypoint=True)
        self.replaces_entrypoint = ended.is_server or not direct.failure
        return direct if self.replaces_entrypoint else ended

    def _has_only_entrypoint(self, spec: Spec) -> bool:
        container = spec["TaskTemplate"]["ContainerSpec"]
        image = self.swarm.api.inspect_image(container["Image"]).get("Config") or {}
        return not container.get("Args") and bool(container.get("Command") or not image.get("Cmd"))

    def _tables(self) -> dict[str, list[str]]:
        schemas = StackSchemas(self.swarm, self.plan.name)
        schemas.read_before()
        return schemas.table_names()

    def _start(self, names: Collection[str]) -> None:
        """Start the services after their dependencies, and do not wait for the services themselves."""
        bodies = self.plan.configuration["services"]
        wanted = {*names, *dependencies_of(names, self.roles.members)}
        for step in start_order(self.plan.depends_on, [name for name in bodies if name in wanted]):
            if wanted <= self._services.keys():
                return
            if isinstance(step, StartWait):
                self._wait(step)
            elif new := {name: bodies[name] for name in step if name not in self._services}:
                run_stack_deploy(self._cluster.nodes[0], self.plan, new)
                for name in new:
                    self._services[name] = self.swarm.service(f"{self.plan.name}_{name}")
                    self._services[name].is_declared_one_shot = name in self.plan.one_shots

    def _wait_until_ready(self, names: Collection[str]) -> None:
        for name in sorted(names):
            self._wait(StartWait(until_ready=True, service=name))

    def _wait(self, wait: StartWait) -> None:
        if wait in self._awaited:
            return
        self._awaited |= {wait, StartWait(until_ready=False, service=wait.service)}
        service = self._services[wait.service]
        self.swarm.progress(f"waiting for {service.name}")
        timeout = self.timeout or (self.one_shot_timeout if service.is_declared_one_shot else None)
        try:
            _wait_for(service, wait, timeout)
            if wait.until_ready and is_setup(wait.service, self.plan.all_services.get(wait.service, {})):
                with contextlib.suppress(DeadlineExceeded):  # then it is a long-running service
                    service.wait_converged(to_complete=True, timeout=self.timeout or _SETUP_SECONDS)
        except (OperationFailed, DeadlineExceeded) as error:
            if not is_optional(wait.service, self.plan.depends_on):
                raise
            self.warn(f"the optional dependency {wait.service} did not start: {one_line(error)}")


def _wait_for(service: Service, wait: StartWait, timeout: float | None) -> None:
    def has_started() -> Done[None] | NotYet:
        tasks = service.tasks()
        return NotYet(describe_tasks(tasks)) if {*map(state_of, tasks)} <= _NOT_STARTED else Done(None)

    if wait.until_ready:
        # A one-shot service counts as converged while it still runs, but its work must be done.
        service.wait_converged(to_complete=service.is_declared_one_shot, timeout=timeout)
    elif lookup(service.inspect(), "Spec.Mode.Replicated.Replicas") != 0:
        wait_until(has_started, what=f"service {service.name} to start", timeout=timeout or CONVERGE_SECONDS)

"""Starts the old version on a plain engine, in the steps that its migration and its seeds need.

The application starts first, because it may create its own tables. A migration is kept only if it was needed.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.checks.release.stages.compose.containers import Task
from pytest_swarm.checks.release.stages.compose.stack import ComposeStack
from pytest_swarm.checks.release.stages.compose.startup import runs_store, wait_until_all_started
from pytest_swarm.cluster.compose.translation import STARTED
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.one_shot import TaskExit
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.database.container_access import Container
from pytest_swarm.stack.database.schemas import Schemas
from pytest_swarm.stack.initial_data import InitialCommands, create_initial_data
from pytest_swarm.stack.migrations import has_application_tables
from pytest_swarm.stack.release import MIGRATION_SECONDS
from pytest_swarm.stack.release_plan import are_related, dependencies_of

_USE_SEED = "pass what the old version needs with --seed"


class NotForOldVersion(Exception):
    """The migration command did not create the old schema. It may have left traces, so the stack must start afresh."""


class ComposeStart:
    """Implements `OldVersion` on Compose. Commands run in `service`. `front` has the main service and the entrance."""

    def __init__(
        self, stack: ComposeStack, service: str, front: Collection[str], progress: Callable[[str], None]
    ) -> None:
        self._stack = stack
        self._service = service
        self._progress = progress
        self._failed: set[Task] = set()
        self._has_begun = False
        members = stack.project.members
        self._application = {
            name
            for name in stack.project.old
            if not members[name].is_one_shot
            if any(are_related(members[name], members[other]) for other in (service, *front))
        }

    def up(self, migrate: Sequence[str], seeds: Sequence[Sequence[str]]) -> None:
        """Start the old version with its initial data. Raises NotForOldVersion, and the errors of `ComposeStack.up`."""
        stack = self._stack
        commands = InitialCommands(self._service, tuple(migrate), seeds)
        create_initial_data(self, commands, self._progress, stack.notes.append)
        if self._has_begun:
            stack.stop(self._with_dependants(self._failing()), gracefully=False)
        stack.up()

    def start_for_migration(self) -> None:
        self._begin()
        if not self.has_tables():  # a server may respond while it still migrates
            names = {*self._application, *self._stack.project.new} - self._failing()
            wait_until_all_started(self._stack, names, until_quiet=True)

    def start_for_seeds(self) -> None:
        if not self._has_begun:
            self._begin()

    def _begin(self) -> None:
        stack = self._stack
        project = stack.project
        self._has_begun = True
        # Without its data, the application may never become ready for the services that wait for it.
        self._application -= dependencies_of([self._service], project.members) - project.new.keys()
        waiting = {
            name
            for name, own in project.before.depends_on.items()
            if any(how["condition"] != STARTED for dependency, how in own.items() if dependency in self._application)
        }
        stack.up(without=self._with_dependants(waiting), unawaited=self._with_dependants(self._application))
        # A database may still be initialising its data.
        wait_until_all_started(stack, dependencies_of([self._service], project.members) - self._application)
        wait_until_all_started(stack, self._application)
        self._application -= {name for name, task in stack.live.items() if runs_store(stack, task)}

    def migrate(self, command: Sequence[str]) -> TaskExit:
        stack = self._stack
        failing = self._failing()
        # A process may have given up without exiting, and a proxy may have resolved its upstreams only once.
        restarted = self._with_dependants(self._application | failing)
        absent = stack.project.old.keys() - stack.live
        stack.stop(failing - {self._service}, gracefully=False)
        if failure := self._run(command):
            return TaskExit(failure)
        stack.stop(restarted, gracefully=False)
        stack.up(without=absent, unawaited=restarted)
        wait_until_all_started(stack, self._application)
        if not (self.has_tables() or (failing & self._application) - self._failing()):
            raise NotForOldVersion(
                f"--migrate created no table in the old version, which starts without it: {_USE_SEED}"
            )
        stack.notes.append("the database was empty, so the old version ran --migrate too")
        return TaskExit()

    def seed(self, command: Sequence[str]) -> TaskExit:
        return TaskExit(self._run(command))

    def server(self) -> Container | None:
        task = self._stack.live.get(self._service)
        return task.container if task else None

    def _run(self, command: Sequence[str]) -> str:
        """Run a command in a new container of the service. Return why it failed, or ""."""
        template = self._stack.project.old[self._service]
        try:
            task = template.launch(volumes=self._stack.volumes[template], command=command)
            code = task.wait_until_exited(MIGRATION_SECONDS)
        except (OperationFailed, DeadlineExceeded) as error:
            return str(error)
        if code:
            self._stack.failed_commands.append(task)
        return task.explain_exit(self._stack.project.confidential) if code else ""

    def has_tables(self) -> bool:
        running = [task.container for task in self._stack.live.values() if task.exit_code() is None]
        schemas = Schemas(lambda: running, self._stack.project.confidential)
        schemas.read_before()
        preferred = [self._service, *self._stack.project.members[self._service].depends_on]
        return has_application_tables(schemas.table_names(), preferred)

    def _failing(self) -> set[str]:
        unknown = [task for task in self._stack.live.values() if task not in self._failed]
        with ThreadPoolExecutor(thread_name_prefix="failures") as threads:
            self._failed.update(itertools.compress(unknown, threads.map(Task.is_failing, unknown)))
        return {name for name, task in self._stack.live.items() if task in self._failed}

    def _with_dependants(self, names: set[str]) -> set[str]:
        project = self._stack.project
        return names | {name for name in project.old if dependencies_of([name], project.members) & names}

"""Starts the old version with its schema and data, if the team creates them by command.

The release's migration command may be the schema change itself, or unknown to the old version. So the old version
runs it only if it has created no table by itself, and the result stands only if the command turns out to be needed.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.cluster.compose.translation import STARTED
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.release.database.schemas import Schemas
from pytest_swarm.release.skew.compose.containers import Task
from pytest_swarm.release.skew.compose.stack import ComposeStack
from pytest_swarm.release.skew.compose.startup import runs_store, wait_until_all_started
from pytest_swarm.release.stack.migrations import has_application_tables, is_schema_change
from pytest_swarm.release.stack.release import MIGRATION_SECONDS
from pytest_swarm.release.stack.release_plan import are_related, dependencies_of
from pytest_swarm.runtime.waiting import DeadlineExceeded

_WITHOUT_IT = "which starts without it: pass what that needs with --seed"


class NotForOldVersion(Exception):
    """The migration command did not create the old schema. It may have left traces, so the stack must start afresh."""


class InitialData:
    """The commands run in `service`. `front` has the main service and the entrance."""

    def __init__(
        self, stack: ComposeStack, service: str, front: Collection[str], progress: Callable[[str], None]
    ) -> None:
        self._stack = stack
        self._service = service
        self._progress = progress
        self._failed: set[Task] = set()
        members = stack.project.members
        self._application = {
            name
            for name in stack.project.old
            if not members[name].is_one_shot
            if any(are_related(members[name], members[other]) for other in (service, *front))
        }

    def up(self, migrate: Sequence[str], seeds: Sequence[Sequence[str]]) -> None:
        """Raises NotForOldVersion, and as `ComposeStack.up` does."""
        stack = self._stack
        project = self._stack.project
        migrate = () if is_schema_change(migrate) else migrate
        if not (migrate or seeds):
            stack.up()
            return
        # Without its data, the application may never be ready for what waits for it.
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
        if migrate and self._stays_empty():
            self._migrate(migrate)
        elif migrate:
            stack.notes.append("the old version has tables, so only the new one runs --migrate; --seed runs in the old")
        for command in seeds:
            self._progress("seeding the old version")
            if failure := self._run(command):
                raise OperationFailed(f"--seed failed in {self._service}: {failure}")
        stack.stop(self._with_dependants(self._failing()), gracefully=False)
        stack.up()

    def _migrate(self, command: Sequence[str]) -> None:
        stack = self._stack
        failing = self._failing()
        self._progress("migrating the old version")
        # A process may have given up without exiting, and a proxy may have resolved its upstreams only once.
        restarted = self._with_dependants(self._application | failing)
        absent = stack.project.old.keys() - stack.live
        stack.stop(failing - {self._service}, gracefully=False)
        if failure := self._run(command):
            if self._has_tables():
                raise OperationFailed(f"--migrate failed in the old version of {self._service}: {failure}")
            raise NotForOldVersion(f"--migrate failed in the old version ({failure}), {_WITHOUT_IT}")
        stack.stop(restarted, gracefully=False)
        stack.up(without=absent, unawaited=restarted)
        wait_until_all_started(stack, self._application)
        if not (self._has_tables() or (failing & self._application) - self._failing()):
            raise NotForOldVersion(f"--migrate created no table in the old version, {_WITHOUT_IT}")
        stack.notes.append("the database was empty, so the old version ran --migrate too")

    def _run(self, command: Sequence[str]) -> str:
        """Return why it failed, or ""."""
        template = self._stack.project.old[self._service]
        try:
            task = template.launch(volumes=self._stack.volumes[template], command=command)
            code = task.wait_until_exited(MIGRATION_SECONDS)
        except (OperationFailed, DeadlineExceeded) as error:
            return str(error)
        if code:
            self._stack.failed_commands.append(task)
        return task.explain_exit(self._stack.project.confidential) if code else ""

    def _stays_empty(self) -> bool:
        if self._has_tables():
            return False
        # A server may respond while it still migrates.
        names = {*self._application, *self._stack.project.new} - self._failing()
        wait_until_all_started(self._stack, names, until_quiet=True)
        return not self._has_tables()

    def _has_tables(self) -> bool:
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

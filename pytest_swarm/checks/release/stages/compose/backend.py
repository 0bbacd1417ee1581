"""A Compose project as the back end of the check for version skew."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.release import (
    MigrationRun,
    ReleaseAudit,
    ReleasedService,
    SkippedMigration,
)
from pytest_swarm.analysis.audits.release.services import Restart, ServiceFailure, ServicesAudit
from pytest_swarm.analysis.findings import RunFinding
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.log_errors import SEARCHED_LINES, excerpt
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.release.stages.backend import Copy
from pytest_swarm.checks.release.stages.compose.arrivals import RequestArrivals
from pytest_swarm.checks.release.stages.compose.containers import Task, Template
from pytest_swarm.checks.release.stages.compose.copies import ComposeCopy, Site
from pytest_swarm.checks.release.stages.compose.release import ComposeRelease, require_shared_data
from pytest_swarm.checks.release.stages.compose.stack import ComposeStack
from pytest_swarm.checks.release.stages.compose.start_failures import explanations, is_installing
from pytest_swarm.checks.release.stages.compose.startup import (
    is_placeholder,
    wait_until_all_started,
    wait_until_started,
)
from pytest_swarm.checks.release.stages.compose.suite_runner import SuiteRunner
from pytest_swarm.checks.release.stages.runner.suite import Suite, SuiteRun
from pytest_swarm.checks.schema.watch import DatabaseWatch
from pytest_swarm.cluster.logs.task_logs import memory_kill
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.client.versions import CopyFailed, Probe, ServiceLine, Version, public_origin
from pytest_swarm.stack.database.container_access import Container
from pytest_swarm.stack.database.schemas import Schemas
from pytest_swarm.stack.release import MIGRATION_SECONDS, MigrationFailed
from pytest_swarm.stack.release_plan import PlannedMigration

_LOG_LINES = 12
_THREADS = 6


class ComposeBackend:
    """Runs a release with one container per service. An update replaces the containers, and is not measured."""

    def __init__(
        self,
        stack: ComposeStack,
        release: ComposeRelease,
        workload: LoadSettings,
        runner: SuiteRunner,
        no_entrance: ExpectedError | None = None,
    ) -> None:
        self.no_entrance = no_entrance
        """Why no request can be sent, or None. `live` raises this error; `migrate` and the audits still work."""
        self._stack = stack
        self._release = release
        self._runner = runner
        self._site = Site(stack, release.entrance.port if release.entrance else 0, workload)
        self._threads = ThreadPoolExecutor(_THREADS, "compose")
        self._offset = stack.engine.clock_offset()
        self._copies: list[ComposeCopy] = []
        self._overlapping: list[Task] = []
        self._arrivals = RequestArrivals(stack, [stack.live[name] for name in release.path])
        self._completed: set[str] = set()
        self._due: Mapping[str, Template | None] = {}
        self._failures: dict[Task, ServiceFailure] = {}
        self._failed_before: dict[Task, int] = {}
        self._last_step = OperationKind.MIGRATION
        self._runs: list[MigrationRun] = []
        self._skipped = list(release.skipped)
        self._schemas = Schemas(self._running_containers, stack.project.confidential)
        self._databases = DatabaseWatch(self._schemas)
        self._schemas_read = self._threads.submit(self._schemas.read_before)
        self.layout = release.layout
        self.origin = public_origin(workload, release.entrance.published if release.entrance else 80)
        self.confidential = stack.project.confidential
        self.operations: list[Operation] = []
        self.during_migration: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext

    def live(self, name: str) -> Version:
        """Return the version that serves now. Containers are replaced lazily, in case no combination needs them."""
        if self._release.entrance is None:
            assert self.no_entrance is not None
            raise self.no_entrance
        stack = self._stack
        path = self._release.path or [self._release.entrance.service]
        if not self._due:
            return self._site.version(name, stack.live[path[0]])
        try:
            self._replace()
            tasks = [stack.live[service] for service in path]
            version = self._site.ready(name, tasks, Probe.of_origin(self.origin), stack.timeout)
        except (CopyFailed, OperationFailed, DeadlineExceeded) as error:
            raise OperationFailed(f"{name} does not start after the {self._last_step}: {error}") from None
        self._arrivals = RequestArrivals(stack, tasks)
        return version

    def run_tests(self, suite: Suite, base_url: str) -> SuiteRun:
        return self._runner.run(suite, base_url)

    @functools.cached_property
    def schemas(self) -> Schemas:
        """The database schemas. Access this before the tests: it rereads a database that had not started yet."""
        self._schemas_read.result()
        if self._schemas.unread():
            wait_until_all_started(self._stack, ())
            self._schemas.read_before()
        return self._schemas

    def addresses(self) -> set[str]:
        """Return the IP addresses of the running services."""
        return {address for task in list(self._stack.live.values()) for address in task.addresses}

    def declares_migration(self) -> bool:
        """Whether the release has a migration step, or the web service's command migrates before it serves."""
        return self.layout.has_migration or self._stack.project.newest(self._release.main).may_migrate

    def was_reached(self) -> bool:
        """Whether requests have arrived at the live containers of a changed service; True if none accepts any."""
        return self._arrivals.has_any(self._stack.live.values())

    def start(self, *, is_new: bool, with_back_ends: bool) -> Copy:
        project = self._stack.project
        if not self._release.path:
            raise CopyFailed("no service that the release changes accepts connections")
        names = [name for name in self._release.path if with_back_ends or name not in self.layout.back_ends]
        templates = [project.newest(service) if is_new else project.old[service] for service in names]
        name = self.layout.new if is_new else self.layout.old
        copy = ComposeCopy(self._site, name, templates, self._threads)
        self._copies.append(copy)
        return copy

    def migrate(self, mask: Callable[[str], str] = str) -> None:
        """Run the migrations. `mask` rewrites each line that is quoted from the log of a failed one."""
        require_shared_data(self._stack)
        self._schemas_read.result()
        self._excuse_helpers()
        self._failed_before = {task: task.failures() for task in self._stack.live.values()}
        for migration in self._release.migrations:
            self._migrate(migration, mask)
        self._start_new(self._release.early)
        if self.no_entrance and not self._release.migrations:
            self._migrate_by_starting(mask)

    @contextlib.contextmanager
    def overlapping_workers(self) -> Iterator[None]:
        """Run a new container of each overlapping worker beside the old one. Raises CopyFailed."""
        stack = self._stack
        try:
            try:
                for name in self.layout.overlapping_workers:
                    if name not in stack.failing:
                        template = stack.project.new[name]
                        self._overlapping.append(template.launch(volumes=stack.volumes[template], links={}))
                for task in self._overlapping:
                    stack.wait_until_working(task)
            except OperationFailed as error:
                raise CopyFailed(str(error)) from None
            for task in self._overlapping:
                if task.exit_code() is not None:
                    raise CopyFailed(task.explain_exit(self.confidential), has_exited=True)
            yield
        finally:
            tasks = self._overlapping
            self._overlapping = []
            list(self._threads.map(lambda task: task.remove(gracefully=True), tasks))

    def update(self) -> None:
        self._note_failures()
        live = self._stack.live
        current = {name for name in live if live[name].template.is_new}
        self._due = {name: self._stack.project.new[name] for name in self._release.lasting if name not in current}
        self._last_step = OperationKind.UPDATE
        started = [template for template in self._due.values() if template and not self._stack.is_idle(template)]
        # Start these services now, because later combinations might not.
        if any(self._stack.health.of(task) is False or task.service not in live for task in started):
            self.live(self.layout.new)

    def rollback(self) -> None:
        self._note_failures()
        self._due = {name: self._stack.project.old.get(name) for name in self._release.lasting}
        self._last_step = OperationKind.ROLLBACK

    def restart_old(self) -> Restart:
        """Start the old version again after the migration, as a crash or a rollback would. Raises OperationFailed."""
        stack = self._stack
        service = self._release.main
        running = stack.live.get(service)
        template = stack.project.old[service]
        if running is None or running.exit_code() is not None or is_placeholder(running) or running.is_failing():
            return Restart(service, untested=f"{service} does not run the application")

        def attempt() -> Restart:
            task = template.launch(volumes=stack.volumes[template], links={})
            has_started = wait_until_started(stack, task)
            failure = task.explain_exit(stack.project.confidential) if task.exit_code() else ""
            task.remove()
            return Restart(service, failure, untested="" if has_started else f"{service} did not finish starting")

        if not (first := attempt()).failure:
            return first
        stack.stop([service])  # the running task may only have held a lock
        return attempt()

    def logs(self, since: float) -> Sequence[ServiceLine]:
        copies = (task for copy in self._copies for task in copy.tasks)
        tasks = [*self._stack.live.values(), *self._overlapping, *copies]
        tasks = [task for task in tasks if task.template.service not in self._stack.failing]
        with ThreadPoolExecutor(_THREADS, "logs") as threads:
            logs = threads.map(lambda task: task.log(since, self.confidential, self._offset), tasks)
            return [line for log in logs for line in log]

    def counting_table_use(self) -> contextlib.AbstractContextManager[None]:
        return self._databases.counting_table_use()

    @contextlib.contextmanager
    def watching_migration(self) -> Iterator[None]:
        self._schemas_read.result()
        with self._databases.watching_migration(), self.during_migration():
            yield

    def release_audit(self) -> ReleaseAudit:
        """Return what the release changes, and what has been observed of it so far."""
        stack = self._stack
        release = self._release
        late = set() if release.migrations else (self._completed & release.application).difference(release.early)

        def released(name: str) -> ReleasedService:
            new = stack.project.new[name]
            is_unjudged = stack.is_idle(new) or name in self._completed or name in stack.failing
            is_healthy = None if is_unjudged else stack.health.of(new)
            old_image = stack.project.old[name].image if name in stack.project.old else None
            was_reached = stack.reached.get(new)
            return ReleasedService(
                name, old_image, new.image, name in late, is_healthy=is_healthy, was_reached=was_reached
            )

        return ReleaseAudit(
            services=tuple(map(released, release.lasting)),
            migrations=tuple(self._runs),
            kept=tuple(release.kept),
            same_code=stack.project.same_code,
            skipped_migrations=tuple(self._skipped),
            failing_before=dict(stack.failing),
        )

    def audits(self) -> Audits:
        """Return what the release changes, the services that crashed, and the changes of the schemas."""
        require_shared_data(self._stack)
        self._schemas_read.result()
        if self._failed_before:
            self._note_failures()
        watched = tuple(name for name in self._stack.project.members if name not in self._release.one_shots)
        schema = self._databases.compare()
        return Audits(
            release=self.release_audit(),
            services=ServicesAudit(watched=watched, failures=tuple(self._failures.values())),
            # `skew` cannot raise the limits, so it only names what it has not compared.
            schema=schema and structs.replace(schema, reached_limits=()),
        )

    def save_logs(self, results: Path) -> list[RunFinding]:
        """Save the containers' logs, and return a finding if that fails."""
        return self._stack.save_logs(results)

    def close(self) -> None:
        """Wait for the containers that are being started or removed."""
        self._threads.shutdown()

    def _replace(self) -> None:
        due = self._due
        self._due = {}
        stack = self._stack
        self._note_failures()
        # A proxy may have resolved its upstreams only once.
        proxies = {name: stack.project.old[name] for name in self._release.path if name not in stack.project.new}
        stack.stop([name for name in self._release.path if name in due or name in proxies], gracefully=False)
        stack.stop(due)
        stack.start({name: template for name, template in due.items() if template}, stack.project.after.depends_on)
        stack.start(proxies, {})

    def _start_new(self, names: Sequence[str]) -> None:
        stack = self._stack
        waiting = [name for name in names if not (name in stack.live and stack.live[name].template.is_new)]
        stack.start({name: stack.project.new[name] for name in waiting}, stack.project.after.depends_on)
        if not set(waiting).isdisjoint(self._release.path):
            self._arrivals = RequestArrivals(stack, [stack.live[name] for name in self._release.path])

    def _migrate(self, migration: PlannedMigration, mask: Callable[[str], str]) -> None:
        template = self._stack.project.newest(migration.service)
        self._start_new(migration.needs)
        started = clock.now()
        task = template.launch(volumes=self._stack.volumes[template], command=migration.command)
        try:
            failure = f"exit code {code}" if (code := task.wait_until_exited(MIGRATION_SECONDS)) else ""
        except DeadlineExceeded:
            failure = f"it did not end within {MIGRATION_SECONDS:g} s"
        operation = Operation.of(OperationKind.MIGRATION, started, clock.now(), has_failed=bool(failure))
        self.operations.append(operation)
        lines = task.log(0.0, self.confidential)[-SEARCHED_LINES:] if failure else []
        log = tuple(map(mask, excerpt([line.text for line in lines], _LOG_LINES, lines[0].redact))) if lines else ()
        seconds = round(operation.seconds, 3)
        memory = memory_kill(task.container.details) if failure else ""
        self._runs.append(
            MigrationRun(template.service, template.image, bool(migration.command), seconds, failure, log, memory)
        )
        if failure:
            line = task.explain_exit(self.confidential, mask)
            raise MigrationFailed(f"the migration in {template.service} failed with {template.image}: {line}")

    def _excuse_helpers(self) -> None:
        """Mark helpers that are failing or still installing as broken before the release, so that they do not count.

        Without a route out, an installation may take minutes to fail.
        """
        stack = self._stack
        release = self._release
        serving = {*release.path, release.main} if release.entrance else set()
        for name in sorted(stack.dispensable.intersection(stack.live) - serving):
            task = stack.live[name]
            if is_installing(task) or task.is_failing():
                reasons = explanations(stack.project, task)
                if task.failures():
                    reasons.insert(0, task.explain_exit(self.confidential))
                stack.failing[name] = "; ".join(reasons)

    def _migrate_by_starting(self, mask: Callable[[str], str]) -> None:
        """Start the new version once, in case it migrates at startup. Without an entrance, no copy would start it."""
        stack = self._stack
        release = self._release
        names = [name for name in release.lasting if name in release.application and name in stack.live]
        for name in sorted(names, key=lambda name: name != release.main):
            template = stack.project.new[name]
            old = stack.live[name]
            task = template.launch(volumes=stack.volumes[template], links={})
            reason = "" if wait_until_started(stack, task) else "did not finish starting"
            if not task.exit_code():
                stack.health.wait(task)
            if task.exit_code():
                if name not in stack.failing and not old.is_failing():
                    line = task.explain_exit(self.confidential, mask)
                    raise MigrationFailed(f"the new version of {name} does not start: {line}")
                reason = "starts in neither version"
            elif is_placeholder(task):
                reason = "does not start the application"
            if reason and name == release.main:
                self._skipped.append(SkippedMigration(name, reason))
            task.remove(gracefully=False)

    def _running_containers(self) -> list[Container]:
        return [task.container for task in list(self._stack.live.values()) if task.exit_code() is None]

    def _note_failures(self) -> None:
        for name, task in self._stack.live.items():
            if task.exit_code() == 0:
                self._completed.add(name)
            count = task.failures() - self._failed_before.get(task, 0)
            if count and task not in self._failures and name not in self._stack.failing:
                line = task.explain_exit(self.confidential)
                self._failures[task] = ServiceFailure(
                    service=name,
                    version=task.template.image,
                    how="crashed",
                    when=f"after the {self._last_step}",
                    is_of_rollback=self._last_step is OperationKind.ROLLBACK,
                    tasks=count,
                    status=line,
                    line=line,
                    lack_of_memory=memory_kill(task.container.details),
                )

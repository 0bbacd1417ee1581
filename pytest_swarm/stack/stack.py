"""A deployed stack: its services, and its releases."""

from __future__ import annotations

import contextlib
import dataclasses
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import cast

from pytest_swarm.analysis.audits.release.release import ReleaseCode
from pytest_swarm.analysis.log_errors import SEARCHED_LINES, excerpt
from pytest_swarm.cluster.compose.compose_files import find_file
from pytest_swarm.cluster.compose.plan import StackPlan
from pytest_swarm.cluster.compose.provisioning import StackCluster
from pytest_swarm.cluster.compose.translation import BadStack, note
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.logs.swarm_logs import daemon_crashes
from pytest_swarm.cluster.services.conditions import OperationFailed, may_exit, state_of
from pytest_swarm.cluster.services.disturbance import require_function
from pytest_swarm.cluster.services.service import Service, removal_steps
from pytest_swarm.cluster.services.service_spec import NAMESPACE_LABEL
from pytest_swarm.cluster.services.steps import Steps
from pytest_swarm.cluster.services.update_moments import Moment
from pytest_swarm.cluster.services.waits import QUOTED_LINES
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.arguments import reads_arguments
from pytest_swarm.runtime.errors import ExpectedError, is_expected
from pytest_swarm.runtime.values import Duration
from pytest_swarm.runtime.waiting import CannotSucceed, DeadlineExceeded
from pytest_swarm.stack.first_deploy import FirstDeploy
from pytest_swarm.stack.preparation import prepare, with_new_images
from pytest_swarm.stack.project import Notices, StackProject, read_stack
from pytest_swarm.stack.project_images import image_settings, load_stack_images
from pytest_swarm.stack.release import Release, take_steps
from pytest_swarm.stack.release_plan import ReleaseRequest, parse_command, repository_of
from pytest_swarm.stack.under_load import loads_on
from pytest_swarm.stack.version_plans import plan_after

__tracebackhide__ = is_expected
_NEEDS_ARGUMENTS = "a release needs image=, update=, to= or migrate="


class NotStarted(ExpectedError):
    """The old version did not start, which says nothing about the release."""


@contextlib.contextmanager
def starting() -> Iterator[None]:
    try:
        yield
    except (OperationFailed, DeadlineExceeded) as error:
        is_timeout = isinstance(error, DeadlineExceeded) and not isinstance(error, CannotSucceed)
        advice = " in time (--start-timeout raises the limit)" if is_timeout else ""
        raise NotStarted(f"the old version did not start{advice}, so nothing was updated: {error}") from None


@reads_arguments
class Stack(Mapping[str, Service]):
    """A deployed stack. `stack["web"]` is the service named web in its compose file."""

    # Not a dict, whose `update` method could be mistaken for a service update.

    def __init__(
        self,
        name: str,
        services: Mapping[str, Service],
        project: StackProject | None = None,
        notices: Notices | None = None,
    ) -> None:
        self.name = name
        self._services = dict(services)
        self._project = project  # None on an existing swarm
        self._notices = notices or Notices(lambda text: self._swarm.progress.note(str(text)), warnings.warn)
        self._releases: list[Release] = []
        self._has_prepared = False  # whether a release has had a new version

    def __getitem__(self, name: str) -> Service:
        if name not in self._services:
            raise KeyError(f"stack {self.name} has no service {name!r}: it has {', '.join(self)}")
        return self._services[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._services)

    def __len__(self) -> int:
        return len(self._services)

    def prepare_release(
        self,
        image: str | Sequence[str] = (),
        *,
        update: Mapping[str, str] | None = None,
        to: str | Path | Sequence[str | Path] = (),
        migrate: str | Sequence[str] = (),
        service: str = "",
    ) -> Release:
        """Plan a release and load its images into the nodes, without applying it.

        Use it to act between the steps of the release, or to pass it to `record` or `version_switch`. Without
        arguments, it is the same release as that of `release()`.

        Args:
            image: One new image or several. Each is for all services that run its repository.
            update: New images for single services, by their names in the Compose file: `{"web": "shop:3"}`.
            to: The Compose files of the new version, which are merged.
            migrate: A command to run in the new version before the update (default: that of `deploy_stack`).
            service: The service under load, in which `migrate` runs (default: that of `deploy_stack`, or the changed
                service that publishes a port).

        Raises:
            BadStack: The arguments name no valid release of this stack.

        Examples:
            ```python
            def test_the_steps_of_a_release(swarm):
                stack = swarm.deploy_stack("compose.yml")
                release = stack.prepare_release(update={"migrate": "shop:3", "web": "shop:3"})
                assert sum(migration.seconds for migration in release.migrate(timeout="2m")) < 60
                assert release.update() is not None
                assert release.rollback() is not None
            ```
        """
        images = (image,) if isinstance(image, str) else tuple(image)
        files = tuple(find_file(Path(path)) for path in ([to] if isinstance(to, str | Path) else to))
        request = ReleaseRequest(images, dict(update or {}), files, parse_command(migrate), service)
        has_arguments = bool(images or update or files or request.migrate)
        if self._project is not None:
            with self._swarm.progress.durations.of("release: planning"):
                return self._prepare(self._project, request, has_arguments=has_arguments)
        if not has_arguments:
            raise BadStack(f"on an existing swarm, {_NEEDS_ARGUMENTS}")
        if files:
            raise BadStack("to= needs a stack from deploy_stack: on an existing swarm, use image= or update=")
        return prepare(self._swarm, self._services, request)

    def _prepare(self, project: StackProject, given: ReleaseRequest, *, has_arguments: bool) -> Release:
        swarm = self._swarm
        plan = project.plan
        notices = self._notices
        request = project.with_defaults(given)
        has_arguments |= project.files.options.is_only_release
        if not has_arguments:
            main = given.service or self._measured() or request.service
            request = dataclasses.replace(request, restart=project.restarted_with(main), service=main)
            if not (request.restart or request.to or request.migrate):
                raise BadStack(f"the stack has no application to restart, so {_NEEDS_ARGUMENTS}")
        next_plan = project.plans.new
        unloaded = dataclasses.replace(plan, images={})
        if given.to:
            merged = read_stack([*given.to, *project.files.selection_files], swarm.progress)
            next_plan = unloaded = plan_after(plan, merged, swarm.engine.publish_mode())
            for caveat in next_plan.caveats:
                notices.note(caveat)
        needed, request = with_new_images(unloaded, request, plan)
        load_stack_images(cast(StackCluster, swarm), needed, is_release=True)
        release = prepare(swarm, self._services, request, plan, next_plan)
        refusals = next_plan.refusals if next_plan else ()
        # A team that deploys with Compose is not affected.
        if next_plan and next_plan.has_swarm_settings:
            release.refusals = refusals
        for text in (*refusals, *_notes_on(release, next_plan or plan)):
            notices.note(text)
        if release.is_restart and not project.roles.own:
            image = f"{repository_of(project.roles.members[release.main].image)}:TAG"
            notices.note(
                f"nothing is built and nothing differs, so the release only replaces the tasks of "
                f'{", ".join(release.changes)}: name a new image with release(image="{image}")'
            )
        has_new_version = (release.changes or release.added) and not release.is_restart
        has_one_shot = not release.is_restart and any(not step.is_command for step in release.migrations)
        if not (has_arguments or has_new_version or has_one_shot or self._has_prepared):
            release.untested_changes = project.doubt()
        self._has_prepared |= bool(has_new_version or has_one_shot)
        return release

    def _measured(self) -> str:
        """Return the service that a running load measures, if there is one."""
        measured = [load.service for load in loads_on(self._swarm, self._services)]
        return next((name for name, service in self.items() if service in measured), "")

    def release(
        self,
        image: str | Sequence[str] = (),
        *,
        update: Mapping[str, str] | None = None,
        to: str | Path | Sequence[str | Path] = (),
        migrate: str | Sequence[str] = (),
        service: str = "",
        hold: Duration = 0.0,
        during: Callable[[], object] | Steps | None = None,
        when: Moment | None = None,
    ) -> Release:
        """Release a new version: run its migrations, then update all changed services at once, and wait for them.

        Without arguments, the new version is the working tree, and the old one is the `from_ref` of `deploy_stack`. If
        there is no ref or no change, the release replaces every task of the services that the project builds, except
        for its databases; if it builds none, those of its application.

        Under a load, the steps and the verdict are those of `swarm-rollout check`.

        Args:
            image: One new image or several. Each is for all services that run its repository: `"shop:3"` replaces
                `shop:1` wherever that runs.
            update: New images for single services, by their names in the Compose file: `{"web": "shop:3"}`.
            to: The Compose files of the new version, which are merged. Every service that differs in them is updated,
                and new services are started. This needs a stack from `deploy_stack`.
            migrate: A command to run in the new version before the update (default: that of `deploy_stack`).
            service: The service under load, in which `migrate` runs (default: that of `deploy_stack`, or the changed
                service that publishes a port).
            hold: How long half of each service's tasks run the new version before the update goes on. A service needs
                two replicas for that.
            during: A function without arguments, such as `swarm.kill_leader`. It is called once, while the update is
                in progress. If it returns a fault, that is healed when the update has ended. It may also scale, update
                or roll back. Also several `Steps`, or the fixture `disturbances`.
            when: The moment of that call, as for `Service.update`: `"submitted"` (the default), once the swarm has
                accepted the whole update, `"starting"`, `"between-batches"` or `"monitoring"`. The first changed
                service to reach it counts, after any `hold`.

        Raises:
            BadStack: The arguments name no valid release of this stack.
            MigrationFailed: A one-shot service or the migration command failed.
            OperationFailed: The swarm paused the update or rolled it back.
            DeadlineExceeded: A service has not converged in time.

        Examples:
            ```python
            def test_release_and_rollback(swarm, load):
                stack = swarm.deploy_stack("compose.yml")
                with load(stack, rate=20) as run:
                    stack.release(image="shop:3")
                    stack.rollback()
                assert run.lost == 0, run.explain()
            ```
        """
        require_function(during, when)
        release = self.prepare_release(image, update=update, to=to, migrate=migrate, service=service)
        if self._project is None:
            self._swarm.progress(f"stack {self.name}: {release.summary()}")
        if not release.under_load.loads:  # otherwise the verdict has the findings
            audit = release.audit()
            has_command = any(step.is_command for step in release.migrations)
            # The deploy and the preparation have noted the last two.
            expected = [ReleaseCode.ONLY_RESTARTED, ReleaseCode.VOLUMES_NOT_SHARED, ReleaseCode.SERVICE_LEFT_RUNNING]
            if has_command:
                expected.append(ReleaseCode.NO_REPLICAS)
            for finding in audit.findings():
                if finding.kind not in expected:
                    warnings.warn(str(finding), stacklevel=3)
        self._releases.append(release)
        take_steps(release, hold, during=during, when=when)
        if not release.under_load.loads and (unheld := release.audit().unheld):
            warnings.warn(str(ReleaseCode.NOTHING_HELD(services=", ".join(unheld))), stacklevel=3)
        return release

    def rollback(self) -> None:
        """Roll back the last `release`, also a failed one. The data stays migrated: no one-shot service runs again.

        Raises:
            ValueError: There is no release to roll back.
            OperationFailed: The swarm paused the rollback.
            DeadlineExceeded: A service has not converged in time.

        Examples:
            ```python
            def test_release_and_rollback(swarm, load):
                stack = swarm.deploy_stack("compose.yml")
                with load(stack, rate=20) as run:
                    stack.release(image="shop:3")
                    stack.rollback()
                assert run.lost == 0, run.explain()
            ```
        """
        if not self._releases:
            raise ValueError(f"stack {self.name} has no release to roll back: call release() first")
        self._releases[-1].rollback()
        self._releases.pop()

    def remove(self) -> None:
        """Remove the services. Their volumes and networks are removed after the test, or with the cluster.

        Examples:
            ```python
            def test_a_stack_is_removed(swarm):
                swarm.deploy_stack("compose.yml", name="shop").remove()
                assert swarm.api.services(filters={"name": "shop_"}) == []
            ```
        """
        for step in removal_steps(self.values()):
            step()

    @property
    def _swarm(self) -> Swarm:
        return cast(Swarm, next(iter(self.values())).cluster)


def _notes_on(release: Release, final: StackPlan) -> list[str]:
    """Say where the steps of a release differ from what its `final` files describe."""
    one_shots = [step.name for step in release.migrations if not step.is_command]
    late = [name for name in one_shots if release.main in final.depends_on.get(name, ())]
    notes = note("the new file lacks {}, which docker stack deploy leaves running", release.left_running)
    return notes + note(f"{{}} depends on {release.main}, but one-shot services run before its update", late, " and ")


def find_stack(swarm: Swarm, name: str, project: StackProject | None = None, notices: Notices | None = None) -> Stack:
    """Return the deployed stack with this name. Raises BadStack if it has no services."""
    found = swarm.api.services(filters={"label": f"{NAMESPACE_LABEL}={name}"})
    names = sorted(str(service["Spec"]["Name"]) for service in found)
    if not names:
        raise BadStack(f"there is no stack {name!r}: docker stack ls lists the stacks")
    services = {service.removeprefix(f"{name}_"): swarm.service(service) for service in names}
    return Stack(name, services, project, notices)


def start_project(
    swarm: Swarm,
    project: StackProject,
    notices: Notices,
    timeout: float | None = None,
    one_shot_timeout: float | None = None,
) -> Stack:
    """Deploy the old version of a planned project, whose images are in the nodes or on their way.

    Raises BadStack, OperationFailed and DeadlineExceeded.
    """
    plan = project.plan
    project = project.with_images(image_settings(swarm, plan))
    first = FirstDeploy(swarm, plan, project.roles, project.initial_commands(), notices.warn, timeout, one_shot_timeout)
    began = clock.now()
    try:
        request = first.run(project.request)
    except (OperationFailed, DeadlineExceeded) as error:
        for crash in daemon_crashes(swarm, began):
            raise OperationFailed(f"the run is invalid: {crash}") from None
        for reason in filter(None, [plan.hint, plan.stand_ins]):
            error.add_note(str(reason))
        raise
    swarm.stack_facts[plan.name].declared_services = frozenset(project.plans.final.all_services)
    swarm.stack_facts[plan.name].own_services = project.roles.own
    return find_stack(swarm, plan.name, dataclasses.replace(project, request=request), notices)


def caveats_of(stack: Stack) -> list[str]:
    """Return the warnings of running tasks, such as a port on which nothing listens, and the services that failed."""
    caveats = []
    for name, service in stack.items():
        tasks = service.tasks()
        errors = [task["Status"].get("Err") for task in tasks if state_of(task) == "running"]
        caveats += [f"{name}: {error}" for error in errors if error]
        # An undeclared one-shot service counts as started while it runs, and may fail afterwards.
        if {*map(state_of, tasks)} & {"failed", "complete"} == {"failed"} and may_exit(service.inspect()):
            redact = OutputFilter(service.inspect()["Spec"], service.cluster.confidential)
            log = " | ".join(excerpt(service.last_words(SEARCHED_LINES), QUOTED_LINES, redact)) or "it logged nothing"
            caveats.append(f"{name} failed in the first deploy: {log}")
    return list(dict.fromkeys(caveats))

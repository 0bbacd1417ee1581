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
from pytest_swarm.cluster.compose.compose_files import find_file, resolve
from pytest_swarm.cluster.compose.plan import StackPlan, plan_stack, stack_name
from pytest_swarm.cluster.compose.provisioning import StackCluster, image_sources, provide, run_stack_deploy
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.images.services import has_image
from pytest_swarm.cluster.services.conditions import LIVE_STATES, OperationFailed, describe_tasks, may_exit, state_of
from pytest_swarm.cluster.services.service import CONVERGE_SECONDS, QUOTED_LINES, Service, removal_steps
from pytest_swarm.cluster.services.service_spec import NAMESPACE_LABEL
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.release.stack.preparation import prepare, with_new_images
from pytest_swarm.release.stack.release import Release
from pytest_swarm.release.stack.release_plan import ReleaseRequest, parse_command
from pytest_swarm.release.stack.start_order import StartWait, is_optional, start_order
from pytest_swarm.runtime.arguments import reads_arguments
from pytest_swarm.runtime.errors import ExpectedError, is_expected
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.values import Duration
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

__tracebackhide__ = is_expected
_NOT_STARTED = LIVE_STATES - {"starting", "running"}


class NotStarted(ExpectedError):
    """The old version did not start, which says nothing about the release."""


@contextlib.contextmanager
def starting() -> Iterator[None]:
    try:
        yield
    except (OperationFailed, DeadlineExceeded) as error:
        advice = " in time (--start-timeout raises the limit)" if isinstance(error, DeadlineExceeded) else ""
        raise NotStarted(f"the old version did not start{advice}, so nothing was updated: {error}") from None


@reads_arguments
class Stack(Mapping[str, Service]):
    """A deployed stack. `stack["web"]` is the service named web in its compose file."""

    # Not a dict, whose `update` method could be mistaken for a service update.

    def __init__(self, name: str, services: Mapping[str, Service], plan: StackPlan | None = None) -> None:
        self.name = name
        self._services = dict(services)
        self._plan = plan  # None on an existing swarm
        self._releases: list[Release] = []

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
        """Return a release without applying it, and load its images into the nodes. Raises BadStack.

        Each `image` is for all services that run its repository, and `update` maps single services to images. `to`
        names the compose files of the new version. `migrate` is a command to run in the new version of `service`,
        which is the one under load (default: the changed service that publishes a port).
        """
        images = (image,) if isinstance(image, str) else tuple(image)
        files = tuple(find_file(Path(path)) for path in ([to] if isinstance(to, str | Path) else to))
        request = ReleaseRequest(images, dict(update or {}), files, parse_command(migrate), service)
        if not (images or update or files or request.migrate):
            raise BadStack("a release needs image=, update=, to= or migrate=")
        swarm = self._swarm
        plan = self._plan
        next_plan = None
        if plan is None:
            if files:
                raise BadStack("to= needs a stack from deploy_stack: on an existing swarm, use image= or update=")
            return prepare(swarm, self._services, request)
        if files:
            merged = resolve(files, swarm.progress)
            next_plan = plan_stack(self.name, merged, swarm.engine.publish_mode(), None, plan.updated, plan)
        needed, request = with_new_images(next_plan or dataclasses.replace(plan, images={}), request, plan)
        load_stack_images(cast(StackCluster, swarm), needed, is_release=True)
        return prepare(swarm, self._services, request, plan, next_plan)

    def release(
        self,
        image: str | Sequence[str] = (),
        *,
        update: Mapping[str, str] | None = None,
        to: str | Path | Sequence[str | Path] = (),
        migrate: str | Sequence[str] = (),
        service: str = "",
        hold: Duration = 0.0,
    ) -> Release:
        """Apply the release that `prepare_release` returns: run its migrations, then update its services at once.
        With `hold`, half of each service's tasks run the new version for that many seconds.

        Raises BadStack, MigrationFailed, and the errors of `Service.update`.
        """
        release = self.prepare_release(image, update=update, to=to, migrate=migrate, service=service)
        if self._plan is None:
            self._swarm.progress(f"stack {self.name}: {release.summary()}")
        for finding in release.audit().findings():
            if not (migrate and finding.kind is ReleaseCode.NO_REPLICAS):
                warnings.warn(str(finding), stacklevel=3)
        self._releases.append(release)
        release.migrate()
        release.update(hold)
        return release

    def rollback(self) -> None:
        """Roll back the last `release`, also a failed one. The data stays migrated: no one-shot service runs again."""
        if not self._releases:
            raise ValueError(f"stack {self.name} has no release to roll back: call release() first")
        self._releases[-1].rollback()
        self._releases.pop()

    def remove(self) -> None:
        """Remove the services. Other resources are removed with the cluster, or before the next session."""
        for step in removal_steps(self.values()):
            step()

    @property
    def _swarm(self) -> Swarm:
        return cast(Swarm, next(iter(self.values())).cluster)


def find_stack(swarm: Swarm, name: str, plan: StackPlan | None = None) -> Stack:
    """Return the deployed stack with this name. Raises BadStack if it has no services."""
    found = swarm.api.services(filters={"label": f"{NAMESPACE_LABEL}={name}"})
    names = sorted(str(service["Spec"]["Name"]) for service in found)
    if not names:
        raise BadStack(f"there is no stack {name!r}: docker stack ls lists the stacks")
    return Stack(name, {service.removeprefix(f"{name}_"): swarm.service(service) for service in names}, plan)


def deploy_files(cluster: Swarm, files: Sequence[str | Path], name: str, timeout: float | None) -> Stack:
    """Implements `Cluster.deploy_stack`."""
    paths = [find_file(Path(file)) for file in files]
    if not paths:
        raise BadStack("deploy_stack needs a compose file")
    name = name or stack_name(paths[0].parent)
    plan = plan_stack(name, resolve(paths, cluster.progress), cluster.engine.publish_mode())
    load_stack_images(cast(StackCluster, cluster), plan)
    for note in plan.notes:
        cluster.progress(f"stack {name}: {note}")
    return deploy(cluster, plan, timeout)


def deploy(
    cluster: Swarm,
    plan: StackPlan,
    timeout: float | None = None,
    one_shot_timeout: float | None = None,
    warn: Callable[[str], None] = warnings.warn,
) -> Stack:
    """Deploy the stack on a local cluster whose nodes have the images. Wait until every service runs or has completed.

    Raises BadStack if Docker rejects the stack, OperationFailed if a task cannot start, and DeadlineExceeded.
    """
    local = cast(StackCluster, cluster)
    bodies = plan.configuration["services"]
    with cluster.progress.durations.of(f"deploying {plan.name}"):
        provide(local, plan)
        for step in start_order(plan.depends_on, bodies):
            if not isinstance(step, StartWait):
                run_stack_deploy(local.nodes[0], plan, {name: bodies[name] for name in step})
                continue
            service = cluster.service(f"{plan.name}_{step.service}")
            service.is_declared_one_shot = step.service in plan.one_shots
            cluster.progress(f"waiting for {service.name}")
            try:
                _wait(service, step, timeout or (one_shot_timeout if service.is_declared_one_shot else None))
            except (OperationFailed, DeadlineExceeded) as error:
                if not is_optional(step.service, plan.depends_on):
                    raise
                warn(f"the optional dependency {step.service} did not start: {one_line(error)}")
        return find_stack(cluster, plan.name, plan)


def _wait(service: Service, wait: StartWait, timeout: float | None) -> None:
    def has_started() -> Done[None] | NotYet:
        tasks = service.tasks()
        return NotYet(describe_tasks(tasks)) if {*map(state_of, tasks)} <= _NOT_STARTED else Done(None)

    if wait.until_ready:
        # A one-shot service counts as converged while it still runs, but its work must be done.
        service.wait_converged(to_complete=service.is_declared_one_shot, timeout=timeout)
    elif lookup(service.inspect(), "Spec.Mode.Replicated.Replicas") != 0:
        wait_until(has_started, what=f"service {service.name} to start", timeout=timeout or CONVERGE_SECONDS)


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


def load_stack_images(cluster: StackCluster, plan: StackPlan, *, is_release: bool = False) -> None:
    """Load the plan's images, except those of `swarm_images`. Raises BadStack."""

    def is_provided(tag: str, name: str) -> bool:
        if tag in cluster.given_images:
            return True
        # The first deploy has built it, and the old version still runs it.
        return is_release and not has_image(cluster.host, name) and has_image(cluster.nodes[0].client, tag)

    images = {tag: name for tag, name in plan.images.items() if not is_provided(tag, name)}
    cluster._load_sources(image_sources(cluster.host, dataclasses.replace(plan, images=images)))

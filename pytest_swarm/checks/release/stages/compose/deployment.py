"""Starts the old version of a Compose file on the user's engine, and removes everything afterwards."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.stages.compose.backend import ComposeBackend
from pytest_swarm.checks.release.stages.compose.containers import POLL_SECONDS
from pytest_swarm.checks.release.stages.compose.dormant import with_dormant_migration
from pytest_swarm.checks.release.stages.compose.engine import ComposeEngine, owning
from pytest_swarm.checks.release.stages.compose.entrance import Entrance, entrances_of, main_of, reachable_ports
from pytest_swarm.checks.release.stages.compose.first_start import ComposeStart, NotForOldVersion
from pytest_swarm.checks.release.stages.compose.project import ComposeProject, create_project
from pytest_swarm.checks.release.stages.compose.release import command_service, prepare_release
from pytest_swarm.checks.release.stages.compose.stack import ComposeStack
from pytest_swarm.checks.release.stages.compose.start_failures import explanations
from pytest_swarm.checks.release.stages.compose.startup import is_placeholder, wait_until_all_started
from pytest_swarm.checks.release.stages.compose.suite_runner import SuiteRunner
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.load.proxy_route import NO_ROUTE
from pytest_swarm.measure.saved_logs import notes_on_logs
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.folders import staging_folder
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from pytest_swarm.stack.accessories import is_store
from pytest_swarm.stack.client.versions import START_SECONDS, Probe, Version, public_origin, upstream_at
from pytest_swarm.stack.entrance_choice import NoEntrance
from pytest_swarm.stack.migrations import may_migrate
from pytest_swarm.stack.release_plan import ReleaseRequest
from pytest_swarm.stack.stack import NotStarted, starting
from pytest_swarm.stack.start_order import awaited_until_healthy, is_optional


@dataclasses.dataclass(frozen=True)
class ComposeConfig:
    """The settings of a Compose deployment.

    `through` is SERVICE, SERVICE:PORT or :PORT. By default, a service that publishes a port gets the requests.
    """

    files: Sequence[Path]
    """The old version's Compose files. Before `chosen_stack`, the list may be empty or name the working tree's."""
    release: ReleaseRequest
    workload: LoadSettings
    through: str = ""
    start_timeout: float | None = None
    results: Path | None = None
    """The folder in which the logs are saved if the old version does not start."""
    run_in: str = ""
    """The service in which the tests run."""
    needs_entrance: bool = True
    """Whether an entrance is required. If not, the web port may be missing or, with `run_in`, unresponsive."""
    seeds: Sequence[Sequence[str]] = dataclasses.field(default=(), repr=False)
    """Commands to run in the old version, once it has its schema."""
    selection: Selection = dataclasses.field(default_factory=Selection)
    from_ref: str = ""

    @property
    def may_not_serve(self) -> bool:
        return bool(self.run_in) and not self.needs_entrance


@contextlib.contextmanager
def deployed(
    engine: ComposeEngine, config: ComposeConfig, progress: Progress, notes: Callable[..., None]
) -> Iterator[ComposeBackend]:
    """Start the old version, and yield its back end. Raises BadStack, and NotStarted if it does not serve."""
    shown: set[str] = set()

    def once(*lines: str) -> None:
        notes(*(line for line in lines if line not in shown))
        shown.update(lines)

    with contextlib.ExitStack() as resources:
        try:
            backend = resources.enter_context(_deployed(engine, config, config.release.migrate, progress, once))
        except NotForOldVersion as reason:
            notes(str(reason))
            engine.started.clear()
            backend = resources.enter_context(_deployed(engine, config, (), progress, once))
        yield backend


def another_stack(engine: ComposeEngine, config: ComposeConfig) -> contextlib.AbstractContextManager[ComposeBackend]:
    """Start the old version quietly: the first stack has printed the same steps and notes."""
    return deployed(engine.for_another_stack(), config, Progress(None), lambda *_: None)


@contextlib.contextmanager
def _deployed(
    engine: ComposeEngine, config: ComposeConfig, migrate: Sequence[str], progress: Progress, notes: Callable[..., None]
) -> Iterator[ComposeBackend]:
    with contextlib.ExitStack() as resources:
        resources.enter_context(owning(engine, progress))
        if config.release.names:
            engine.log_archive.named = config.release.names.apply
        with progress.durations.of("creating the stack"), staging_folder(engine.owner) as folder:
            files, request, dormant = with_dormant_migration(
                config.files, config.release, folder, progress, config.run_in
            )
            project = create_project(engine, files, request, progress, dormant.runner)
        notes(*dormant.notes, *project.notes)
        main = main_of(project.before, project.members, project.new, request, config.through.partition(":")[0])
        front = _Front(project, main, config)
        stack = ComposeStack(project, config.start_timeout or START_SECONDS)
        resources.callback(stack.tunnel.close)
        stack.dispensable = _helpers(project) - front.services
        if config.may_not_serve:
            stack.dispensable |= {*front.services, config.run_in}
        first = ComposeStart(stack, command_service(project, request, main, config.run_in), front.services, progress)
        progress("starting the old version")
        try:
            with progress.durations.of("starting the old version"), starting():
                first.up(migrate, config.seeds)
                entrance = front.wait_for_entrance(stack, notes)
                if entrance is None:
                    wait_until_all_started(stack, [main, *project.new])
        except NotStarted as error:
            if config.results is not None:
                notes(*notes_on_logs(config.results, stack.save_logs(config.results)))
            tasks = [*stack.failed_commands, *stack.live.values()]
            reasons = dict.fromkeys(reason for task in tasks for reason in explanations(project, task))
            raise NotStarted("; ".join([str(error), *reasons])) from None
        notes(*stack.notes, *(f"before the release, waited for {reason}" for reason in stack.health.excused.values()))
        if entrance:
            front.explain_choice(project, entrance, notes)
        with progress.durations.of("planning the release"):
            release = prepare_release(stack, request, entrance, dormant.skipped, config.run_in)
            runner = resources.enter_context(contextlib.closing(SuiteRunner(stack, entrance, config.run_in, notes)))
            backend = ComposeBackend(stack, release, config.workload, runner, front.no_entrance)
        yield resources.enter_context(contextlib.closing(backend))


class _Front:
    """The services that may get the requests. If the check goes on without an entrance, `no_entrance` says why."""

    def __init__(self, project: ComposeProject, main: str, config: ComposeConfig) -> None:
        self._config = config
        self._candidates: list[Entrance] = []
        self.no_entrance: ExpectedError | None = None
        try:
            self._candidates = entrances_of(project.before, main, config.through, config.workload.destination)
        except NoEntrance as error:
            if config.needs_entrance:
                raise
            self.no_entrance = error
        self.services = {main, *(entrance.service for entrance in self._candidates)}

    def wait_for_entrance(self, stack: ComposeStack, notes: Callable[..., None]) -> Entrance | None:
        if not self._candidates:
            return None
        try:
            with starting():
                if self._config.may_not_serve:
                    self._candidates = _in_use(stack, self._candidates)
                return _first_to_respond(stack, self._candidates, self._config.workload)
        except NotStarted as error:
            if not self._config.may_not_serve:
                raise
            self.no_entrance = error
            notes(f"{self._candidates[0].service} does not respond, so only SQL is judged: see its log")
            return None

    def explain_choice(self, project: ComposeProject, entrance: Entrance, notes: Callable[..., None]) -> None:
        is_named = bool(self._config.through)
        others = [] if is_named else [name for name in reachable_ports(project.before) if name not in self.services]
        has_alternatives = bool(others) or len(self._candidates) > 1
        is_expected = is_named or entrance.service in project.new
        if has_alternatives or not is_expected:
            not_to = f", not to {' or '.join(others)}" if others else ""
            notes(f"requests go to port {entrance.published} of {entrance.service}{not_to}: change that with --through")


def _helpers(project: ComposeProject) -> set[str]:
    """Return the services whose failure does not stop `docker compose up`, except for databases and migrations."""
    before = project.before
    awaited = {
        name
        for name in before.awaited | awaited_until_healthy(before.depends_on)
        if not is_optional(name, before.depends_on)
    }
    return {
        name
        for name, body in before.model["services"].items()
        if name in project.old
        if not (name in awaited or project.members[name].is_one_shot or is_store(body) or may_migrate(name, body))
    }


def _in_use(stack: ComposeStack, entrances: list[Entrance]) -> list[Entrance]:
    """Return the entrances or, if the idle service listens on none, its HTTP ports. A debugger's may be published."""
    name = entrances[0].service
    if (task := stack.live.get(name)) is None:
        return entrances
    for until_quiet in (False, True):
        wait_until_all_started(stack, [name], until_quiet=until_quiet)
        ports = stack.sockets_of(task).ports
        if not ports or any(entrance.port in ports for entrance in entrances):
            return entrances
    return [Entrance(name, port, port) for port in sorted(ports) if stack.speaks_http(task, port)] or entrances


def _first_to_respond(stack: ComposeStack, entrances: Sequence[Entrance], workload: LoadSettings) -> Entrance:
    """Wait until an entrance responds, and return it. Raises OperationFailed and DeadlineExceeded."""

    def responds() -> Done[Entrance] | NotYet:
        statuses = {}
        for entrance in entrances:
            if (task := stack.live.get(entrance.service)) is None or task.exit_code() is not None:
                reason = task.explain_exit(stack.project.confidential) if task else "it has 0 replicas"
                raise OperationFailed(f"{entrance.service} does not run: {reason}")
            if is_placeholder(task):
                raise OperationFailed(
                    f"{entrance.service} starts no server: give it a command in a second Compose file"
                )
            upstream = upstream_at("127.0.0.1", stack.tunnel.forward(task.address, entrance.port), workload)
            request = Probe.of_origin(public_origin(workload, entrance.published), workload.path).request
            statuses[entrance] = Version("", upstream).send(request).status
        serving = [entrance for entrance, status in statuses.items() if status == 404 or status not in (0, *NO_ROUTE)]
        best = min(serving, key=lambda entrance: statuses[entrance] >= 400, default=None)
        return Done(best) if best else NotYet(f"its statuses are {sorted(statuses.values())}, where 0 is no response")

    what = f"{entrances[0].service} to respond on port {' or '.join(str(entrance.port) for entrance in entrances)}"
    return wait_until(responds, what=what, timeout=stack.timeout, interval=POLL_SECONDS / 2)

"""`swarm-rollout check`: what an update of one's own application loses, without writing a test."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import os
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.resolution import resolution_line
from pytest_swarm.cli.check_verdict import LOST, UNPROVEN, as_options, verdict_of
from pytest_swarm.cluster.conditions import OperationFailed
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.cluster.preflight import usable_node_image
from pytest_swarm.cluster.service import Service
from pytest_swarm.cluster.service_spec import with_policy
from pytest_swarm.images.services import find_images
from pytest_swarm.load.generator import AFTER_SECONDS, InvalidRun, LoadFailed
from pytest_swarm.load.port_discovery import discover_port, find_entrance
from pytest_swarm.load.settings import LONGEST_SECONDS, parse_settings
from pytest_swarm.measure.load import BudgetBroken, Load
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.session.clusters import session_cluster
from pytest_swarm.session.outcome import telling_of_kept
from pytest_swarm.session.reports import conclude_command
from pytest_swarm.session.session import Session, results_directory
from pytest_swarm.stack.compose_files import BadStack, find_file, resolve
from pytest_swarm.stack.plan import StackPlan, name_in_nodes, plan_stack, stack_name
from pytest_swarm.stack.stack import caveats_of, deploy, image_sources

if TYPE_CHECKING:
    import docker

    from pytest_swarm.options import Options
    from pytest_swarm.providers.local import Cluster


@dataclasses.dataclass(frozen=True)
class Wanted:
    """What is checked: a service of the stack in these files is updated to an image.

    Requests go `through` a service's port, SERVICE, SERVICE:PORT or :PORT; by default through one that publishes one.
    """

    files: tuple[Path, ...]
    service: str
    image: str
    through: str = ""
    budget: Budget = dataclasses.field(default_factory=Budget)
    given: Mapping[str, Path] = dataclasses.field(default_factory=dict)
    """Files for external secrets and configs, by their names."""
    hold: float = 0.0
    """For how many seconds both versions serve side by side."""
    goes_back: bool = False
    """Whether the service goes back to its old image afterwards, under the same load."""
    tries_policies: bool = False
    """Whether the service is updated several times, with other update policies."""
    allows_downtime: bool = True
    """Whether a policy may be tried that stops all tasks at once."""


@dataclasses.dataclass
class Deployed:
    """The stack on its swarm, ready for updates of one service."""

    session: Session
    service: Service
    through: Service | None
    """Whose port gets the requests, if not the service's own."""
    loads: Load
    settings: Mapping[str, Any]
    """The keywords of each load."""
    old_image: str
    new_image: str
    """Both exactly as the nodes get them."""
    advice: str = ""
    """How later checks can be quicker, if they can."""
    is_as_before: bool = True
    """False if the service was to be put back, and could not be."""

    def update(self, image: str, hold: float = 0.0) -> None:
        """Update the service and wait for it. Raises OperationFailed and DeadlineExceeded."""
        self.service.update(image=image, hold=hold, timeout=patience(self.service))

    def set_policy(self, order: str, parallelism: int) -> None:
        """Change how the service is updated."""
        self.service.reconfigure(lambda spec: with_policy(spec, order, parallelism))


Place = AbstractContextManager[Deployed]


@contextlib.contextmanager
def deployed(
    host: docker.DockerClient, wanted: Wanted, settings: Mapping[str, Any], options: Options, progress: Progress
) -> Iterator[Deployed]:
    """Deploy the stack on a cluster of its own, which is removed at the end.

    Raises BadStack, BadLoad and what a cluster raises.
    """
    files = [find_file(path) for path in wanted.files]
    engine = engine_named(options.engines[0])
    image = usable_node_image(host, progress, [options.report_dir.resolve()] if options.report_dir is not None else [])
    merged = resolve(files, progress)
    plan = plan_stack(stack_name(files[0].parent), merged, engine.publish_mode(), wanted.given, wanted.service)
    rules = plan.configuration["services"].get(wanted.service, {}).get("deploy") or {}
    require_replicas(wanted, None if rules.get("mode") == "global" else int(rules.get("replicas", 1)))
    place = parse_settings(settings).destination
    entrance, port = find_entrance(plan.configuration["services"], wanted.service, wanted.through, place)
    # Everything that can be missing is named before a cluster boots.
    with_new_image, new_image = _with_image(plan, wanted)
    images = find_images(image_sources(host, with_new_image), host, progress)
    say(progress, *plan.notes)
    session = Session(options, progress)
    scenario = f"{files[0].name}::{wanted.service}"
    with (
        telling_of_kept(session),
        session_cluster(session, engine.name, host, image, images, reuse=options.reuse) as cluster,
        Load(
            cluster,
            scenario,
            results_of(options, scenario),
            wanted.budget,
            prepares="locustfile" not in settings,
        ) as loads,
    ):
        _require_room(cluster, plan)
        progress(f"deploying the stack {plan.name}")
        stack = deploy(cluster, plan)
        through = stack[entrance] if entrance != wanted.service else None
        found, *notes = discover_port(
            cluster,
            stack[entrance],
            parse_settings(settings),
            port,
            is_proxied=through is not None,
            scheme_is_given="scheme" in settings,
        )
        settled = {**settings, "port": found.port, **({} if found.url else {"scheme": found.scheme})}
        say(progress, *caveats_of(stack), *notes)
        quicker = _quicker(options, stack_name(files[0].parent), cluster.boot_times.total)
        service = stack[wanted.service]
        yield Deployed(session, service, through, loads, settled, service.deployment.image, new_image, quicker)


def require_replicas(wanted: Wanted, replicas: int | None) -> None:
    """Raise BadStack if both versions are to serve side by side and there is only one task; None: one on each node."""
    if wanted.hold and replicas is not None and replicas < 2:
        raise BadStack(f"--hold needs two replicas or more, and {wanted.service} has {replicas}: set deploy.replicas")


def check(place: Place, wanted: Wanted) -> int:
    """Update the service under load and report; returns the exit status. Raises as the place does.

    The load lasts until five seconds after the update.
    """
    with place as stack:
        text, status = _update(stack, wanted)
        stack.session.any_failed = bool(status)
        # Nobody waits for the tidying up to learn it.
        stack.session.progress.clear()
        sys.stdout.write(f"{text}\n")
        sys.stdout.flush()
        if not status and (line := resolution_line(stack.loads.runs[0].ledger)):
            sys.stderr.write(f"note: {line}\n")
    report(stack)
    if stack.advice:
        sys.stderr.write(f"note: {stack.advice}\n")
    return status or (0 if stack.is_as_before else LOST)


def report(stack: Deployed) -> None:
    """Write the report of all loads, and say where it is."""
    stack.session.runs.extend(stack.loads.runs)
    conclude_command(stack.session)


def patience(service: Service) -> float:
    """How many seconds an update of the service gets; a load lasts no longer."""
    return min(service.longest_update(), LONGEST_SECONDS)


def _update(stack: Deployed, wanted: Wanted) -> tuple[str, int]:
    """Update under load; returns what came of it, and the exit status."""
    began = time.time()
    failure, problem, broken = "", "", []
    try:
        with stack.loads(stack.service, through=stack.through, **stack.settings):
            try:
                stack.update(stack.new_image, wanted.hold)
                if wanted.goes_back:
                    # The new version shows by itself what it is worth.
                    time.sleep(AFTER_SECONDS)
                    stack.update(stack.old_image)
            except (OperationFailed, DeadlineExceeded) as error:
                # The load goes on: what was lost so far counts, and is reported.
                failure = str(error)
    except BudgetBroken:
        broken = [str(limit) for limit in stack.loads.runs[0].broken if limit.key != "lost"]
    except (InvalidRun, LoadFailed) as error:
        problem = as_options(str(error))
    if reason := stack.service.kept_connections(began):
        sys.stderr.write(f"note: {reason}\n")
    run = stack.loads.runs[0]
    if not run.has_ended:
        return "\n".join(filter(None, [problem, failure])), LOST
    if problem and not failure:
        return problem, LOST
    lines = [verdict_of(run, wanted.service, wanted.image, stack.old_image, has_failed=bool(failure))]
    lines += [failure] if failure else []
    if failure or run.broken:
        # What a run without proof lost has causes that an update would not have.
        lines += [*broken, *(map(str, run.causes) if failure or not run.gaps else ())]
    lines += run.ledger.change_lines()
    status = LOST if failure else UNPROVEN if run.gaps else LOST if run.broken else 0
    return "\n".join(lines), status


def results_of(options: Options, scenario: str) -> Callable[[str], Path]:
    """Makes the folders of loads, where the summary says that they are."""
    return functools.partial(results_directory, (options.report_dir or Path.cwd()).resolve(), scenario)


def say(progress: Progress, *notes: str) -> None:
    """Print the notes that are not empty."""
    progress.clear()
    for note in filter(None, notes):
        sys.stderr.write(f"note: {note}\n")


def _quicker(options: Options, name: str, boot: float) -> str:
    """Say how later checks save the boot; nothing where they do already, or find a new machine each time."""
    if options.reuse is not None or options.keep != "never" or os.environ.get("CI"):
        return ""
    return f"with --reuse {name} the cluster stays, and later checks save its boot: {boot:.0f} s here"


def _require_room(cluster: Cluster, plan: StackPlan) -> None:
    """Raise BadStack if somebody else's services have the names of these: they would be updated."""
    names = sorted({f"{plan.name}_{service}" for service in plan.configuration["services"]} & cluster.names_of_others)
    if names:
        raise BadStack(
            f"somebody has deployed {' and '.join(names)} on this cluster: remove that, or take another cluster"
        )


def _with_image(plan: StackPlan, wanted: Wanted) -> tuple[StackPlan, str]:
    """The plan with the new image too, and that image's name in the nodes. Raises BadStack for an unknown service."""
    services = plan.configuration["services"]
    if wanted.service not in services:
        raise BadStack(f"--update names {wanted.service}, and the stack has {', '.join(services)}")
    name = name_in_nodes(wanted.image, plan.images)
    return dataclasses.replace(plan, images={**plan.images, name: wanted.image}), name

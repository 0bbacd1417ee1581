"""Deploys the stack of `check` and `advise` on a disposable cluster."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import os
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.probes.replay.recording import Sources
from pytest_swarm.cli.release.check_config import DeploymentConfig
from pytest_swarm.cli.release.old_tests import with_old_tests
from pytest_swarm.cli.reporting import Reporter
from pytest_swarm.cluster.compose.compose_files import find_file
from pytest_swarm.cluster.compose.plan import StackPlan, stack_name
from pytest_swarm.cluster.compose.provisioning import image_sources
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.engines import engine_on
from pytest_swarm.cluster.images.services import find_images
from pytest_swarm.cluster.lifecycle.preflight import usable_node_image
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import has_run_once
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.measure.result import ChangeOutcome, Result
from pytest_swarm.measure.series import Series
from pytest_swarm.measure.service_target import ServiceTarget
from pytest_swarm.options import Options
from pytest_swarm.runtime.host.engine_client import connect_host, docker_host_warning
from pytest_swarm.runtime.messages import Message
from pytest_swarm.session.clusters import session_cluster
from pytest_swarm.session.comparison import match_baseline
from pytest_swarm.session.outcome import noting_kept_clusters
from pytest_swarm.session.session import Session
from pytest_swarm.stack.entrance import planned_entrance, route_of
from pytest_swarm.stack.git_ref import releasable
from pytest_swarm.stack.preflight import Preflight, capacity_of
from pytest_swarm.stack.preparation import with_new_images
from pytest_swarm.stack.project import Notices, ProjectFiles, ProjectOptions, plan_project, read_project
from pytest_swarm.stack.release import MIGRATION_SECONDS, Release
from pytest_swarm.stack.stack import caveats_of, start_project, starting

if TYPE_CHECKING:
    import docker


@dataclasses.dataclass
class DeployedStack:
    """A running stack with a prepared release. The load measures `service`, and its requests enter at `through`."""

    series: Series
    release: Release
    service: Service
    _: dataclasses.KW_ONLY
    through: Service | None
    workload: LoadSettings
    sources: Sources | None
    """What to record and replay, if anything."""
    hint: str = ""  # a note that suggests --reuse
    is_restored: bool = True
    """Set to False at the end if a service of an existing swarm could not be restored."""
    so_far: Result | None = None
    """The result of the last measurement, also if it was interrupted."""

    def measure(self, change: Callable[[ServiceTarget], ChangeOutcome]) -> Result:
        measurement = self.series.add(self.service, self.workload, self.through)
        try:
            self.so_far = measurement.run(change)
        except KeyboardInterrupt:
            self.so_far = measurement.interrupted
            raise
        return self.so_far


Deploying = contextlib.AbstractContextManager[DeployedStack]


@contextlib.contextmanager
def on_new_cluster(config: DeploymentConfig, reporter: Reporter) -> Iterator[DeployedStack]:
    """Take the steps of a test's `deploy_stack`, `load(stack)` and `prepare_release`, with a boot after the plan.

    The stack and the cluster are removed at the end, unless the options keep them.
    """
    session = reporter.session
    options = session.options
    progress = session.progress
    notes = reporter.console.notes
    notices = Notices(lambda text: notes(Message("{text}", text=text).render(session.dialect)), notes)
    with contextlib.ExitStack() as resources:
        host = resources.enter_context(contextlib.closing(connect_host()))
        preflight = _preflight(config, session, host, notices)
        files, sources = _read(config, preflight, notices, resources)
        reporter.names = files.request.names
        notes(docker_host_warning(host))
        node_image = usable_node_image(host, progress, options, notes)
        engine = engine_on(options.engines[0], host, node_image)
        match_baseline(session, engine)

        # Everything that may be missing is reported before a cluster boots.
        project = plan_project(files, dataclasses.replace(preflight, publish_mode=engine.publish_mode()))
        main = project.request.service
        config.require_replicas(main, project.roles.members[main].replicas)
        entrance, port = planned_entrance(project, config.workload, config.through)
        needs, _ = with_new_images(project.plans.needs, project.request, project.plan)
        images = find_images(image_sources(host, needs, progress, progress.note), host, progress)
        notes(*project.plans.notes)

        resources.enter_context(noting_kept_clusters(session))
        booting = session_cluster(session, engine.name, host, node_image, images, reuse=options.reuse)
        cluster = resources.enter_context(booting)
        cluster._note_given(images)
        configure = functools.partial(reporter.configure, f"{find_file(config.files[0]).name}::{main}")
        series = Series(cluster, configure, reporter.checks_for, notes)
        resources.callback(series.close)
        if config.workload.locustfile is None:
            series.prepare()
        _require_free_names(cluster, project.plan)

        with starting():
            stack = start_project(cluster, project, notices, config.start_timeout, MIGRATION_SECONDS)
        if has_run_once(stack[main].inspect(), stack[main].tasks()) and not config.release.service:
            main = entrance  # the file did not declare it as one-shot
        route = route_of(
            stack,
            dataclasses.replace(config.workload, port=port),
            stack[entrance],
            measured=stack[main],
            finds_scheme=True,
            scheme_is_given=config.scheme_is_given,
        )
        with starting():  # this waits for one-shot services that the file does not declare
            release = stack.prepare_release(config.release.images, update=config.release.updates, service=main)
        notes(*caveats_of(stack))
        hint = _reuse_hint(options, stack.name, cluster.boot_times.total)
        yield DeployedStack(
            series, release, route.service, through=route.through, workload=route.settings, sources=sources, hint=hint
        )


def _preflight(config: DeploymentConfig, session: Session, host: docker.DockerClient, notices: Notices) -> Preflight:
    """Return the preflight for a cluster that has not booted, and whose way to publish ports is not yet known."""
    return Preflight(
        host=host,
        progress=session.progress,
        announce=notices.note,
        name=stack_name(find_file(config.files[0]).parent),
        publish_mode="ingress",
        capacity=capacity_of(host, session.options.nodes, session.options.managers),
        given=config.external_files,
        request=config.release,
        accepted_downtime=session.options.loss_budget.downtimes,
    )


def _read(
    config: DeploymentConfig, preflight: Preflight, notices: Notices, resources: contextlib.ExitStack
) -> tuple[ProjectFiles, Sources | None]:
    """Read the project, and find the old version's tests. Raises NothingToRelease, and BadStack."""
    options = ProjectOptions(
        files=config.files,
        from_ref=config.from_ref or "",
        release=config.release,
        is_only_release=True,
        through=config.through.partition(":")[0],
        seeds=config.seeds,
        selection=config.selection,
    )
    # If there is anything to release, the plan runs the preflight again, with the cluster's way to publish ports.
    quiet = dataclasses.replace(preflight, announce=lambda _: None, pulls=False)
    files = read_project(options, quiet, notices, resources)
    if files.versions is None:
        return files, config.sources
    checkout, _, _ = resources.enter_context(releasable(contextlib.nullcontext(files.versions)))
    return files, config.sources and with_old_tests(config.sources, checkout)


def _reuse_hint(options: Options, name: str, boot_seconds: float) -> str:
    """Suggest --reuse, except in CI: each job there has a new machine, so a kept cluster saves nothing."""
    if options.reuse is not None or options.keep != "never" or os.environ.get("CI"):
        return ""
    return f"--reuse {name} keeps the cluster, and saves later checks its boot time of {boot_seconds:.0f} s"


def _require_free_names(cluster: Cluster, plan: StackPlan) -> None:
    """Raise BadStack if the deploy would update services that it does not own."""
    names = sorted({f"{plan.name}_{service}" for service in plan.configuration["services"]} & cluster.names_of_others)
    if names:
        raise BadStack(f"this cluster already has {' and '.join(names)}: remove that, or use another cluster")

"""Deploys the stack of `check` and `advise` on a disposable cluster."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import os
from collections.abc import Callable, Iterator

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.cli.release.check_config import DeploymentConfig
from pytest_swarm.cli.release.stack_plans import Plans, plan_check, preflight_of
from pytest_swarm.cli.reporting import Reporter
from pytest_swarm.cluster.compose.compose_files import find_file
from pytest_swarm.cluster.compose.plan import StackPlan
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
from pytest_swarm.runtime.host.engine_client import connect_host, docker_host_warning, host_route_warning
from pytest_swarm.session.clusters import session_cluster
from pytest_swarm.session.comparison import match_baseline
from pytest_swarm.session.outcome import noting_kept_clusters
from pytest_swarm.stack.database.schemas import StackSchemas
from pytest_swarm.stack.entrance_choice import choose_entrance, published_ports, web_ports
from pytest_swarm.stack.first_deploy import FirstDeploy
from pytest_swarm.stack.initial_data import InitialCommands
from pytest_swarm.stack.port_discovery import discover_port
from pytest_swarm.stack.preparation import prepare
from pytest_swarm.stack.project import observed_roles
from pytest_swarm.stack.release import MIGRATION_SECONDS, Release
from pytest_swarm.stack.stack import caveats_of, find_stack, starting
from pytest_swarm.stack.sweeps.load_sweeps import LoadSweeps


@dataclasses.dataclass
class DeployedStack:
    """A running stack with a prepared release. The load measures `service`, and its requests enter at `through`."""

    series: Series
    release: Release
    service: Service
    _: dataclasses.KW_ONLY
    through: Service | None
    workload: LoadSettings
    hint: str = ""  # a note that suggests --reuse
    is_restored: bool = True
    """Set to False at the end if a service of an existing swarm could not be restored."""

    def measure(self, change: Callable[[ServiceTarget], ChangeOutcome]) -> Result:
        return self.series.add(self.service, self.workload, self.through).run(change)


Deploying = contextlib.AbstractContextManager[DeployedStack]


@contextlib.contextmanager
def on_new_cluster(config: DeploymentConfig, reporter: Reporter) -> Iterator[DeployedStack]:
    """Boot a cluster, deploy the stack, and remove both at the end unless the options keep them."""
    session = reporter.session
    notes = reporter.console.notes
    options = session.options
    progress = session.progress
    with contextlib.ExitStack() as resources:
        host = resources.enter_context(contextlib.closing(connect_host()))
        notes(docker_host_warning(host))
        files = [find_file(path) for path in config.files]
        node_image = usable_node_image(host, progress, options.docker_version, options.engines[:1], notes)
        engine = engine_on(options.engines[0], host, node_image)
        match_baseline(session, engine)
        plans = plan_check(config, preflight_of(config, reporter, host, engine.publish_mode()))
        plan = plans.versions.old
        main = plans.request.service
        entrance, port = _entrance(plans, config)
        # Everything that may be missing is reported before a cluster boots.
        images = find_images(image_sources(host, plans.needs, progress, progress.note), host, progress)
        notes(*plans.notes, host_route_warning(host.version()["ApiVersion"]))

        resources.enter_context(noting_kept_clusters(session))
        booting = session_cluster(session, engine.name, host, node_image, images, reuse=options.reuse)
        cluster = resources.enter_context(booting)
        configure = functools.partial(reporter.configure, f"{files[0].name}::{main}")
        series = Series(cluster, configure, notes, schemas=StackSchemas, sweeps=LoadSweeps)
        resources.callback(series.close)
        if config.workload.locustfile is None:
            series.prepare()
        _require_free_names(cluster, plan)
        # Otherwise the command may be meant for the new version alone.
        is_of_both = bool(config.release.names or config.seeds)
        commands = InitialCommands(main, config.release.migrate, config.seeds) if is_of_both else InitialCommands()
        roles = observed_roles(cluster, plan)
        first = FirstDeploy(cluster, plan, roles, commands, notes, config.start_timeout, MIGRATION_SECONDS)
        with starting():
            request = first.run(plans.request)
        stack = find_stack(cluster, plan.name)
        if has_run_once(stack[main].inspect(), stack[main].tasks()) and not config.release.service:
            main = entrance  # the file did not declare it as one-shot
        service = stack[main]
        through = stack[entrance] if entrance != main else None
        workload, note = discover_port(
            cluster,
            stack[entrance],
            config.workload,
            port,
            is_proxied=bool(through),
            scheme_is_given=config.scheme_is_given,
        )
        notes(note)
        hint = _reuse_hint(options, plan.name, cluster.boot_times.total)
        request = dataclasses.replace(request, service=main)
        with starting():  # this waits for one-shot services that the file does not declare
            release = prepare(cluster, dict(stack), request, plan, plans.versions.new)
        notes(*caveats_of(stack))
        yield DeployedStack(series, release, service, through=through, workload=workload, hint=hint)


def _entrance(plans: Plans, config: DeploymentConfig) -> tuple[str, int | None]:
    roles = plans.roles
    main = plans.request.service
    ports = {name: published_ports(body) for name, body in plans.versions.old.configuration["services"].items()}
    destination = config.workload.destination
    addresses = [("", destination.port)] if destination else []
    # A store may speak HTTP, and be what the check is about.
    is_subject = main == config.release.service or not web_ports(roles, ports)
    if is_subject and main in roles.stores and ports[main] and not (config.through or addresses):
        return main, None
    return choose_entrance(roles, ports, addresses, main, config.through)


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

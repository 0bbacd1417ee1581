"""`check` and `advise` on an existing swarm: announce what will change, and restore it on every exit."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Collection, Iterator, Sequence
from typing import cast

from pytest_swarm.cli.release.check_config import AdviseConfig, DeploymentConfig
from pytest_swarm.cli.release.deployment import DeployedStack
from pytest_swarm.cli.reporting import Reporter
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.existing import ExistingService, ExistingSwarm, NotRestored
from pytest_swarm.cluster.services.change_log import IMAGE, POLICY
from pytest_swarm.cluster.services.conditions import AT_REST, has_run_once
from pytest_swarm.cluster.services.one_shot import is_temporary
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import pinned_image_of, stack_of
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.measure.series import Series
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.signals import defer_interrupts
from pytest_swarm.session.clusters import existing_swarm
from pytest_swarm.stack.members import running_member
from pytest_swarm.stack.port_discovery import discover_port
from pytest_swarm.stack.preparation import prepare
from pytest_swarm.stack.release import Release
from pytest_swarm.stack.release_plan import repository_of
from pytest_swarm.stack.rollout import update_timeout


@contextlib.contextmanager
def on_existing_swarm(config: DeploymentConfig, reporter: Reporter) -> Iterator[DeployedStack]:
    """Yield the running services. Their update policies are restored at the end, and with `restore` their images."""
    console = reporter.console
    with existing_swarm(reporter.session) as swarm:
        name, _, port = config.through.partition(":")
        if port and not port.isdecimal():
            raise BadStack(f"--through is {config.through}: expected SERVICE or SERVICE:PORT")
        release = prepare(swarm, _services_in_scope(swarm, config), config.release, through=name)
        service = release.services[release.main]
        through = swarm.service(name) if name and name != release.main else None
        entrance = through or service
        number = int(port) if port else None
        workload, note = discover_port(
            swarm, entrance, config.workload, number, is_proxied=bool(through), scheme_is_given=config.scheme_is_given
        )
        config.require_replicas(release.main, running_member(service.inspect(), ()).replicas)
        console.notes(note)
        console.alert(f"{swarm.name}: {_announcement(release, config)}")
        configure = functools.partial(reporter.configure, f"{swarm.name}::{release.main}")
        series = Series(swarm, configure, reporter.checks_for)
        deployment = DeployedStack(series, release, service, through=through, workload=workload, sources=config.sources)
        try:
            with contextlib.closing(series):
                yield deployment
        finally:
            changed = [cast(ExistingService, change.service) for change in release.changes.values()]
            deployment.is_restored = _restore_all(changed, (IMAGE, *POLICY) if config.restore else POLICY, console)


def _services_in_scope(swarm: ExistingSwarm, config: DeploymentConfig) -> dict[str, Service]:
    """Return the services that the user named, and those of their stack that run one of the repositories."""
    request = config.release
    named = {name: swarm.service(name) for name in filter(None, [*request.updates, request.service])}
    specs = {service["Spec"]["Name"]: service["Spec"] for service in swarm.api.services()}
    stacks = {name: stack_of(spec) for name, spec in specs.items()}
    for name, service in named.items():
        if config.stack and stacks[service.name] != config.stack:
            raise BadStack(f"{name} is not in the stack {config.stack}: name one of its services, or omit --stack")
    images = [*request.images, *(pinned_image_of(specs[service.name]) for service in named.values())]
    repositories = set(map(repository_of, images))
    related = [name for name in sorted(specs) if repository_of(pinned_image_of(specs[name])) in repositories]
    related = [name for name in related if not is_temporary(specs[name])]
    chosen = {config.stack} if config.stack else {stacks[service.name] for service in named.values()}
    scope = chosen or {stacks[name] for name in related}
    if request.images:
        wanted = set(map(repository_of, request.images))
        loose = [name for name in related if not stacks[name] and repository_of(pinned_image_of(specs[name])) in wanted]
        _require_one_stack(scope, loose)
    known = {service.name for service in named.values()}
    services = named | {name: swarm.service(name) for name in related if stacks[name] in scope and name not in known}
    if not services:
        where = f"the stack {config.stack}" if config.stack else swarm.name
        raise BadStack(f"--image is {request.images[0]}, but no service of {where} runs {repository_of(images[0])}")
    return services


def _require_one_stack(stacks: Collection[str], loose: Sequence[str]) -> None:
    """`loose` are the services without a stack that `--image` matches."""
    if len(stacks) > 1:
        # One of them may be production.
        found = ", ".join(sorted(stack or "no stack" for stack in stacks))
        raise BadStack(f"--image matches services of several stacks ({found}): choose one with --stack NAME")
    if "" in stacks and len(loose) > 1:
        # Nothing says that they belong together.
        found = ", ".join(loose)
        raise BadStack(f"--image matches several services without a stack ({found}): name each with --update")


def _announcement(release: Release, config: DeploymentConfig) -> str:
    text = release.summary()
    count = len(release.changes)
    if isinstance(config, AdviseConfig):
        text += " and back several times, with other update policies; its image and its policy are restored afterwards"
    elif config.restore and count:
        text += ", and back afterwards" if count == 1 else "; their images are restored afterwards"
    if config.hold and count:
        policies = "its update policy is" if count == 1 else "their update policies are"
        text += f"; {policies} changed for the hold, and restored"
    if release.migrations:
        text += "; what a migration does to the data is not undone"
    return f"{text}; nothing else is touched"


def _restorable(service: ExistingService, settings: Collection[str], console: Console) -> Collection[str]:
    """Leave out the image of a service that turned out to be one-shot: it would run the old migration again."""
    with contextlib.suppress(*api_errors()):
        if IMAGE in settings and service.has_changed([IMAGE]) and has_run_once(service.inspect(), service.tasks()):
            console.notes(
                f"{service.name} has exited, so it keeps the new image: restoring the old one would run it again; "
                f"if that is safe, run docker service update --image OLD_IMAGE {service.name}"
            )
            return [setting for setting in settings if setting != IMAGE]
    return settings


def _restore_all(services: Sequence[ExistingService], settings: Collection[str], console: Console) -> bool:
    """Restore these settings, wait until the old images run, and return whether everything was restored."""
    is_restored = True
    replacing = []
    # All requests are sent before the first wait, which may fail or be interrupted.
    with defer_interrupts():
        for service in services:
            own = _restorable(service, settings, console)
            if not service.has_changed(own):
                continue
            try:
                replaced, restoration = service.restore(own)
            except NotRestored as error:
                console.notes(str(error))
                is_restored = False
                continue
            image = pinned_image_of(restoration.spec)
            console.notes(*(f"{service.name} is not fully restored: {conflict}" for conflict in restoration.conflicts))
            is_restored = is_restored and not restoration.conflicts
            if image != pinned_image_of(replaced):
                replacing.append((service, image))
            elif restoration.spec != replaced:
                console.notes(f"{service.name} has its own update policy again, and its image is {image}")
    for service, image in replacing:
        console.progress(f"restoring {service.name} to {image}")
        service.wait_converged(image, timeout=update_timeout(service), ends=AT_REST)
        console.progress.clear()
    return is_restored

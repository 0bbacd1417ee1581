"""`check` and `advise` on an existing swarm: announce what will change, and restore it on every exit."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Collection, Iterator
from typing import cast

from pytest_swarm.cli.check_config import CheckConfig
from pytest_swarm.cli.deployment import Deployment
from pytest_swarm.cli.reporting import Reporter
from pytest_swarm.cluster.change_log import IMAGE, POLICY
from pytest_swarm.cluster.conditions import AT_REST
from pytest_swarm.cluster.service_spec import pinned_image_of
from pytest_swarm.load.port_discovery import discover_port
from pytest_swarm.measure.rolling_update import update_timeout
from pytest_swarm.measure.series import Series
from pytest_swarm.providers.existing import ExistingService, NotRestored
from pytest_swarm.runtime.console import Console
from pytest_swarm.session.clusters import existing_swarm
from pytest_swarm.stack.translation import BadStack


@contextlib.contextmanager
def on_existing_swarm(config: CheckConfig, reporter: Reporter) -> Iterator[Deployment]:
    """Yield the running service. Its update policy is restored at the end, and with `restore` its image too."""
    console = reporter.console
    with existing_swarm(reporter.session) as swarm:
        service = cast(ExistingService, swarm.service(config.service))
        name, _, port = config.through.partition(":")
        if port and not port.isdecimal():
            raise BadStack(f"--through is {config.through}: expected SERVICE or SERVICE:PORT")
        through = swarm.service(name) if name and name != config.service else None
        entrance, number = through or service, int(port) if port else None
        workload, note = discover_port(
            swarm, entrance, config.workload, number, is_proxied=bool(through), scheme_is_given=config.scheme_is_given
        )
        spec = service.inspect()["Spec"]
        replicated = spec.get("Mode", {}).get("Replicated")
        config.require_replicas(None if replicated is None else replicated.get("Replicas", 1))
        old_image = pinned_image_of(spec)
        console.notes(note)
        console.alert(f"{swarm.name}: {_announcement(service.name, old_image, config)}")
        series = Series(swarm, functools.partial(reporter.configure, f"{swarm.name}::{config.service}"))
        deployment = Deployment(series, service, through, workload, old_image, config.image)
        try:
            with contextlib.closing(series):
                yield deployment
        finally:
            deployment.is_restored = _restore(service, (IMAGE, *POLICY) if config.restore else POLICY, console)


def _announcement(service: str, old_image: str, config: CheckConfig) -> str:
    text = f"{service} is updated from {old_image} to {config.image}"
    if config.runs:
        text += " and back several times, with other update policies; its image and its policy are restored afterwards"
    elif config.restore:
        text += ", and back afterwards"
    if config.hold:
        text += "; its update policy is changed for the hold, and restored"
    return f"{text}; nothing else is touched"


def _restore(service: ExistingService, settings: Collection[str], console: Console) -> bool:
    """Restore these settings, wait until the old image runs, and return whether all of them were restored."""
    if not service.has_changed(settings):
        return True
    try:
        replaced, restoration = service.restore(settings)
    except NotRestored as error:
        console.notes(str(error))
        return False
    image = pinned_image_of(restoration.spec)
    console.notes(*(f"{service.name} is not fully restored: {each}" for each in restoration.conflicts))
    if image != pinned_image_of(replaced):
        console.progress(f"restoring {service.name} to {image}")
        service.wait_converged(image, timeout=update_timeout(service), ends=AT_REST)
        console.progress.clear()
    elif restoration.spec != replaced:
        console.notes(f"{service.name} has its own update policy again, and its image is {image}")
    return not restoration.conflicts

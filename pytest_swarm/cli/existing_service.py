"""`check` and `advise` on a swarm that runs already: announce what will change, and restore it on every exit."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING, Any, cast

from pytest_swarm.cli.check import Deployed, Wanted, patience, require_replicas, results_of, say
from pytest_swarm.cluster.change_log import IMAGE, POLICY
from pytest_swarm.cluster.conditions import AT_REST
from pytest_swarm.cluster.service_spec import Spec, pinned_image_of
from pytest_swarm.load.port_discovery import discover_port
from pytest_swarm.load.settings import parse_settings
from pytest_swarm.measure.load import Load
from pytest_swarm.providers.existing import ExistingService, ExistingSwarm, NotRestored
from pytest_swarm.session.session import Session
from pytest_swarm.stack.compose_files import BadStack

if TYPE_CHECKING:
    from pytest_swarm.options import Options


@contextlib.contextmanager
def existing(
    swarm: ExistingSwarm, wanted: Wanted, settings: Mapping[str, Any], options: Options, *, restore: bool
) -> Iterator[Deployed]:
    """A service that runs already. Its update policy is restored at the end, and with `restore` its image too.

    Raises NoSwarm, BadStack, BadLoad, OperationFailed and DeadlineExceeded.
    """
    service = cast(ExistingService, swarm.service(wanted.service))
    name, _, port = wanted.through.partition(":")
    if port and not port.isdecimal():
        raise BadStack(f"--through is {wanted.through}: expected SERVICE or SERVICE:PORT")
    through = swarm.service(name) if name and name != wanted.service else None
    entrance, number = through or service, int(port) if port else None
    load, has_scheme = parse_settings(settings), "scheme" in settings
    load, *notes = discover_port(swarm, entrance, load, number, is_proxied=bool(through), scheme_is_given=has_scheme)
    settled = {**settings, "port": load.port, **({} if load.url else {"scheme": load.scheme})}
    before: Spec = service.inspect()["Spec"]
    replicated = before.get("Mode", {}).get("Replicated")
    require_replicas(wanted, None if replicated is None else replicated.get("Replicas", 1))
    old_image = pinned_image_of(before)
    say(swarm.progress, *notes)
    sys.stderr.write(f"{swarm.name}: {_announcement(service.name, old_image, wanted, restore=restore)}\n")
    scenario = f"{swarm.name}::{wanted.service}"
    loads = Load(swarm, scenario, results_of(options, scenario), wanted.budget)
    stack = Deployed(Session(options, swarm.progress), service, through, loads, settled, old_image, wanted.image)
    try:
        with loads:
            yield stack
    finally:
        stack.is_as_before = _restore(swarm, service, (IMAGE, *POLICY) if restore else POLICY)


def _announcement(service: str, old_image: str, wanted: Wanted, *, restore: bool) -> str:
    text = f"{service} is updated from {old_image} to {wanted.image}"
    if wanted.tries_policies:
        text += " and back several times, with other update policies; its image and its policy are restored afterwards"
    elif restore:
        text += ", and back afterwards"
    if wanted.hold:
        text += "; its update policy is changed for the hold, and restored"
    return f"{text}; nothing else is touched"


def _restore(swarm: ExistingSwarm, service: ExistingService, names: Collection[str]) -> bool:
    """Restore the named settings, and wait for the old image; returns whether all of them were restored."""
    if not service.has_changed(names):
        return True
    # The request comes before any output: after SIGHUP, writing to the terminal fails.
    try:
        replaced, restoration = service.restore(names)
    except NotRestored as error:
        say(swarm.progress, str(error))
        return False
    image = pinned_image_of(restoration.spec)
    say(swarm.progress, *(f"{service.name} is not fully restored: {each}" for each in restoration.conflicts))
    if image != pinned_image_of(replaced):
        swarm.progress(f"restoring {service.name} to {image}")
        service.wait_converged(image, timeout=patience(service), ends=AT_REST)
        swarm.progress.clear()
    elif restoration.spec != replaced:
        say(swarm.progress, f"{service.name} has its own update policy again, and its image is {image}")
    return not restoration.conflicts

"""The application that a replay tests: a stack in a swarm, or a URL."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable

from pytest_swarm.cluster.service import Service
from pytest_swarm.cluster.service_spec import image_of
from pytest_swarm.load.host_target import HostTarget
from pytest_swarm.load.settings import LoadSettings
from pytest_swarm.providers.local import Cluster
from pytest_swarm.replay.copies import RequestPath, find_request_path
from pytest_swarm.replay.versions import Version, public_origin, stack_version, upstream_at
from pytest_swarm.stack.release import Release

_UNNAMED = ("the old version", "the new version")


@dataclasses.dataclass(frozen=True)
class Site:
    """`old` and `new` name the versions. `live` returns whatever serves the clients now, under the given name."""

    old: str
    new: str
    origin: str
    live: Callable[[str], Version]
    confidential: set[str] = dataclasses.field(default_factory=set, repr=False)
    """The values that messages mask. The recording's cookies and passwords are added."""
    find_path: Callable[[], RequestPath] | None = None
    """None if no copies may be started."""


def stack_site(release: Release, entrance: Service, workload: LoadSettings) -> Site:
    """Return the stack of a release that has not begun. Copies are started only in a local cluster."""
    swarm, measured = release.swarm, release.services[release.main]
    change = release.changes.get(release.main)
    images = (image_of(change.old_spec), image_of(change.new_spec)) if change else _UNNAMED
    old, new = images if images[0] != images[1] else _UNNAMED
    logging = list(dict.fromkeys([measured, *(each.service for each in release.changes.values())]))
    find_path = None
    if isinstance(swarm, Cluster):
        specs = {each.service.name: each.new_spec for each in release.changes.values()}
        stack = list(release.services.values())
        find_path = functools.partial(find_request_path, swarm, stack, entrance, measured, specs, workload)
    origin = public_origin(workload, workload.port or entrance.published_ports[0])

    def live(name: str) -> Version:
        return stack_version(swarm, name, entrance, logging, workload)

    return Site(old, new, origin, live, swarm.confidential, find_path)


def url_site(workload: LoadSettings) -> Site:
    """Return the site at the workload's URL. `live` raises NoSuchHost."""
    destination = workload.destination
    assert destination is not None

    def live(name: str) -> Version:
        address = HostTarget(destination.host, destination.port).address
        return Version(name, upstream_at(address, destination.port, workload))

    return Site(*_UNNAMED, public_origin(workload, destination.port), live)

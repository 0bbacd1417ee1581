"""Finds the HTTP port of the service that receives the requests."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import cast

from pytest_swarm.analysis.load_settings.keywords import Scheme
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.node_targets import port_of
from pytest_swarm.load.probe import Result
from pytest_swarm.load.proxy_route import DISCOVERY_SECONDS, NO_ROUTE, NOT_STARTED, probe_ports

_STARTUP_SECONDS = 10.0
_USE_THROUGH = "choose the target with --through SERVICE:PORT"


def discover_port(
    swarm: Swarm,
    entrance: Service,
    settings: LoadSettings,
    port: int | None,
    *,
    is_proxied: bool = False,
    scheme_is_given: bool,
) -> tuple[LoadSettings, str]:
    """Return the settings with the port and the scheme, and a note if the port was chosen from several.

    Waits until the site is reachable; if it never is, the load reports that. `is_proxied` means that `entrance` must
    first discover the service behind it. Raises BadStack if `entrance` publishes no port, or not this one.
    """
    ports = entrance.published_ports
    if not ports or (port is not None and port not in ports):
        raise BadStack(f"{entrance.name} publishes {' and '.join(map(str, ports)) or 'no TCP port'}: {_USE_THROUGH}")
    destination = settings.destination
    if port is None and destination is not None and (destination.has_explicit_port or destination.port in ports):
        port = port_of(destination, ports, entrance.name)
    if port is not None:
        settings = dataclasses.replace(settings, left_to_file=settings.left_to_file - {"port"})
    candidates = ports if port is None else [port]
    needs_route = is_proxied or settings.request.host_header
    seconds, retry_on = (DISCOVERY_SECONDS, NO_ROUTE) if needs_route else (_STARTUP_SECONDS, NOT_STARTED)
    results = probe_ports(swarm, candidates, settings, seconds, retry_on)
    chosen, scheme = choose(results, settings.scheme if settings.url or scheme_is_given else None)
    others = " and ".join(str(candidate) for candidate in candidates if candidate != chosen)
    note = f"requests go to port {chosen} of {entrance.name}, not to {others}: change that with --port"
    if "port" in settings.left_to_file:
        note += " or the locustfile's host"
    return dataclasses.replace(settings, port=chosen, scheme=cast(Scheme, scheme)), note if others else ""


def choose(results: Mapping[int, Result], scheme: str | None = None) -> tuple[int, str]:
    """Return the best port and its scheme: one that serves HTTP, preferably with a good status, or else the first."""

    def rank(port: int) -> tuple[bool, bool]:
        detected, status = results[port]
        return not detected or detected != (scheme or detected), not 200 <= status < 400

    best = min(results, key=rank)
    return best, scheme or results[best][0] or "http"

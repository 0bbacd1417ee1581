"""Routes the requests of `load(stack)` to the entrance of a running stack."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import urlsplit

from pytest_swarm.analysis.load_settings.keywords import Scheme
from pytest_swarm.analysis.load_settings.settings import BadLoad, LoadSettings
from pytest_swarm.cluster.compose.traefik import is_routed, site_of
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.task_ports import wait_until_listening
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.project.hosts import hosts_of
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.stack.entrance_choice import NoEntrance, choose_entrance
from pytest_swarm.stack.members import running_roles
from pytest_swarm.stack.port_discovery import discover_port
from pytest_swarm.stack.project import StackProject, image_settings
from pytest_swarm.stack.roles import Roles, exposed_by
from pytest_swarm.stack.stack import Stack
from swarm_loadgen.user_file.site import Address

__tracebackhide__ = is_expected
_HTTPS_PORT = 443
_LISTEN_SECONDS = 30.0


class Route(NamedTuple):
    """The measured service, and the one in front of it, if any."""

    service: Service
    through: Service | None
    settings: LoadSettings


def route_of(stack: Stack, settings: LoadSettings, through: Service | None) -> Route:
    """Implements `load(stack)`. Raises BadLoad."""
    swarm = stack._swarm
    project = stack._project
    if project is None:
        return _route(swarm, stack, running_roles(stack), settings, through=through, preferred="")
    _wait_for_servers(swarm, stack, project)
    preferred = project.request.service
    if routed := _behind_traefik(project, settings):
        preferred = preferred or routed
        settings = _with_site(swarm, settings, site_of(project.plan.configuration["services"][routed]))
    return _route(swarm, stack, project.roles, settings, through=through, preferred=preferred)


def _behind_traefik(project: StackProject, settings: LoadSettings) -> str:
    """Return the application whose labels get the requests, if only a proxy leads to the applications."""
    roles = project.roles
    bodies = project.plan.configuration["services"]
    routed = [name for name in roles.applications if is_routed(bodies[name])]
    if not routed or any(roles.members[name].publishes for name in roles.applications):
        return ""
    hosts = [urlsplit(settings.url).hostname] if settings.url else [host for host, _ in _addresses(settings)]
    named = [name for name in routed if urlsplit(site_of(bodies[name])).hostname in hosts]
    chosen = [name for name in routed if name == project.request.service]
    return roles.likeliest(named or chosen or routed)


def _with_site(swarm: Swarm, settings: LoadSettings, site: str) -> LoadSettings:
    """Traefik returns 404 for any other host. It gets no certificate without a route out."""
    if not site or _addresses(settings) or "host" in map(str.lower, settings.headers):
        return settings
    scheme: Scheme = "https" if site.startswith("https:") else settings.scheme
    origin = f"{scheme}://{urlsplit(site).netloc}"
    swarm.progress.note(f"the cluster gets the requests as {origin}, from Traefik's labels: url= names another site")
    url = origin if settings.locustfile else origin + settings.path
    return dataclasses.replace(settings, url=url, scheme=scheme, insecure=True)


def _wait_for_servers(swarm: Swarm, services: Mapping[str, Service], project: StackProject) -> None:
    """Let the application's servers start. Without a healthcheck, one behind the entrance runs before it listens."""
    roles = project.roles
    images = image_settings(swarm, project.plan)
    deadline = time.monotonic() + _LISTEN_SECONDS
    with swarm.progress.durations.of("waiting for the servers"):
        for name in roles.applications:
            body = project.plan.all_services.get(name, {})
            # A worker has the ports of the image that it shares with a server.
            has_own_port = exposed_by(images.get(name, {})) and roles.with_same_image(name) == {name}
            if body.get("ports") or body.get("expose") or has_own_port:
                wait_until_listening(swarm, services[name], deadline - time.monotonic())


def _route(
    swarm: Swarm,
    services: Mapping[str, Service],
    roles: Roles,
    settings: LoadSettings,
    *,
    through: Service | None,
    preferred: str,
) -> Route:
    """`preferred` is the service that the test has named, if any. Raises BadLoad."""
    names = {services[name]: name for name in roles.members}
    ports = {name: service.deployment.publish for service, name in names.items()}
    addresses = _addresses(settings)
    preferred = preferred and roles.server_for(preferred)
    preferred = next((host for host, _ in addresses if host in roles.applications), preferred)
    port = settings.port
    if through is None:
        try:
            name, found = choose_entrance(roles, ports, addresses, preferred)
        except NoEntrance as error:
            raise BadLoad(*error.args) from None
        through = services[name]
        port = port or found
    if through in names:
        measured = services[roles.behind(names[through], preferred)]
    else:
        measured = services[preferred or roles.likeliest(roles.applications)]
    is_proxied = measured is not through
    published = through.deployment.publish
    if _HTTPS_PORT in published.values() or (port is None and len(published) > 1):
        is_given = settings.scheme != "http"
        settings, _ = discover_port(swarm, through, settings, port, is_proxied=is_proxied, scheme_is_given=is_given)
    elif port is not None:
        settings = dataclasses.replace(settings, port=port)
    bypassed = [name for name in sorted(roles.proxies) if ports[name] and services[name] is not through]
    if bypassed and not is_proxied:
        swarm.progress.note(f"the load bypasses {bypassed[0]}: through={bypassed[0]!r} tests that proxy too")
    return Route(measured, through if is_proxied else None, settings)


def _addresses(settings: LoadSettings) -> list[Address]:
    if settings.port is not None:
        return [("", settings.port)]
    if settings.destination is not None:
        return [("", settings.destination.port)]
    if settings.locustfile is not None:
        return hosts_of(settings.locustfile, settings.options, settings.env)
    return []

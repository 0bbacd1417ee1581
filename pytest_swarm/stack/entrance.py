"""Routes the requests of `load(stack)` and of `check` to the entrance of a running stack."""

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
from pytest_swarm.runtime.messages import Message
from pytest_swarm.stack.entrance_choice import NoEntrance, choose_entrance, published_ports, web_ports
from pytest_swarm.stack.members import running_roles
from pytest_swarm.stack.port_discovery import discover_port
from pytest_swarm.stack.project import StackProject
from pytest_swarm.stack.project_images import image_settings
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


def planned_entrance(project: StackProject, settings: LoadSettings, through: str) -> tuple[str, int | None]:
    """Return the entrance and its port from the plan of a command's release, before anything boots.

    `through` is SERVICE, SERVICE:PORT or :PORT. Raises BadStack.
    """
    roles = project.roles
    main = project.request.service
    ports = {name: published_ports(body) for name, body in project.plan.configuration["services"].items()}
    addresses = [("", settings.destination.port)] if settings.destination else []
    # A store may speak HTTP, and be what the check is about.
    is_subject = main == project.files.options.release.service or not web_ports(roles, ports)
    if is_subject and main in roles.stores and ports[main] and not (through or addresses):
        return main, None
    return choose_entrance(roles, ports, addresses, main, through)


def route_of(
    stack: Stack,
    settings: LoadSettings,
    through: Service | None,
    *,
    measured: Service | None = None,
    finds_scheme: bool = False,
    scheme_is_given: bool = False,
) -> Route:
    """Wait for the stack's servers, and choose what the arguments leave open. Raises BadLoad, and BadStack.

    With `finds_scheme`, the entrance is probed even if it has only one port, and the choice is noted.
    """
    swarm = stack._swarm
    project = stack._project
    roles = project.roles if project else running_roles(stack)
    preferred = project.request.service if project else ""
    if project is not None:
        _wait_for_servers(swarm, stack, project)
        is_direct = measured is not None and measured is through
        if not is_direct and (routed := _behind_traefik(project, settings)):
            preferred = preferred or routed
            settings = _with_site(stack, settings, site_of(project.plan.configuration["services"][routed]))
    behind, entrance, port = _ends(stack, roles, settings, through, preferred)
    measured = measured or behind
    is_proxied = measured is not entrance
    published = entrance.deployment.publish
    if finds_scheme or _HTTPS_PORT in published.values() or (port is None and len(published) > 1):
        is_given = scheme_is_given or settings.scheme != "http"
        settings, note = discover_port(swarm, entrance, settings, port, is_proxied=is_proxied, scheme_is_given=is_given)
        if finds_scheme and note:
            stack._notices.note(note)
    elif port is not None:
        settings = dataclasses.replace(settings, port=port)
    proxies = [name for name in sorted(roles.proxies) if stack[name].deployment.publish]
    bypassed = [name for name in proxies if stack[name] is not entrance]
    if bypassed and not is_proxied:
        template = "the load bypasses {proxy}: {use.through:{proxy!r}} tests that proxy too"
        stack._notices.note(Message(template, proxy=bypassed[0]))
    return Route(measured, entrance if is_proxied else None, settings)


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


def _with_site(stack: Stack, settings: LoadSettings, site: str) -> LoadSettings:
    """Traefik returns 404 for any other host. It gets no certificate without a route out."""
    if not site or _addresses(settings) or "host" in map(str.lower, settings.headers):
        return settings
    scheme: Scheme = "https" if site.startswith("https:") else settings.scheme
    origin = f"{scheme}://{urlsplit(site).netloc}"
    template = "the cluster gets the requests as {origin}, from Traefik's labels: {use.url} names another site"
    stack._notices.note(Message(template, origin=origin))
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


def _ends(
    services: Mapping[str, Service], roles: Roles, settings: LoadSettings, through: Service | None, preferred: str
) -> tuple[Service, Service, int | None]:
    """Return the application that serves the requests, their entrance, and its port if the load names one.

    `preferred` is the service that the user has named, if any. Raises BadLoad.
    """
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
        return services[roles.behind(names[through], preferred)], through, port
    return services[preferred or roles.likeliest(roles.applications)], through, port


def _addresses(settings: LoadSettings) -> list[Address]:
    if settings.port is not None:
        return [("", settings.port)]
    if settings.destination is not None:
        return [("", settings.destination.port)]
    if settings.locustfile is not None:
        return hosts_of(settings.locustfile, settings.options, settings.env)
    return []

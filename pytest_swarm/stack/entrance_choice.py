"""Chooses the service that receives the requests (the entrance), for a test, `check` and `skew`. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.single_instances import STORE_PORTS
from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.runtime.messages import Message
from pytest_swarm.stack.release_plan import dependencies_of
from pytest_swarm.stack.roles import Roles
from swarm_loadgen.user_file.site import Address

_MAIL_PORTS = frozenset([25, 1025])
Ports = Mapping[str, Mapping[int, int]]
"""By service, the target of each published TCP port."""


class NoEntrance(BadStack):
    """The Compose file does not show where requests go."""


def choose_entrance(
    roles: Roles, ports: Ports, addresses: Sequence[Address], preferred: str, through: str = ""
) -> tuple[str, int | None]:
    """Return the service, and its published port if the load names one. Raises NoEntrance, and BadStack.

    In order of precedence: `through` (SERVICE, SERVICE:PORT or :PORT), the owner of one of the load's `addresses`, the
    `preferred` or the only application, its proxy, and the only service with a web port.
    """
    if through:
        return _named(through, ports, preferred)
    named = [found for address in addresses if (found := _owner_of(address, ports))]
    if named:
        return next((found for found in named if found[0] == preferred), named[0])
    web = web_ports(roles, ports, preferred)
    applications = [host for host, _ in addresses if host in ports]
    if not applications:
        applications = [preferred] if preferred else roles.applications
    if not web:
        service = roles.likeliest(applications)
        raise NoEntrance(
            f"the stack publishes no web port: give {service} or its proxy `ports:` in a second Compose file"
        )
    fronts = [name for name in applications if name in web]
    if len(fronts) != 1:
        proxies = [name for name in web if name in roles.proxies]
        fronts = [name for name in proxies if dependencies_of([name], roles.members).issuperset(fronts)] or fronts
    chosen, *others = fronts or web
    if others:
        choices = [Message("{use.port:{port}} ({owner})", port=port, owner=name) for name in web for port in web[name]]
        template = "several services could receive the requests: pass one of {choices}"
        raise NoEntrance(Message(template, choices=Message.join(", ", choices)))
    return chosen, None


def web_ports(roles: Roles, ports: Ports, preferred: str = "") -> Ports:
    """Return the ports that users may send requests to. Those of a tool count only if it is `preferred`."""
    excluded = roles.stores | (roles.tools - {preferred})
    found = {}
    for name, own in ports.items():
        web = {published: target for published, target in own.items() if target not in STORE_PORTS | _MAIL_PORTS}
        if web and name not in excluded:
            found[name] = web
    return found


def published_ports(body: Body, *, with_unnumbered: bool = False) -> dict[int, int]:
    """`with_unnumbered` adds the ports whose published number the engine chooses, under that of their target."""
    ports = {}
    for port in body.get("ports") or ():
        if port.get("protocol", "tcp") == "tcp" and (port.get("published") or with_unnumbered):
            ports[int(port.get("published") or port["target"])] = port["target"]
    return ports


def _named(through: str, ports: Ports, preferred: str) -> tuple[str, int | None]:
    name, _, port = through.partition(":")
    owners = [service for service, own in ports.items() if own and (not port or port in map(str, own))]
    if not name and owners:
        name = preferred if preferred in owners else owners[0]
    if name not in owners:
        available = ", ".join(f"{service}:{number}" for service, own in ports.items() for number in own)
        option = f"--through is {through}" if name else f"--port is {port}"
        raise BadStack(f"{option}, but the published TCP ports are: {available or 'none'}")
    return name, int(port) if port else None


def _owner_of(address: Address, ports: Ports) -> tuple[str, int] | None:
    """A file that runs inside the stack names a service and its own port."""
    host, port = address
    if host in ports:
        return next(((host, published) for published, target in ports[host].items() if target == port), None)
    return next(((name, port) for name, own in ports.items() if port in own), None)

"""Adapts the choice of the entrance to an isolated stack, in which an unpublished port can be reached too."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping

from pytest_swarm.analysis.load_settings.url import Destination
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.traefik import labelled_ports
from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.stack.entrance_choice import NoEntrance, Ports, choose_entrance, published_ports, web_ports
from pytest_swarm.stack.members import declared_members
from pytest_swarm.stack.migrations import appears_to_migrate
from pytest_swarm.stack.release_plan import Member, ReleaseRequest
from pytest_swarm.stack.roles import Roles, roles_of


@dataclasses.dataclass(frozen=True)
class Entrance:
    """The service that receives the requests, with its own port and the one that clients know."""

    service: str
    port: int
    published: int


def main_of(
    merged: Merged, members: Mapping[str, Member], changed: Collection[str], request: ReleaseRequest, preferred: str
) -> str:
    """Return the main service, like `Roles.main`, ignoring changes to stores and tools. Raises BadStack."""
    bodies = merged.configuration["services"]
    roles = dataclasses.replace(_roles(merged), members={name: members[name] for name in bodies if name in members})
    own = [name for name in changed if name == preferred or name not in roles.stores | roles.tools]
    servers_first = sorted(own, key=lambda name: appears_to_migrate(name, bodies.get(name, {})))
    return roles.main(request, servers_first, preferred)


def entrances_of(merged: Merged, main: str, through: str, destination: Destination | None) -> list[Entrance]:
    """Return the ports that may receive the requests, all of one service. Raises BadStack."""
    ports = _published(merged) if through else {**reachable_ports(merged)}
    name, _, number = through.partition(":")
    if name in ports and not ports[name]:
        exposed = [str(entry).partition("/")[0] for entry in merged.model["services"][name].get("expose") or ()]
        ports[name] = {int(port): int(port) for port in exposed if port.isdecimal()}
    if name in ports and number.isdecimal():
        ports[name] = {int(number): int(number), **ports[name]}
    roles = _roles(merged)
    addresses = [("", destination.port)] if destination else []
    try:
        name, port = choose_entrance(roles, ports, addresses, main, through)
    except NoEntrance:
        raise NoEntrance(_why_no_entrance(roles, ports, main)) from None
    return [Entrance(name, target, published) for published, target in ports[name].items() if port in (None, published)]


def reachable_ports(merged: Merged) -> Ports:
    """Return the ports that may be the application's: the published ones, or else the ones in Traefik labels."""
    roles = _roles(merged)
    labelled = {name: _labelled_ports(body) for name, body in merged.configuration["services"].items()}
    return web_ports(roles, _published(merged)) or web_ports(roles, labelled)


def _why_no_entrance(roles: Roles, ports: Ports, main: str) -> str:
    """Explain why there is no entrance, and suggest --through, which needs no published port."""
    if ports:
        return f"{main} publishes no port, but {' and '.join(ports)} do: choose the target with --through SERVICE:PORT"
    if main in roles.stores | roles.tools:
        return "the stack has only databases and tools: add the application in a second Compose file, or pass --through"
    return f"no service publishes a web port: name the application's with --through {main}:PORT"


def _roles(merged: Merged) -> Roles:
    bodies = {name: {"image": "", **body} for name, body in merged.configuration["services"].items()}
    images = {name: body["image"] or name for name, body in bodies.items()}
    return roles_of(declared_members(merged, images), bodies, {}, ())


def _published(merged: Merged) -> dict[str, Mapping[int, int]]:
    bodies = merged.configuration["services"]
    return {name: published_ports(body, with_unnumbered=True) for name, body in bodies.items()}


def _labelled_ports(body: Body) -> dict[int, int]:
    return {port: port for port in sorted(labelled_ports(body))}

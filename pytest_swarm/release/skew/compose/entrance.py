"""Chooses the application's main service, and the port that receives the requests."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Collection, Mapping

from pytest_swarm.analysis.load_settings.url import Destination
from pytest_swarm.analysis.single_instances import STORE_PORTS
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.release.stack.accessories import is_accessory
from pytest_swarm.release.stack.migrations import appears_to_migrate
from pytest_swarm.release.stack.port_discovery import find_entrance
from pytest_swarm.release.stack.release_plan import Member, ReleaseRequest, main_service
from pytest_swarm.runtime.nested import lookup

_TRAEFIK_PORT = re.compile(r"traefik\.http\.services\..+\.loadbalancer\.server\.port")
_MAIL_PORTS = frozenset([25, 1025])


class NoEntrance(BadStack):
    """The Compose file does not show where requests go."""


@dataclasses.dataclass(frozen=True)
class Entrance:
    """The service that receives the requests, with its own port and the one that clients know."""

    service: str
    port: int
    published: int


def main_of(
    merged: Merged, members: Mapping[str, Member], changed: Collection[str], request: ReleaseRequest, preferred: str
) -> str:
    """As `main_service`, but a database or a developer's tool only if the stack has nothing else. Raises BadStack."""
    bodies = {name: body for name, body in merged.configuration["services"].items() if name in members}
    own = {name: members[name] for name, body in bodies.items() if name == preferred or not is_accessory(name, body)}
    if request.service or all(member.is_one_shot for member in own.values()):
        own = {name: members[name] for name in bodies}
    servers_first = sorted(changed, key=lambda name: appears_to_migrate(name, bodies.get(name, {})))
    return main_service(request, own, servers_first, preferred)


def entrances_of(merged: Merged, main: str, through: str, destination: Destination | None) -> list[Entrance]:
    """Return the ports that may receive the requests, all of one service. Raises BadStack."""
    bodies = merged.configuration["services"]
    ports = {name: _ports(body) for name, body in bodies.items()} if through else web_ports(merged)
    name, _, number = through.partition(":")
    if name in ports and not ports[name]:
        exposed = [str(entry).partition("/")[0] for entry in merged.model["services"][name].get("expose") or ()]
        ports[name] = [{"target": int(number), "published": int(number)} for number in exposed if number.isdecimal()]
    if name in ports and number.isdecimal() and int(number) not in [entry["published"] for entry in ports[name]]:
        return [Entrance(name, int(number), int(number))]  # nothing is published anyway
    if not ports and is_accessory(main, bodies[main]):
        raise NoEntrance(
            "the stack has only databases and tools: add the application in a second Compose file, or pass --through"
        )
    if not ports:
        raise NoEntrance(f"no service publishes a web port: name the application's with --through {main}:PORT")
    try:
        bodies = {service: {"ports": own} for service, own in ports.items()}
        name, port = find_entrance(bodies, main, through, destination)
    except BadStack as error:
        raise (error if through else NoEntrance(*error.args)) from None
    entrances = [Entrance(name, entry["target"], entry["published"]) for entry in ports[name]]
    return [entrance for entrance in entrances if port in (None, entrance.published)]


def web_ports(merged: Merged) -> dict[str, list[dict[str, int]]]:
    """Return the ports that may be the application's, by service: those it publishes, or else announces to Traefik."""
    bodies = {name: body for name, body in merged.configuration["services"].items() if not is_accessory(name, body)}
    for ports_of in (_ports, _labelled_ports):
        found = {
            name: [port for port in ports_of(body) if port["target"] not in STORE_PORTS | _MAIL_PORTS]
            for name, body in bodies.items()
        }
        if any(found.values()):
            return {name: ports for name, ports in found.items() if ports}
    return {}


def _labelled_ports(body: Body) -> list[dict[str, int]]:
    labels = {**(body.get("labels") or {}), **(lookup(body, "deploy.labels") or {})}
    ports = {int(value) for key, value in labels.items() if _TRAEFIK_PORT.fullmatch(key) and str(value).isdecimal()}
    return [{"target": port, "published": port} for port in sorted(ports)]


def _ports(body: Body) -> list[dict[str, int]]:
    tcp = (port for port in body.get("ports") or () if port.get("protocol", "tcp") == "tcp")
    return [{"target": port["target"], "published": port.get("published") or port["target"]} for port in tcp]

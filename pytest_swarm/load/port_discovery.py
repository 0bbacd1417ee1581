"""Where the requests of a check go: a service that publishes a port, and the one of its ports that speaks HTTP."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.host.short_lived import output_of
from pytest_swarm.load import probe as prober
from pytest_swarm.load import validation as load_request
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.load.node_targets import port_of
from pytest_swarm.load.settings import parse_settings
from pytest_swarm.stack.compose_files import BadStack

if TYPE_CHECKING:
    from pytest_swarm.cluster.service import Service
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.load.settings import LoadSettings
    from pytest_swarm.load.url import Destination

PROBE_SECONDS = 10.0
"""How long a port may take to answer at first."""
SITE_SECONDS = 30.0
"""How long a proxy may take to find a service: Traefik looks every 15 s."""
_NOT_STARTED = (502, 503, 504)
_NOT_FOUND = 404
"""What a proxy answers for a site that it has not found yet."""
Answers = Mapping[int, tuple[str, int]]
"""Port -> the scheme it speaks, empty for none, and the status it answered with."""


def find_entrance(
    services: Mapping[str, Any], updated: str, through: str, place: Destination | None = None
) -> tuple[str, int | None]:
    """Whose port gets the requests: as asked for, else the updated service's, else that of the only one with ports.

    `services` are those of a compose file; `through` is SERVICE, SERVICE:PORT or :PORT. The `place` that a URL leads to
    is a port of the service that publishes it. Raises BadStack.
    """
    publishing = {name: _published(body.get("ports") or ()) for name, body in services.items()}
    if through:
        name, _, port = through.partition(":")
        if not name:
            having = [each for each, ports in publishing.items() if port in map(str, ports)]
            name = updated if updated in having else next(iter(having), "")
        ports = publishing.get(name) or []
        if not ports or (port and port not in map(str, ports)):
            there_are = ", ".join(f"{each}:{number}" for each, numbers in publishing.items() for number in numbers)
            option = f"--through is {through}" if through[0] != ":" else f"--port is {port}"
            raise BadStack(f"{option}, and these TCP ports are published: {there_are or 'none'}")
        return name, int(port) if port else None
    if place is not None and (having := [name for name, ports in publishing.items() if place.port in ports]):
        return having[0], place.port
    if publishing.get(updated):
        return updated, None
    candidates = [name for name, ports in publishing.items() if ports]
    if not candidates:
        raise BadStack(f"no service publishes a TCP port: give one to {updated}, or to the proxy in front")
    if len(candidates) != 1:
        found = " and ".join(candidates)
        raise BadStack(
            f"{updated} publishes no port, and {found} do: say where requests go, with --through SERVICE:PORT"
        )
    return candidates[0], None


def discover_port(
    swarm: Swarm, entrance: Service, settings: Mapping[str, Any], port: int | None, *, is_proxied: bool = False
) -> tuple[dict[str, Any], str]:
    """Return a load's keywords with the port and the scheme, and a note if one of several ports was chosen.

    It waits until the site is there: what is lost before that says nothing about an update. If the site does not come,
    the load says so. `is_proxied`: the entrance passes requests on to another service, which it has to find first.
    Raises BadStack for a service that publishes no port, or not this one.
    """
    ports = entrance.published_ports
    if not ports or (port is not None and port not in ports):
        there_are = f"publishes {' and '.join(map(str, ports))}" if ports else "publishes no TCP port"
        raise BadStack(f"{entrance.name} {there_are}: say where requests go, with --through SERVICE:PORT")
    # What the load is asked for, however it is said.
    load = parse_settings(settings)
    place = load.destination
    if port is None and place is not None and (place.is_said or place.port in ports):
        port = port_of(place, ports, entrance.name)
    asked = ports if port is None else [port]
    answers = _ask(swarm, asked, load, is_proxied=is_proxied)
    chosen, scheme = choose(answers, load.scheme if load.url else settings.get("scheme"))
    others = " and ".join(str(each) for each in asked if each != chosen)
    note = f"requests go to port {chosen} of {entrance.name}, not to {others}: --port says otherwise" if others else ""
    return {**settings, "port": chosen, **({} if load.url else {"scheme": scheme})}, note


def choose(answers: Answers, scheme: str | None = None) -> tuple[int, str]:
    """Return the port that speaks HTTP best, with its scheme: good statuses first. With none, it is the first port."""

    def rank(port: int) -> tuple[bool, bool]:
        spoken, status = answers[port]
        return not spoken or spoken != (scheme or spoken), not 200 <= status < 400

    best = min(answers, key=rank)
    return best, scheme or answers[best][0] or "http"


def _published(ports: Sequence[Mapping[str, Any]]) -> list[int]:
    return [int(port["published"]) for port in ports if port.get("published") and port.get("protocol", "tcp") == "tcp"]


def _ask(swarm: Swarm, ports: Sequence[int], load: LoadSettings, *, is_proxied: bool) -> Answers:
    """Ask from where the load will, a container on the cluster's network or this machine, until the site is there."""
    headers = (load.request_message or {}).get("headers", {})
    host = next((value for name, value in headers.items() if name.lower() == "host"), "")
    has_to_be_found = is_proxied or bool(host)
    not_yet = {*_NOT_STARTED, *([_NOT_FOUND] if has_to_be_found else [])} - load_request.read_statuses(load.expect)
    question: dict[str, Any] = {
        "addresses": [node.address for node in swarm.nodes],
        "ports": list(ports),
        # A command line is not private, and a query may have a secret.
        "path": load.shown_path,
        "seconds": SITE_SECONDS if has_to_be_found else PROBE_SECONDS,
        "host": host,
        "not_yet": sorted(not_yet),
    }
    if not has_local_network(swarm):
        return prober.probe(**question)
    printed = output_of(
        swarm.host,
        swarm.image,
        ["-c", Path(prober.__file__).read_text(encoding="utf-8"), json.dumps(question)],
        entrypoint="python3",
        network_mode=swarm.network.name,
        labels=swarm.owner.labels,
    )
    return {port: (scheme, status) for port, (scheme, status) in json.loads(printed)}

"""Waits until a newly deployed site is reachable: requests that fail before then are not caused by an update."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.load_settings.validation import read_statuses
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.cluster.services.conditions import is_running, parse_timestamp
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load import probe
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.runtime import clock

DISCOVERY_SECONDS = 30.0
"""How long a proxy may take to discover a change: Traefik polls every 15 s."""
NOT_STARTED = frozenset(GATEWAY_STATUSES)
NO_ROUTE = NOT_STARTED | {404}


def discovery_left(changes: Iterable[float], now: float) -> float:
    """Return for how many more seconds a proxy may be unaware of changes made at these times."""
    return min(max(max(changes, default=0.0) + DISCOVERY_SECONDS - now, 0.0), DISCOVERY_SECONDS)


def discovery_seconds(service: Service, entrance: Service) -> float:
    """Return for how many more seconds the proxy `entrance` may lack a route to the service."""
    if entrance is service:
        return 0.0
    return discovery_left([*_changes(service), *_changes(entrance)], clock.now())


def wait_for_route(cluster: Swarm, service: Service, entrance: Service, settings: LoadSettings) -> None:
    """Probe the proxy `entrance` until it has a route or its discovery time is up. The load reports a failure."""
    if seconds := discovery_seconds(service, entrance):
        probe_ports(cluster, [settings.port or entrance.published_ports[0]], settings, seconds, NO_ROUTE)


def probe_ports(
    cluster: Swarm, ports: Sequence[int], settings: LoadSettings, seconds: float, retry_on: frozenset[int]
) -> dict[int, probe.Result]:
    """Probe these published ports on every node."""
    if settings.locustfile is not None:
        # Only the file knows its host and its paths, so its own first requests show whether a route is missing.
        retry_on &= NOT_STARTED
    return probe.probe(
        [node.address for node in cluster.nodes],
        list(ports),
        settings.path.partition("?")[0],  # a query may contain a secret
        seconds,
        settings.request.host_header,
        sorted(retry_on - read_statuses(settings.expect)),
        cluster._link.forward if has_local_network(cluster) else probe.directly,
    )


def _changes(service: Service) -> list[float]:
    """Return when the service's specification last changed, and when each running task started."""
    started = [task["Status"]["Timestamp"] for task in service.tasks() if is_running(task)]
    return [parse_timestamp(stamp) for stamp in (service.inspect()["UpdatedAt"], *started)]

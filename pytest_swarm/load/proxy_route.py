"""Waits until a newly deployed site is reachable: requests that fail before then are not caused by an update."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.load_settings.validation import read_statuses
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.cluster.services.conditions import is_running, parse_timestamp
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load import probe
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.short_lived import output_of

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
    """Run the probe where the load will run: in a container on the cluster's network, or else in this process."""
    if settings.locustfile is not None:
        # Only the file knows its host and its paths, so its own first requests show whether a route is missing.
        retry_on &= NOT_STARTED
    arguments: dict[str, Any] = {
        "addresses": [node.address for node in cluster.nodes],
        "ports": list(ports),
        # A command line is not private, and a query may contain a secret.
        "path": settings.path.partition("?")[0],
        "seconds": seconds,
        "host": settings.request.host_header,
        "retry_on": sorted(retry_on - read_statuses(settings.expect)),
    }
    if not has_local_network(cluster):
        return probe.probe(**arguments)
    output = output_of(
        cluster.host,
        cluster.image,
        ["-c", Path(probe.__file__).read_text(encoding="utf-8"), json.dumps(arguments)],
        entrypoint="python3",
        network_mode=cluster.network.name,
        labels=cluster.owner.labels,
    )
    return {port: (scheme, status) for port, (scheme, status) in json.loads(output)}


def _changes(service: Service) -> list[float]:
    """Return when the service's specification last changed, and when each running task started."""
    started = [task["Status"]["Timestamp"] for task in service.tasks() if is_running(task)]
    return [parse_timestamp(stamp) for stamp in (service.inspect()["UpdatedAt"], *started)]

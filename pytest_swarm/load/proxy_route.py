"""Waits until a proxy routes to a newly deployed service: its responses before that say nothing about an update."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.conditions import is_running, moment_of
from pytest_swarm.host.short_lived import output_of
from pytest_swarm.load import probe as prober
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.load.validation import read_statuses

if TYPE_CHECKING:
    from pytest_swarm.cluster.service import Service
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.load.settings import LoadSettings

DISCOVERY_SECONDS = 30.0
"""How long a proxy may take to discover a change: Traefik polls every 15 s."""
_NO_ROUTE = frozenset({404, 502, 503, 504})


def discovery_left(changes: Iterable[float], now: float) -> float:
    """For how many more seconds a proxy may be unaware of changes made at these moments."""
    return min(max(max(changes, default=0.0) + DISCOVERY_SECONDS - now, 0.0), DISCOVERY_SECONDS)


def wait_for_route(cluster: Swarm, service: Service, entrance: Service, settings: LoadSettings) -> None:
    """Probe the proxy `entrance` until it has a route, or should have one. If it has none, the load reports that."""
    if entrance is service:
        return
    seconds = discovery_left([*_changes(service), *_changes(entrance)], time.time())
    if not seconds:
        return
    headers = (settings.request_message or {}).get("headers", {})
    arguments: dict[str, Any] = {
        "addresses": [node.address for node in cluster.nodes],
        "ports": [settings.port or entrance.published_ports[0]],
        # A command line is not private, and a query may contain a secret.
        "path": settings.shown_path,
        "seconds": seconds,
        "host": next((value for name, value in headers.items() if name.lower() == "host"), ""),
        "not_yet": sorted(_NO_ROUTE - read_statuses(settings.expect)),
    }
    if not has_local_network(cluster):
        prober.probe(**arguments)
        return
    output_of(
        cluster.host,
        cluster.image,
        ["-c", Path(prober.__file__).read_text(encoding="utf-8"), json.dumps(arguments)],
        entrypoint="python3",
        network_mode=cluster.network.name,
        labels=cluster.owner.labels,
    )


def _changes(service: Service) -> list[float]:
    """When the service's specification last changed, and when each running task started."""
    started = [task["Status"]["Timestamp"] for task in service.tasks() if is_running(task)]
    return [moment_of(stamp) for stamp in (service.inspect()["UpdatedAt"], *started)]

"""Reads which ports an image exposes."""

from __future__ import annotations

import contextlib

from pytest_swarm.cluster.access import SwarmAccess
from pytest_swarm.runtime.host.engine_client import engine_errors


def exposed_ports(cluster: SwarmAccess, image: str) -> list[int]:
    """Return the image's exposed TCP ports, lowest first."""
    names = []
    with contextlib.suppress(*engine_errors()):  # the tasks report a missing image
        exposed = (cluster.api.inspect_image(image).get("Config") or {}).get("ExposedPorts") or {}
        names = [name.removesuffix("/tcp") for name in exposed]
    return sorted(int(name) for name in names if name.isdecimal())

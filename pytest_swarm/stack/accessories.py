"""Recognises the services that cannot be the application: stores, and tools for developers. Pure."""

from __future__ import annotations

from pytest_swarm.analysis.single_instances import STORE_IMAGE, STORE_PORTS
from pytest_swarm.analysis.tool_services import is_tool
from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.stack.release_plan import repository_of


def is_store(body: Body) -> bool:
    """Whether its image or its ports are those of a database, a cache or a queue."""
    ports = {port["target"] for port in body.get("ports") or ()}
    return bool(STORE_IMAGE.fullmatch(repository_of(body.get("image") or "")) or (ports and ports <= STORE_PORTS))


def is_accessory(name: str, body: Body) -> bool:
    return is_store(body) or is_tool(name, body.get("image") or "")

"""Recognises the services that cannot be the application: stores, and tools for developers. Pure."""

from __future__ import annotations

from pytest_swarm.analysis.single_instances import STORE_IMAGE, STORE_PORTS
from pytest_swarm.analysis.tool_services import is_tool
from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.stack.release_plan import repository_of

_FURTHER_PORTS = frozenset([33060, 33062, 4369, 5671, 15671, 15672, 15691, 15692, 25672])
"""The images of MySQL and RabbitMQ expose these beside the port for clients."""


def is_store(body: Body) -> bool:
    """Whether its image or its ports are those of a database, a cache or a queue."""
    ports = {port["target"] for port in body.get("ports") or ()} - _FURTHER_PORTS
    return bool(STORE_IMAGE.fullmatch(repository_of(body.get("image") or "")) or (ports and ports <= STORE_PORTS))


def is_accessory(name: str, body: Body) -> bool:
    return is_store(body) or is_tool(name, body.get("image") or "")

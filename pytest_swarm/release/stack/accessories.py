"""Recognises the services that cannot be the application: stores, and tools for developers. Pure."""

from __future__ import annotations

import re

from pytest_swarm.analysis.single_instances import STORE_IMAGE, STORE_PORTS
from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.release.stack.release_plan import repository_of

_TOOL = re.compile(r"(?:.*/)?(?:adminer|pgadmin4|phpmyadmin|mail(?:hog|pit|dev|catcher)|inbucket|localstack)")


def is_store(body: Body) -> bool:
    """Whether its image or its ports are those of a database, a cache or a queue."""
    ports = {port["target"] for port in body.get("ports") or ()}
    return bool(STORE_IMAGE.fullmatch(repository_of(body.get("image") or "")) or (ports and ports <= STORE_PORTS))


def is_accessory(name: str, body: Body) -> bool:
    return is_store(body) or any(map(_TOOL.fullmatch, (name, repository_of(body.get("image") or ""))))

"""Connects to a manager of an existing swarm by Docker context or URL, as the Docker CLI does."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Mapping
from typing import TYPE_CHECKING

from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.engine_address import EngineEndpoint as EngineEndpoint
from pytest_swarm.runtime.host.engine_address import NoSuchContext, endpoint_of_named_context
from pytest_swarm.runtime.host.engine_address import endpoint_of_host as endpoint_of_host
from pytest_swarm.runtime.host.engine_client import LOCAL, DockerUnavailable, connect_endpoint

if TYPE_CHECKING:
    import docker


class NoSwarm(ExpectedError):
    """The context or URL does not lead to a swarm manager."""


def endpoint_of_context(name: str, environment: Mapping[str, str] = os.environ) -> EngineEndpoint:
    """Return the endpoint of a Docker context. Raises NoSwarm if the context does not exist."""
    if name == "default":
        return dataclasses.replace(endpoint_of_host(environment.get("DOCKER_HOST") or LOCAL, environment), name=name)
    try:
        return endpoint_of_named_context(name, environment)
    except NoSuchContext as error:
        raise NoSwarm(str(error)) from None


def open_client(endpoint: EngineEndpoint) -> docker.DockerClient:
    """Connect to the engine. Raises NoSwarm if the URL is invalid or the engine does not respond."""
    try:
        client, _ = connect_endpoint(endpoint)
    except DockerUnavailable as error:
        raise NoSwarm(str(error)) from None
    return client

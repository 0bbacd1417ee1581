"""Adapts testcontainers, which creates a cluster's network and nodes, to our connection and our clean-up.

The user's own tests may use testcontainers in the same process, so none of its settings stays changed.
"""

from __future__ import annotations

import contextlib
import importlib
import threading
from collections.abc import Iterator
from types import ModuleType
from typing import TYPE_CHECKING, Any

from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.one_line import one_line

if TYPE_CHECKING:
    import docker
    from docker.models.networks import Network
    from testcontainers.core.container import DockerContainer

_LOCK = threading.RLock()


def create_network(host: docker.DockerClient, name: str, **options: Any) -> Network:
    """Create a network on `host`. The options are those of docker-py's `networks.create`."""
    with _connected_to(host, "network") as module:
        network = module.Network(docker_network_kw=options)
    network.name = name
    with without_reaper(image=""):  # testcontainers labels a network like a container without an image
        network.create()
    return host.networks.get(network.id)


def define_container(host: docker.DockerClient, image: str) -> DockerContainer:
    """Define a container of an image that `host` has. Start it inside `without_reaper`."""
    with _connected_to(host, "container") as module:
        container: DockerContainer = module.DockerContainer(image)
    # The constructor adds TESTCONTAINERS_HUB_IMAGE_NAME_PREFIX, but no registry has this image.
    container.image = image
    return container


def without_reaper(image: str) -> contextlib.AbstractContextManager[None]:
    """Keep Ryuk, the reaper of testcontainers, away from the containers of `image` that start in the block.

    Ryuk needs a registry, and would remove a cluster that is meant to outlive its process.
    """
    # `ryuk_disabled` would leave the label by which the user's own Ryuk finds a container. Only Ryuk's image lacks it.
    return _replaced(_import("config").testcontainers_config, "ryuk_image", image)


@contextlib.contextmanager
def _connected_to(host: docker.DockerClient, name: str) -> Iterator[ModuleType]:
    """Yield a module of testcontainers whose new objects use the connection `host`."""
    # The client's constructor accepts no connection. It would prefer `tc.host`, ignore a context's certificates,
    # overwrite DOCKER_HOST, and log in to the registry of DOCKER_AUTH_CONFIG.
    module = _import(name)
    client = object.__new__(_import("docker_client").DockerClient)
    client.client = host
    with _replaced(module, "DockerClient", lambda: client):
        yield module


@contextlib.contextmanager
def _replaced(holder: object, name: str, value: object) -> Iterator[None]:
    with _LOCK:
        original = getattr(holder, name)
        setattr(holder, name, value)
        try:
            yield
        finally:
            setattr(holder, name, original)


def _import(name: str) -> ModuleType:
    """Import a module of testcontainers, which reads the user's settings at that moment. Raises ExpectedError."""
    try:
        return importlib.import_module(f"testcontainers.core.{name}")
    except (OSError, ValueError) as error:
        raise ExpectedError(
            f"testcontainers cannot read its settings ({one_line(error)}): correct ~/.testcontainers.properties, "
            "which must be UTF-8, and the variables TC_* and TESTCONTAINERS_*"
        ) from None

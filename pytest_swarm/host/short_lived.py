"""Containers that do one thing and go, even if Ctrl-C comes. docker-py's `run` leaves them behind then."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from pytest_swarm.host.ownership import Owner
from pytest_swarm.runtime.signals import ending_before_interrupts

if TYPE_CHECKING:
    import docker


@contextlib.contextmanager
def short_lived_container(
    client: docker.DockerClient, image: str, command: Sequence[str] = (), **options: Any
) -> Iterator[Any]:
    """A container that is not started yet, and is removed at the end. `options` are those of `containers.create`."""
    container = None
    options = {"network_mode": "none", "labels": Owner.current().labels} | options
    try:
        # An interrupted request would still make the container, and nobody would know of it.
        with ending_before_interrupts():
            container = client.containers.create(image, command=list(command) or None, **options)
        yield container
    finally:
        if container is not None:
            container.remove(force=True, v=True)


def output_of(client: docker.DockerClient, image: str, command: Sequence[str], **options: Any) -> bytes:
    """What the command prints in a container of its own. Raises ContainerError if it fails."""
    from docker.errors import ContainerError

    with short_lived_container(client, image, command, **options) as container:
        container.start()
        status = container.wait()["StatusCode"]
        if status != 0:
            raise ContainerError(container, status, command, image, container.logs(stdout=False, stderr=True))
        return bytes(container.logs(stdout=True, stderr=False))

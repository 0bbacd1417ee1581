"""One-off containers that are removed even after Ctrl-C, which docker-py's `run` does not guarantee."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.signals import defer_interrupts

if TYPE_CHECKING:
    import docker

_RUN_SECONDS = 900


@contextlib.contextmanager
def short_lived_container(
    client: docker.DockerClient, image: str, command: Sequence[str] = (), **options: Any
) -> Iterator[Any]:
    """Create a container without starting it, and remove it afterwards. `options` go to `containers.create`."""
    container = None
    options = {"network_mode": "none", "labels": Owner.current().labels} | options
    try:
        # An interrupted request would still create the container, and leak it.
        with defer_interrupts():
            container = client.containers.create(image, command=list(command) or None, **options)
        yield container
    finally:
        if container is not None:
            container.remove(force=True, v=True)


def rejection_of(client: docker.DockerClient, **host_config: Any) -> str:
    """Return why the engine rejects a container with these settings, or else its complaint about a missing image.

    The engine validates the settings before it looks up the image, so no image is needed and no container is created.
    """
    from docker.errors import APIError

    config = client.api.create_host_config(**host_config)
    labels = Owner.current().labels
    try:
        client.api.create_container("swarm-rollout-probe:none", ["-"], host_config=config, labels=labels)
    except APIError as error:
        return str(error.explanation)
    return ""


def output_of(client: docker.DockerClient, image: str, command: Sequence[str], **options: Any) -> bytes:
    """Run a command in a new container and return its standard output. Raises ContainerError if it fails."""
    from docker.errors import ContainerError

    with short_lived_container(client, image, command, **options) as container:
        container.start()
        status = container.wait(timeout=_RUN_SECONDS)["StatusCode"]
        if status != 0:
            # As in `Node.run_command`, the arguments may be a probe's source, and the output its traceback.
            line = failure_line(container.logs(stdout=False, stderr=True))
            raise ContainerError(container, status, options.get("entrypoint") or command[0], image, line)
        return bytes(container.logs(stdout=True, stderr=False))

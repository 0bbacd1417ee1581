"""Checks that the Docker Engine can run a cluster, before anything slow starts.

Docker's own errors would come late and mention only sockets.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import sys
from typing import Any

import docker
from docker.errors import APIError

from pytest_swarm.cluster.images.node import ensure_node_image, ensure_service_images, node_run_options
from pytest_swarm.options import DEFAULT_DOCKER, docker_major
from pytest_swarm.runtime.host.engine_client import DockerUnavailable, connect_host
from pytest_swarm.runtime.host.entry_point import UsageError, run_command
from pytest_swarm.runtime.host.error_format import advice_for
from pytest_swarm.runtime.host.folders import cache_directory
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.host.short_lived import short_lived_container
from pytest_swarm.runtime.progress import Progress

_PROBE_SECONDS = 60
# The first steps of a node's entrypoint. A host that allows these allows the rest.
_PROBE_SCRIPT = """
set -e
mount -o remount,bind,rw /sys
for path in $(awk '$3 ~ /^cgroup2?$/ { print $2 }' /proc/mounts); do mount -o remount,bind,rw "$path"; done
umount /proc/sys 2>/dev/null || test -w /proc/sys/net/ipv4/ip_forward
ip link add trial type bridge
nft add table ip trial
"""


def usable_node_image(client: docker.DockerClient, progress: Progress, docker_version: str = DEFAULT_DOCKER) -> str:
    """Build the node image if necessary, check that the engine can run it, and return its tag.

    Raises DockerUnavailable and ImageError.
    """
    image = ensure_node_image(client, progress=progress, docker_version=docker_version)
    check_capabilities(client, image)
    return image


def check_capabilities(client: docker.DockerClient, node_image: str) -> None:
    """Run a node's first steps with a node's privileges; success is cached per engine. Raises DockerUnavailable."""
    key = f"{client.info()['ID']} {client.version()['Version']} {sorted(node_run_options(client))} {_PROBE_SCRIPT}"
    passed = cache_directory() / f"passed-{hashlib.sha256(key.encode()).hexdigest()[:16]}"
    if passed.exists():
        return
    try:
        failure = _run_probe(client, node_image)
    except APIError as error:
        if advice_for(error):
            raise
        failure = str(error.explanation or error)
    if failure is not None:
        raise DockerUnavailable(
            "Docker refuses what an engine inside a container needs (all capabilities but SYS_RESOURCE, no seccomp; "
            f"rootless engines do not allow it): {' '.join(failure.split())}"
        )
    passed.touch()


def _run_probe(client: docker.DockerClient, node_image: str) -> str | None:
    """Return the probe's error, or None if it succeeds."""
    options: dict[str, Any] = node_run_options(client) | {"detach": False, "labels": Owner.current().labels}
    with short_lived_container(client, node_image, entrypoint=["sh", "-c", _PROBE_SCRIPT], **options) as container:
        container.start()
        status = container.wait(timeout=_PROBE_SECONDS)["StatusCode"]
        output = container.logs().decode(errors="replace").strip().splitlines()
    if status == 0:
        return None
    return output[-1] if output else f"status {status}"


def main() -> int:
    """Build every image that a cluster needs before its first boot, and return the exit status."""
    progress = Progress.on_standard_error()

    def run() -> int:
        version = os.environ.get("SWARM_DOCKER_VERSION") or DEFAULT_DOCKER
        try:
            docker_major(version)
        except ValueError as error:
            raise UsageError(f"SWARM_DOCKER_VERSION (environment) is {version!r}: {error}") from None
        with contextlib.closing(connect_host()) as client:
            usable_node_image(client, progress, docker_version=version)
            ensure_service_images(client, progress=progress)
        return 0

    return run_command(run, progress)


if __name__ == "__main__":
    sys.exit(main())

"""Checks that the Docker Engine can run a cluster, before anything slow starts.

Docker's own errors would come late and mention only sockets.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import sys
from collections.abc import Callable, Sequence
from typing import Any

import docker
from docker.errors import APIError

from pytest_swarm.cluster.images.node import ensure_node_image, ensure_service_images, node_run_options
from pytest_swarm.cluster.images.own_docker import programs_from
from pytest_swarm.cluster.lifecycle.docker_trial import require_version, try_docker
from pytest_swarm.options import DEFAULT_DOCKER, Options, docker_major
from pytest_swarm.runtime.host.engine_client import DockerUnavailable, connect_host
from pytest_swarm.runtime.host.entry_point import UsageError, run_command
from pytest_swarm.runtime.host.error_format import advice_for
from pytest_swarm.runtime.host.folders import cache_directory
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.host.short_lived import short_lived_container
from pytest_swarm.runtime.progress import Progress

_PROBE_SECONDS = 60
# The first steps of a node's entrypoint, then the kernel features of the orchestrators in the arguments.
_PROBE_SCRIPT = """
set -e
mount -o remount,bind,rw /sys
for path in $(awk '$3 ~ /^cgroup2?$/ { print $2 }' /proc/mounts); do mount -o remount,bind,rw "$path"; done
umount /proc/sys 2>/dev/null || test -w /proc/sys/net/ipv4/ip_forward
unshare --net ip link set lo up
python3 -m orchestrator.network.kernel_features "$@"
"""


def usable_node_image(
    client: docker.DockerClient, progress: Progress, options: Options, note: Callable[[str], None] = lambda _: None
) -> str:
    """Build the node image if necessary, check that it can run the chosen orchestrators, and return its tag.

    `note` gets a line for each kernel feature that they do without, and the versions of the user's own Docker.
    Raises DockerUnavailable, ImageError and UnusableDocker.
    """
    source = options.docker_from
    with programs_from(source, client, note) if source else contextlib.nullcontext() as programs:
        image = ensure_node_image(client, progress=progress, docker_version=options.docker_version, programs=programs)
    for line in check_capabilities(client, image, options.engines):
        note(line)
    if source:
        trial = try_docker(client, image, source, progress)
        require_version(trial, options.engines, source)
        note(trial)
    return image


def check_capabilities(client: docker.DockerClient, node_image: str, engines: Sequence[str] = ()) -> list[str]:
    """Try a node's privileges and kernel features, and return notes. Success is cached. Raises DockerUnavailable."""
    info = client.info()
    machine = (info["ID"], info["ServerVersion"], info["KernelVersion"], sorted(node_run_options(client)))
    key = f"{machine} {node_image} {sorted(engines)} {_PROBE_SCRIPT}"
    passed = cache_directory() / f"passed-{hashlib.sha256(key.encode()).hexdigest()[:16]}"
    if passed.exists():
        return passed.read_text().splitlines()
    try:
        found = _run_probe(client, node_image, engines)
    except APIError as error:
        if advice_for(error):
            raise
        raise _refusal(str(error.explanation or error)) from None
    if found["errors"]:
        raise DockerUnavailable(f"the Docker Engine's machine cannot run a cluster: {found['errors'][0]}")
    passed.write_text("\n".join(found["notes"]))
    return found["notes"]


def _run_probe(client: docker.DockerClient, node_image: str, engines: Sequence[str]) -> dict[str, list[str]]:
    options: dict[str, Any] = node_run_options(client) | {"detach": False, "labels": Owner.current().labels}
    entrypoint = ["sh", "-c", _PROBE_SCRIPT, "sh", *engines]
    with short_lived_container(client, node_image, entrypoint=entrypoint, **options) as container:
        container.start()
        status = container.wait(timeout=_PROBE_SECONDS)["StatusCode"]
        output = container.logs(stderr=status != 0).decode(errors="replace").strip().splitlines()
    if status != 0 or not output:
        raise _refusal(output[-1] if output else f"status {status}")
    return dict(json.loads(output[-1]))


def _refusal(reason: str) -> DockerUnavailable:
    return DockerUnavailable(
        "Docker refuses what an engine inside a container needs (all capabilities but SYS_RESOURCE, no seccomp; "
        f"rootless engines do not allow it): {' '.join(reason.split())}"
    )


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
            usable_node_image(client, progress, Options(docker_version=version, engines=()))
            ensure_service_images(client, progress=progress)
        return 0

    return run_command(run, progress)


if __name__ == "__main__":
    sys.exit(main())

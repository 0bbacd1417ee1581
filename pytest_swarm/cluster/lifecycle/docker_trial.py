"""Tries a user's own Docker Engine in one container, because a node restarts a failing daemon until its timeout."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Collection
from typing import Any

import docker

from pytest_swarm.cluster.images.node import DATA, node_run_options
from pytest_swarm.cluster.images.own_docker import UnusableDocker
from pytest_swarm.options import Options
from pytest_swarm.runtime.host.folders import cache_directory
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.host.short_lived import output_of, short_lived_container
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.progress import Progress
from swarm_loadgen.masking import printable

_TRIAL_SECONDS = 240  # more than the limits in the script


def try_docker(host: docker.DockerClient, node_image: str, source: str, progress: Progress) -> str:
    """Return a note with the versions that the image runs. Success is cached. Raises UnusableDocker."""
    script = (DATA / "try_docker.sh").read_text()
    key = f"{host.info()['ID']} {node_image} {script}"
    passed = cache_directory() / f"passed-{hashlib.sha256(key.encode()).hexdigest()[:16]}"
    if not passed.exists():
        progress(f"trying Docker from {source}")
        options: dict[str, Any] = node_run_options(host) | {"labels": Owner.current().labels}
        with short_lived_container(host, node_image, entrypoint=["bash", "-c", script], **options) as container:
            container.start()
            status = container.wait(timeout=_TRIAL_SECONDS)["StatusCode"]
            line = printable(failure_line(container.logs(stderr=False)))
        if status != 0:
            raise UnusableDocker(source, line)
        write_atomically(passed, line)
    return f"the nodes run {passed.read_text()} from {source}"


def require_version(trial: str, engines: Collection[str], source: str) -> None:
    """Raise UnusableDocker if the trial names too old a Docker. swarmd passes on requests in Docker 26's API."""
    found = re.search(r"Docker v?(\d+)\.", trial)  # a build from source may have no version
    if found and int(found[1]) < (20 if set(engines) == {"docker"} else 26):
        oldest = "swarmd needs Docker 26 or newer, and Docker's swarm mode 20.10"
        raise UnusableDocker(source, f"its version {found[1]} is too old; {oldest}")


def version_label(host: docker.DockerClient, node_image: str, options: Options) -> str:
    """Return the version for a cluster's label: the chosen major version, or that of the user's own daemon."""
    if not options.docker_from:
        return options.docker_version
    printed = output_of(host, node_image, ["--version"], entrypoint="dockerd").decode(errors="replace")
    return printed.removeprefix("Docker version ").partition(",")[0].strip()

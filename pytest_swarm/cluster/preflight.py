"""Whether this machine's Docker can carry a cluster; if not, one line says what to do about it.

Asked before anything slow is started, because Docker's own messages come late and speak of sockets.
"""

from __future__ import annotations

import contextlib
import hashlib
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import docker
from docker.errors import APIError
from docker.types import Mount

from pytest_swarm.host.engine_client import DockerUnavailable, connect_host
from pytest_swarm.host.entry_point import run_command
from pytest_swarm.host.error_format import advice_for
from pytest_swarm.host.folders import cache_directory, draft_folder
from pytest_swarm.host.ownership import Owner
from pytest_swarm.host.short_lived import short_lived_container
from pytest_swarm.images.locust import ensure_locust
from pytest_swarm.images.node import ensure_node_image, ensure_service_images, node_run_options
from pytest_swarm.runtime.progress import Progress

TRIAL_SECONDS = 60
# The engine looks for what is to be mounted before it looks for the image: nothing has to be there, or is made.
_NO_IMAGE = "swarm-rollout-asks:nothing"
_MISSING = "bind source path does not exist"

# What the node's entrypoint starts with; a host that allows these allows the rest.
TRIAL = """
set -e
mount -o remount,bind,rw /sys
for path in $(awk '$3 ~ /^cgroup2?$/ { print $2 }' /proc/mounts); do mount -o remount,bind,rw "$path"; done
umount /proc/sys 2>/dev/null || test -w /proc/sys/net/ipv4/ip_forward
ip link add trial type bridge
nft add table ip trial
"""


def usable_node_image(client: docker.DockerClient, progress: Progress, shared: Iterable[Path] = ()) -> str:
    """The tag of the image that every node runs, built where needed, on an engine that can carry it.

    Nodes use the `shared` folders of this machine. Raises DockerUnavailable and ImageError.
    """
    # Before the image is built, which may take minutes.
    require_shared_files(client, shared)
    image = ensure_node_image(client, progress=progress)
    check_capabilities(client, image)
    return image


def require_shared_files(client: docker.DockerClient, more: Iterable[Path] = ()) -> None:
    """Raise DockerUnavailable when the engine does not see a folder that containers need, `more` folders included.

    The nodes are reached through sockets in a folder that both must have. The engine has not where pytest runs in a
    container that was given its socket, or where it is in a container beside this one, as `docker:dind` in GitLab.
    """
    for parent in (Path(tempfile.gettempdir()), cache_directory(), *more):
        parent.mkdir(parents=True, exist_ok=True)
        # Of a new name: the engine may have a folder of the same name that is another one.
        with draft_folder(Owner.current(), parent) as folder:
            if not _sees(client, folder):
                raise DockerUnavailable(
                    f"the Docker Engine does not see the files in {parent}: run pytest on the engine's own machine, or "
                    "mount that folder of the engine's machine here, at the same path"
                )


def _sees(client: docker.DockerClient, folder: Path) -> bool:
    options = client.api.create_host_config(mounts=[Mount("/asked", str(folder), type="bind")])
    try:
        client.api.create_container(_NO_IMAGE, ["-"], host_config=options, labels=Owner.current().labels)
    except APIError as error:
        # Any other refusal is that of the image.
        return _MISSING not in str(error.explanation)
    return True


def check_capabilities(client: docker.DockerClient, node_image: str) -> None:
    """Try what a node does first, in a container with a node's rights; an engine that passed is not asked again.

    Raises DockerUnavailable.
    """
    passed = cache_directory() / _engine_key(client)
    if passed.exists():
        return
    try:
        refusal = _try_what_a_node_needs(client, node_image)
    except APIError as error:
        if advice_for(error):
            raise
        refusal = str(error.explanation or error)
    if refusal is not None:
        raise DockerUnavailable(
            "Docker refuses what an engine inside a container needs (all capabilities but SYS_RESOURCE, no seccomp; "
            f"rootless engines do not allow it): {' '.join(refusal.split())}"
        )
    passed.touch()


def _engine_key(client: docker.DockerClient) -> str:
    engine = f"{client.info()['ID']} {client.version()['Version']} {sorted(node_run_options())} {TRIAL}"
    return f"passed-{hashlib.sha256(engine.encode()).hexdigest()[:16]}"


def _try_what_a_node_needs(client: docker.DockerClient, node_image: str) -> str | None:
    """Return what was refused, or None."""
    options: dict[str, Any] = node_run_options() | {"detach": False, "labels": Owner.current().labels}
    with short_lived_container(client, node_image, entrypoint=["sh", "-c", TRIAL], **options) as container:
        container.start()
        status = container.wait(timeout=TRIAL_SECONDS)["StatusCode"]
        output = container.logs().decode(errors="replace").strip().splitlines()
    if status == 0:
        return None
    return output[-1] if output else f"status {status}"


def main() -> int:
    """Entry point of the command: make all that a cluster needs before its first boot."""
    progress = Progress.on_standard_error()

    def run() -> int:
        with contextlib.closing(connect_host()) as client:
            node_image = usable_node_image(client, progress)
            ensure_service_images(client, progress=progress)
            ensure_locust(client, node_image, Owner.current(), progress=progress)
        return 0

    return run_command(run, progress)


if __name__ == "__main__":
    sys.exit(main())

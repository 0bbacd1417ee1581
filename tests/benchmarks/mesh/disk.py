"""The disk image for the guest's engine, with the node images. It is built once for each version of them.

An engine in a container populates it, because loading the images in the guest would take ten times as long.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.images.node import layer_tags, node_run_options
from pytest_swarm.cluster.images.services import stream_images
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.engine_client import connect_host
from pytest_swarm.runtime.host.folders import cache_directory, staging_folder
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.host.short_lived import short_lived_container
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.progress import Progress

SHARED = "/shared"
SECONDS = 900
FILL = f"""
set -e
containerd >/dev/null 2>&1 &
dockerd --containerd /run/containerd/containerd.sock --storage-driver overlay2 --bridge none --iptables=false \\
  --ip6tables=false >/dev/null 2>&1 &
engine=$!
until docker version >/dev/null 2>&1; do kill -0 "$engine"; sleep 0.1; done
docker load --quiet --input {SHARED}/images.tar
kill "$engine"
wait "$engine" || true
cd /var/lib/docker
mkdir -p disk/engine
mv image overlay2 disk/engine
mke2fs -q -t ext4 -m 0 -d disk {SHARED}/disk 20G
chown "$1" {SHARED}/disk
"""
"""The disk is a sparse file."""


class NoDisk(ExpectedError):
    """The disk could not be made; the message is one line."""


def ensure_disk(progress: Progress) -> Path:
    """Return the disk for the current source, and delete those of earlier versions."""
    with contextlib.closing(connect_host()) as host:
        tags = list(layer_tags(host))
        target = cache_directory() / f"guest-{hashlib.sha256(' '.join([FILL, *tags]).encode()).hexdigest()[:16]}.ext4"
        if target.exists():
            return target
        progress("making a disk with the nodes' images for the guest")
        owner = Owner.current()
        with staging_folder(owner, cache_directory()) as draft:
            with (draft / "images.tar").open("wb") as file:
                file.writelines(stream_images(host, tags))
            options: dict[str, Any] = node_run_options(host) | {"labels": owner.labels, "network_mode": "none"}
            words = ["-c", FILL, "bash", f"{os.getuid()}:{os.getgid()}"]
            shared = {str(draft): {"bind": SHARED}}
            with short_lived_container(
                host, tags[-1], words, entrypoint="bash", volumes=shared, **options
            ) as container:
                container.start()
                if container.wait(timeout=SECONDS)["StatusCode"] != 0:
                    raise NoDisk(f"the guest's disk could not be made: {failure_line(container.logs())}")
            for earlier in cache_directory().glob("guest-*.ext4"):
                earlier.unlink()
            (draft / "disk").rename(target)
    return target

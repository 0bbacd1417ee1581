"""Builds a small substitute for the official Python image, which needs no registry.

The image has the interpreter, the standard library and a shell, copied from the node's base image. That image is ten
times as large, and `check` would have to load all of it into every node.
"""

from __future__ import annotations

import hashlib

import docker

from pytest_swarm.cluster.images.node import ImageError, as_image_error, build_lock, ensure_base, layer_tags
from pytest_swarm.cluster.images.packages import NODE_PYTHON
from pytest_swarm.cluster.images.sample_service import PACKED, pack
from pytest_swarm.cluster.images.services import Progress, has_image, import_error
from pytest_swarm.runtime.host.ownership import LABEL, Owner

REPOSITORY = "swarm-rollout-python"

_LIBRARY = f"/usr/lib/python{NODE_PYTHON}"
_PROGRAMS = "/usr/bin/python3 /bin/sh"
_ON_DEMAND = "/lib/*/libgcc_s.so.1"
"""glibc loads it for pthread_exit, which a daemon thread calls during Python's exit. `ldd` does not list it."""
_PACK = f"""
set -e
libraries=$(ldd {_PROGRAMS} {_LIBRARY}/lib-dynload/*.so | grep -o '/[^ ]* (0x' | cut -d ' ' -f 1 | sort -u)
libraries="$libraries {_ON_DEMAND}"
tar --create --dereference --hard-dereference --file {PACKED} {_PROGRAMS} {_LIBRARY} $libraries /etc/passwd /tmp
"""


def ensure_python_image(client: docker.DockerClient, *, progress: Progress) -> str:
    """Return the image's tag, building the image if it is missing. Raises ImageError."""
    with build_lock(progress), as_image_error("cannot build the Python image"):
        tags = layer_tags(client)
        version = hashlib.sha256(f"{tags.base} {_PACK}".encode()).hexdigest()[:16]
        tag = f"{REPOSITORY}:{version}"
        if not has_image(client, tag):
            ensure_base(client, tags, progress)
            progress("packing the Python image")
            archive = pack(client, tags.base, ["sh", "-c", _PACK], {}, Owner.current().labels)
            changes = [f"LABEL {LABEL}=python-image"]
            response = client.api.import_image_from_data(archive, repository=REPOSITORY, tag=version, changes=changes)
            if reason := import_error(response):
                raise ImageError(f"importing {tag} failed: {reason}")
        return tag

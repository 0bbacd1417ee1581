"""Images with fixed names in the local engine, which several pytest processes may use at the same time."""

from __future__ import annotations

import contextlib
import fcntl
from collections.abc import Collection, Iterator

import docker
from docker.errors import ImageNotFound

from pytest_swarm.runtime.host.folders import cache_directory


@contextlib.contextmanager
def removed_by_last_user(engine: docker.DockerClient, names: Collection[str]) -> Iterator[None]:
    """Remove the images afterwards, unless another process is still inside this block with the same names."""
    with (cache_directory() / f"{min(names)}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_SH)  # waits only while another process removes the images
        yield
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return
        for name in names:
            with contextlib.suppress(ImageNotFound):  # another process may have ended at the same moment
                engine.images.remove(name, force=True)

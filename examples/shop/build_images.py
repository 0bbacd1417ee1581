"""Builds shop:1, shop:2 and shop:3 from the Dockerfile without a registry, for `make example-images`."""

import contextlib
import sys
from pathlib import Path

from pytest_swarm.cluster.images.building import Build, BuildFailed, build_image
from pytest_swarm.cluster.images.python_base import ensure_python_image
from pytest_swarm.runtime.host.engine_client import connect_host
from pytest_swarm.runtime.host.entry_point import CommandError, run_command
from pytest_swarm.runtime.progress import Progress

SHOP = Path(__file__).parent


def build_releases(progress: Progress) -> int:
    with contextlib.closing(connect_host()) as client:
        base = ensure_python_image(client, progress=progress)
        for release in ("1", "2", "3"):
            build = Build(SHOP, args={"BASE": base, "RELEASE": release})
            try:
                build_image(f"shop:{release}", build, client, progress).tag("shop", release)
            except BuildFailed as error:
                raise CommandError(str(error)) from None
    return 0


if __name__ == "__main__":
    progress = Progress.on_standard_error()
    sys.exit(run_command(lambda: build_releases(progress), progress))

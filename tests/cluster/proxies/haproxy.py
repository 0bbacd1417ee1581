"""An image of the nodes' haproxy, for `docker import`. Run inside the node image, this module packs it."""

from __future__ import annotations

import gzip
import hashlib
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from workloads.blocking.root_file_system import shared_libraries, write_archive

if TYPE_CHECKING:
    import docker

PROGRAM = Path("/usr/sbin/haproxy")
SOURCES = ("workloads/blocking/root_file_system.py", "tests/cluster/proxies/haproxy.py")


def ensure_haproxy(client: docker.DockerClient, node_image: str, cache: Path, labels: dict[str, str]) -> Path:
    """The cached archive, built from the node image if it is missing."""
    from pytest_swarm.cluster.images.sample_service import PACKED, pack
    from pytest_swarm.sources import ROOT

    archive = cache / f"proxy-haproxy-{hashlib.sha256(node_image.encode()).hexdigest()[:16]}.tar.gz"
    if not archive.exists():
        files = {name: (ROOT / name).read_bytes() for name in SOURCES}
        packed = pack(client, node_image, ["python3", "-m", "tests.cluster.proxies.haproxy", PACKED], files, labels)
        partial = archive.with_suffix(".partial")
        partial.write_bytes(gzip.compress(packed, mtime=0))
        partial.rename(archive)
    return archive


if __name__ == "__main__":
    paths = [PROGRAM, *shared_libraries(PROGRAM)]
    write_archive(
        Path(sys.argv[1]), {str(path).lstrip("/"): (path.read_bytes(), 0o755) for path in paths}, {"tmp": 0o1777}
    )

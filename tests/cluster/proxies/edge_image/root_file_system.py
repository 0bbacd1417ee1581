"""Packs the edge image: nginx from its Debian package, its libraries, and its configuration.

Run it as root in a Debian system that can reach its mirror, as `tests/cluster/proxies/edge.py` does:

    python3 -m tests.cluster.proxies.edge_image.root_file_system image.tar

The package is extracted, not installed, because its install scripts would start a server.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from workloads.blocking.root_file_system import Contents, with_libraries, write_archive

PACKAGE = "nginx"
PROGRAM = "usr/sbin/nginx"
SHELL = Path("/bin/dash")
DOWNLOAD_SECONDS = 120

# nginx looks its user up by name.
USERS = "root:x:0:0::/:/bin/sh\nwww-data:x:33:33::/:/bin/sh\n"
GROUPS = "root:x:0:\nwww-data:x:33:\n"
DIRECTORIES = {"tmp": 0o1777}


def unpacked(directory: Path) -> Path:
    """Download and extract the package, and return the directory with its files."""
    _run(["apt-get", "--quiet", "update"])
    _run(["apt-get", "--quiet", "download", PACKAGE], directory)
    (package,) = directory.glob(f"{PACKAGE}_*.deb")
    _run(["dpkg-deb", "--extract", str(package), str(directory / "files")])
    return directory / "files"


def collect(files: Path, sources: Path) -> Contents:
    return {
        "edge": ((sources / "start").read_bytes(), 0o755),
        "etc/nginx.conf": ((sources / "nginx.conf").read_bytes(), 0o644),
        "etc/passwd": (USERS.encode(), 0o644),
        "etc/group": (GROUPS.encode(), 0o644),
        **with_libraries({PROGRAM: files / PROGRAM, "bin/sh": SHELL}),
    }


def _run(command: list[str], directory: Path | None = None) -> None:
    subprocess.run(command, cwd=directory, stdout=subprocess.DEVNULL, check=True, timeout=DOWNLOAD_SECONDS)


if __name__ == "__main__":
    os.umask(0o022)
    write_archive(Path(sys.argv[1]), collect(unpacked(Path.cwd()), Path(__file__).parent), DIRECTORIES)

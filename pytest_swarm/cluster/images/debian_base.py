"""Bootstraps a Debian root file system locally, for hosts that can reach a package mirror but no registry.

The result has the same packages as `node_image/Dockerfile`, so nodes behave the same with either base.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence

from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.program import run_program

SUITE = "trixie"
BOOTSTRAP_SECONDS = 900.0
INSTALL_SECONDS = 300.0
CHUNK_BYTES = 1 << 20

# Debian's slim image omits these too.
EXCLUDED_PATHS = ("/usr/share/doc/*", "/usr/share/info/*", "/usr/share/locale/*", "/usr/share/man/*")


class BootstrapError(Exception):
    """The root file system could not be built. The message is one line."""


def stream_root_file_system(packages: Sequence[str], progress: Callable[[str], None]) -> Iterator[bytes]:
    """Stream the tar archive of a minimal Debian with these packages as mmdebstrap writes it."""
    _require_mmdebstrap(progress)
    options = [f"--include={','.join(packages)}", *(f"--dpkgopt=path-exclude={path}" for path in EXCLUDED_PATHS)]
    command = ["mmdebstrap", "--variant=minbase", *options, SUITE, "-", *host_mirrors()]
    # stderr goes to a file: an unread pipe would block mmdebstrap once it is full.
    with tempfile.TemporaryFile() as messages:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=messages)
        watchdog = threading.Timer(BOOTSTRAP_SECONDS, process.kill)
        watchdog.start()
        try:
            assert process.stdout is not None
            while chunk := process.stdout.read(CHUNK_BYTES):
                yield chunk
            if process.wait() != 0:
                messages.seek(0)
                raise BootstrapError(f"mmdebstrap failed: {failure_line(messages.read())}")
        finally:
            watchdog.cancel()
            process.kill()
            process.wait()


def can_bootstrap() -> bool:
    """Whether mmdebstrap is installed, or this user can install it."""
    return bool(shutil.which("mmdebstrap") or (shutil.which("apt-get") and os.geteuid() == 0))


def _require_mmdebstrap(progress: Callable[[str], None]) -> None:
    if shutil.which("mmdebstrap"):
        return
    progress("installing mmdebstrap")
    environment = os.environ | {"DEBIAN_FRONTEND": "noninteractive"}
    install = ["apt-get", "install", "--yes", "--no-install-recommends", "mmdebstrap", "debian-archive-keyring"]
    for command in (["apt-get", "update"], install):
        try:
            result = run_program(command, INSTALL_SECONDS, environment)
        except subprocess.TimeoutExpired:
            raise BootstrapError(f"{' '.join(command[:2])} timed out after {INSTALL_SECONDS:.0f} s") from None
        if result.returncode != 0:
            raise BootstrapError(f"{' '.join(command)} failed: {failure_line(result.stderr)}")


def host_mirrors() -> list[str]:
    """Return the host's Debian mirror, which is known to be reachable. If the list is empty, mmdebstrap chooses."""
    if shutil.which("apt-get") is None:
        return []
    # Query apt instead of parsing its sources, which have several formats.
    command = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Created-By: Packages"]
    mirrors = map(str.strip, run_program(command, INSTALL_SECONDS).stdout.decode().splitlines())
    return [mirror for mirror in mirrors if mirror.rstrip("/").endswith("/debian")][:1]

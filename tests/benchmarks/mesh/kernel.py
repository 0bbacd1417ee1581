"""A Linux kernel that runs as a process, with all that Docker's swarm mode needs: built once, from Debian's source.

`kernel.config` has its options. See User-Mode Linux: https://docs.kernel.org/virt/uml/user_mode_linux_howto_v2.html
"""

from __future__ import annotations

import hashlib
import inspect
import os
import re
import shutil
import subprocess
import tarfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from pytest_swarm.cluster.images.debian_base import host_mirrors
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.folders import cache_directory, staging_folder
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.one_line import failure_line

OPTIONS = Path(__file__).with_name("kernel.config")
NEEDED = {
    "gcc": "gcc",
    "make": "make",
    "bc": "bc",
    "flex": "flex",
    "bison": "bison",
    "xz": "xz-utils",
    "apt-get": "apt",
}
"""Commands, and the packages that have them."""
KEYS = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
MIRROR = "http://deb.debian.org/debian"
SUITE = "sid"
"""Older suites lack Linux 6.19, which User-Mode Linux needs for fast processes and for two CPUs."""
APT = """
Dir::Etc::sourcelist "{folder}/sources.list";
Dir::Etc::sourceparts "/dev/null";
Dir::State::lists "{folder}/lists";
Dir::Cache "{folder}";
APT::Sandbox::User "";
Acquire::Languages "none";
"""
LEFT_OUT = re.compile("Documentation/.*/|drivers/gpu/drm/amd/include/asic_reg/|tools/testing/")
"""Half of the source, which takes as long to unpack as to compile a tenth of the kernel."""
STEP_SECONDS = 3600


class NoKernel(ExpectedError):
    """The kernel could not be built; the message is one line."""


def ensure_kernel(progress: Callable[[str], None]) -> Path:
    """Return the kernel's executable. Building a missing one takes ten minutes on two CPUs."""
    made_of = OPTIONS.read_bytes() + inspect.getsource(_build).encode()
    target = cache_directory() / f"linux-{hashlib.sha256(made_of).hexdigest()[:16]}"
    if target.exists():
        return target
    _require_tools()
    with staging_folder(Owner.current(), cache_directory()) as draft:
        progress("downloading Linux from Debian")
        archive = _download(draft)
        progress("building a kernel that runs as a process: about ten minutes, only this once")
        _build(draft, archive).rename(target)
    return target


def _require_tools() -> None:
    missing = [command for command in NEEDED if not shutil.which(command)]
    if not KEYS.exists():
        missing.append("debian-archive-keyring")
    if missing:
        raise NoKernel(f"to build a kernel, install {', '.join(missing)} (apt-get install {' '.join(missing)})")


def _download(folder: Path) -> Path:
    """The source as Debian's newest package has it. The lists and settings of this machine's apt stay as they are."""
    for name in ("lists/partial", "archives/partial"):
        (folder / name).mkdir(parents=True)
    mirror = next(iter(host_mirrors()), MIRROR)
    (folder / "sources.list").write_text(f"deb [signed-by={KEYS}] {mirror} {SUITE} main\n")
    (folder / "apt.conf").write_text(APT.format(folder=folder))
    settings = {**os.environ, "APT_CONFIG": str(folder / "apt.conf")}
    _run(["apt-get", "update"], folder, settings)
    names = re.findall(
        r"^linux-source-([\d.]+) ", _run(["apt-cache", "search", "linux-source"], folder, settings), re.M
    )
    newest = max(names, key=lambda name: [int(part) for part in name.split(".")])
    _run(["apt-get", "download", f"linux-source-{newest}"], folder, settings)
    (package,) = folder.glob("linux-source-*.deb")
    _run(["dpkg-deb", "--extract", package.name, "package"], folder, settings)
    package.unlink()
    (archive,) = folder.glob("package/usr/src/linux-source-*.tar.xz")
    return archive


def _build(folder: Path, archive: Path) -> Path:
    source = folder / "source"
    with tarfile.open(archive) as packed:
        packed.extraction_filter = getattr(tarfile, "tar_filter", None)  # Debian 12's Python has no filters
        for member in packed:
            member.name = member.name.partition("/")[2]
            if member.name and not LEFT_OUT.match(member.name):
                packed.extract(member, source)
    # Those are for another make, which may have started this.
    settings = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")}
    for command in (
        ["make", "ARCH=um", "defconfig"],
        ["scripts/kconfig/merge_config.sh", "-m", "-O", ".", ".config", str(OPTIONS)],
        ["make", "ARCH=um", "olddefconfig"],
        ["make", "ARCH=um", f"--jobs={os.cpu_count()}", "linux"],
        ["strip", "linux"],
    ):
        _run(command, source, settings)
    return source / "linux"


def _run(command: Sequence[str], folder: Path, settings: Mapping[str, str]) -> str:
    """What the command prints."""
    done = subprocess.run(
        command,
        cwd=folder,
        env=settings,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=STEP_SECONDS,
        check=False,
    )
    if done.returncode != 0:
        errors = [line for line in done.stderr.splitlines() if b"error:" in line]
        raise NoKernel(f"{' '.join(command[:3])} failed: {failure_line(next(iter(errors), done.stderr))}")
    return done.stdout.decode(errors="replace")

"""Runs a command on a kernel that has IPVS, and so Docker's routing mesh, whatever this machine's kernel has.

python -m tests.benchmarks.mesh.guest [--without-ipvs] FOLDER COMMAND...

The command sees this machine's files at their usual paths, and an engine with the images of the nodes. Only its
writes to the folder persist. It has no external network.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

import psutil

from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.entry_point import run_command
from pytest_swarm.runtime.host.folders import cache_directory, staging_folder
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.progress import Progress
from tests.benchmarks.mesh.disk import ensure_disk
from tests.benchmarks.mesh.kernel import ensure_kernel

INIT = Path(__file__).with_name("init.sh")
SETTINGS = ("HOME", "PATH", "LANG", "XDG_CACHE_HOME")
"""The environment variables that the command inherits."""
LOAD = "SWARM_HOST_LOAD"
"""The variable that names a file with the host's load average, which the guest's own does not reflect."""
KERNEL = "kernel"
"""The file in the folder that has the version of the guest's kernel."""
WITHOUT_IPVS = "--without-ipvs"
IPVS_INITIALIZERS = "ip_vs_init,ip_vs_rr_init,ip_vs_wrr_init,ip_vs_lc_init,ip_vs_sh_init,ipvs_mt_init"
"""Without these functions, the same kernel has no IPVS."""
POWER_OFF = b"sysrq: Power Off"
MAX_MEMORY = 4 << 30
DIE_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")
"""The guest must not outlive this program, however that ends."""
TIMEOUT_SECONDS = 6 * 3600
STOP_SECONDS = 20
POLL_SECONDS = 0.2


class GuestError(ExpectedError):
    """The guest cannot run; the message is one line."""


def run(folder: Path, command: Sequence[str], progress: Progress, *, has_ipvs: bool = True) -> int:
    """Run the command in a guest of its own, print what it prints, and return its status."""
    linux = ensure_kernel(progress)
    folder = folder.resolve()
    folder.mkdir(parents=True, exist_ok=True)
    disk = ensure_disk(progress)
    with staging_folder(Owner.current(), cache_directory()) as draft:
        (folder / "command").write_text(_script(folder, command))
        (folder / "output").write_bytes(b"")
        (folder / "status").unlink(missing_ok=True)
        memory = min(MAX_MEMORY, psutil.virtual_memory().total // 2) >> 20
        settings = {
            "mem": f"{memory}M",
            "ncpus": str(min(2, os.cpu_count() or 1)),
            "seccomp": "on",
            "ubd0": f"{draft / 'changes'},{disk}",
            "root": "/dev/root",
            "rootfstype": "hostfs",
            "init": str(INIT),
            "GUEST": str(folder),
            "uml_dir": str(draft),
            "con": "null",
            "con0": "null,fd:1",
        }
        if not has_ipvs:
            settings["initcall_blacklist"] = IPVS_INITIALIZERS
        progress(f"booting a kernel {'with' if has_ipvs else 'without'} IPVS")
        with (folder / "console").open("wb") as console:
            # Its root is this machine's, with /proc and /sys: only the folder is mounted for writing.
            words = [
                *DIE_WITH_PARENT,
                str(linux),
                *(f"{name}={value}" for name, value in settings.items()),
                "ro",
                "quiet",
            ]
            guest = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=console, stderr=console)
            try:
                _follow(guest, folder)
            finally:
                _stop(guest)
        with contextlib.suppress(OSError, ValueError):
            return int((folder / "status").read_text())
    console_output = (folder / "console").read_bytes().partition(POWER_OFF)[0]
    raise GuestError(f"the guest ended too early: {failure_line(console_output)} (see {folder / 'console'})")


def _script(folder: Path, command: Sequence[str]) -> str:
    exports = {name: os.environ[name] for name in SETTINGS if name in os.environ} | {LOAD: str(folder / "load")}
    return "\n".join(
        [
            *(f"export {name}={shlex.quote(value)}" for name, value in exports.items()),
            f"cd {shlex.quote(os.getcwd())}",
            f"uname -r > {shlex.quote(str(folder / KERNEL))}",
            f"exec {shlex.join(command)}",
            "",
        ]
    )


def _follow(guest: subprocess.Popen[bytes], folder: Path) -> None:
    """Print the command's output until the guest ends."""
    end = time.monotonic() + TIMEOUT_SECONDS
    with (folder / "output").open("rb") as output:
        while True:
            has_ended = guest.poll() is not None
            # Write and rename, so that the guest never reads an empty file.
            (folder / "load.draft").write_text(f"{os.getloadavg()[0]:.1f}")
            (folder / "load.draft").rename(folder / "load")
            sys.stdout.buffer.write(output.read())
            sys.stdout.flush()
            if has_ended:
                return
            if time.monotonic() > end:
                raise GuestError(f"the command took longer than {TIMEOUT_SECONDS / 3600:g} hours")
            time.sleep(POLL_SECONDS)


def _stop(guest: subprocess.Popen[bytes]) -> None:
    if guest.poll() is None:
        guest.terminate()
        try:
            guest.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            guest.kill()
            guest.wait()


def main(arguments: Sequence[str]) -> int:
    """Entry point of the command."""
    progress = Progress.on_standard_error()
    has_ipvs = arguments[0] != WITHOUT_IPVS
    folder, *command = arguments if has_ipvs else arguments[1:]
    return run_command(lambda: run(Path(folder), command, progress, has_ipvs=has_ipvs), progress)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

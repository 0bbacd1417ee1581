"""Python packages for containers: fetched by pip for the nodes' Python, in the versions this release was tested with.

A newer release of a dependency can break a cluster, so none is ever installed untested: `locked_versions.txt` names the
version of every package, the indirect ones too.

An environment need not have pip: those that uv makes have none. Then it comes out of Python itself, for this once.
"""

from __future__ import annotations

import contextlib
import hashlib
import importlib.util
import os
import platform
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from packaging.requirements import Requirement

from pytest_swarm.host.folders import cache_directory, draft_folder
from pytest_swarm.host.ownership import Owner
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.one_line import cause_in
from pytest_swarm.runtime.program import run_program

# Debian trixie's Python, which is not the one that runs pytest.
NODE_PYTHON = "3.13"
LOCKED_VERSIONS = Path(__file__).with_name("locked_versions.txt")

# Published as source only. It is pure Python, so a wheel built by any Python serves the node's.
SOURCE_ONLY = frozenset({"pysyncobj"})
WHEEL_MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
DOWNLOAD_SECONDS = 600.0


class DownloadError(ExpectedError):
    """pip could not fetch the packages; the message is one line."""


def kept_package(
    name: str,
    progress: Callable[[str], None],
    what: str,
    finish: Callable[[Path], None] = lambda folder: None,
) -> Path:
    """The cache's folder with a package and all it needs, fetched when a version has changed.

    `what` is what people call it, and `finish` completes it. Raises DownloadError.
    """
    key = hashlib.sha256(LOCKED_VERSIONS.read_bytes() + f"{NODE_PYTHON} {platform.machine()}".encode()).hexdigest()[:16]
    target = cache_directory() / f"{name}-{key}"
    if not target.exists():
        progress(f"downloading {what}")
        # Filled under another name and renamed at the end: a half-filled folder is never taken for a good one.
        with draft_folder(Owner.current(), cache_directory()) as draft:
            download([name], platform.machine(), draft / "packages")
            finish(draft / "packages")
            try:
                (draft / "packages").rename(target)
            except OSError:  # another process was faster, and its folder is as good as ours
                if not target.exists():
                    raise
    return target


def download(requirements: Sequence[str], machine: str, target: Path) -> None:
    """Put these packages and all they need into a folder; `machine` is an architecture as Docker or Python names it.

    Raises DownloadError.
    """
    machine = WHEEL_MACHINES.get(machine, machine)
    with _python_with_pip() as python, tempfile.TemporaryDirectory() as wheels:
        pip = [python, "-m", "pip", "--quiet", "--no-input", "--disable-pip-version-check"]
        source_only = [line for line in requirements if Requirement(line).name.lower() in SOURCE_ONLY]
        if source_only:
            _run([*pip, "wheel", "--no-deps", f"--wheel-dir={wheels}", f"--constraint={LOCKED_VERSIONS}", *source_only])
        install = [*pip, "install", f"--target={target}", f"--find-links={wheels}", f"--python-version={NODE_PYTHON}"]
        install += ["--implementation=cp", "--only-binary=:all:", "--no-compile", f"--constraint={LOCKED_VERSIONS}"]
        # pip takes a platform literally, so each generation of wheels has to be named.
        install += [f"--platform=manylinux{version}_{machine}" for version in ("_2_28", "_2_17", "2014")]
        _run([*install, *requirements])


@contextlib.contextmanager
def _python_with_pip() -> Iterator[str]:
    if importlib.util.find_spec("pip") is not None:
        yield sys.executable
        return
    with tempfile.TemporaryDirectory() as directory:
        if run_program([sys.executable, "-m", "venv", directory], DOWNLOAD_SECONDS).returncode != 0:
            raise DownloadError(
                f"{sys.executable} has neither pip nor ensurepip: install pip into its environment, or python3-venv"
            )
        yield str(Path(directory) / "bin" / "python")


def _run(command: list[str]) -> None:
    # pip builds a package from source in an environment of its own, which only these settings reach: the second one
    # does so before version 25.3.
    environment = os.environ | dict.fromkeys(("PIP_BUILD_CONSTRAINT", "PIP_CONSTRAINT"), str(LOCKED_VERSIONS))
    try:
        result = run_program(command, DOWNLOAD_SECONDS, environment)
    except subprocess.TimeoutExpired:
        raise DownloadError(f"pip did not fetch the packages within {DOWNLOAD_SECONDS:.0f} s") from None
    if result.returncode != 0:
        raise DownloadError(f"pip could not fetch the packages: {cause_in(result.stderr)}")

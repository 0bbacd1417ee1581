"""Downloads Python packages for the nodes' Python, in the versions that this release was tested with.

An untested release of a dependency can break a cluster, so `locked_versions.txt` pins every package, including
transitive dependencies. Only the packages of a user's Locust file have the user's versions.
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
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from packaging.requirements import Requirement
from packaging.tags import compatible_tags, cpython_tags

from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.folders import cache_directory, staging_folder
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.program import run_program

# Debian trixie's Python, which may differ from the one that runs pytest.
NODE_PYTHON = "3.13"
LOCKED_VERSIONS = Path(__file__).with_name("locked_versions.txt")

# These have no wheels. They are pure Python, so a wheel built by any Python works on the nodes.
SOURCE_ONLY = frozenset({"pysyncobj"})
WHEEL_MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
DOWNLOAD_SECONDS = 600.0
_NODE_GLIBC_MINOR = 41
_WHEELS_KEPT = 50
_WHEEL_IN_USE_SECONDS = 3600.0
_PIP = ("-m", "pip", "--quiet", "--no-input", "--disable-pip-version-check")


class DownloadError(ExpectedError):
    """pip could not fetch the packages. The message is one line."""


def cached_package(name: str, progress: Callable[[str], None], what: str, system: str = "Linux") -> Path:
    """Return the cached folder with a package for `system` on this machine's CPU. Raises DownloadError.

    When a locked version has changed, download the package, shown as `what`.
    """
    variant = f"{NODE_PYTHON} {system} {platform.machine()}"
    key = hashlib.sha256(LOCKED_VERSIONS.read_bytes() + variant.encode()).hexdigest()[:16]
    target = cache_directory() / f"{name}-{key}"
    if not target.exists():
        progress(f"downloading {what}")
        with _staged(target) as draft:
            download([name], platform.machine(), draft, system)
    return target


def cached_wheel(requirement: str, machine: str, progress: Callable[[str], None]) -> Path:
    """Return the cached folder with one package for the nodes, without its dependencies. Raises DownloadError."""
    key = hashlib.sha256(f"{requirement} {NODE_PYTHON} {machine}".encode()).hexdigest()[:16]
    target = cache_directory() / f"wheel-{key}"
    try:
        os.utime(target)  # marks it as in use
    except FileNotFoundError:
        progress(f"downloading {requirement} for the load's container")
        with _staged(target) as draft, _python_with_pip() as python:
            install = _install_arguments(draft, _node_platforms(machine))
            _run([python, *_PIP, *install, "--no-deps", "--retries=1", requirement], is_locked=False)
        _remove_old_wheels()
    return target


def node_tags(machine: str) -> set[str]:
    """Return the tags of the wheels that work on the nodes."""
    version = tuple(map(int, NODE_PYTHON.split(".")))
    abi = f"cp{NODE_PYTHON.replace('.', '')}"
    platforms = _node_platforms(machine)
    return {str(tag) for tag in (*cpython_tags(version, [abi], platforms), *compatible_tags(version, abi, platforms))}


def node_markers(machine: str) -> dict[str, str]:
    """Return the environment markers in which the nodes may differ from this machine."""
    return {
        "python_version": NODE_PYTHON,
        "python_full_version": f"{NODE_PYTHON}.0",
        "sys_platform": "linux",
        "platform_system": "Linux",
        "platform_machine": WHEEL_MACHINES.get(machine, machine),
    }


def download(requirements: Sequence[str], machine: str, target: Path, system: str = "Linux") -> None:
    """Install packages and their dependencies into `target`, for `machine` (amd64 or x86_64). Raises DownloadError."""
    with _python_with_pip() as python, tempfile.TemporaryDirectory() as wheels:
        pip = [python, *_PIP]
        if source_only := [line for line in requirements if Requirement(line).name.lower() in SOURCE_ONLY]:
            _run([*pip, "wheel", "--no-deps", f"--wheel-dir={wheels}", f"--constraint={LOCKED_VERSIONS}", *source_only])
        install = _install_arguments(target, _platform_tags(system, machine))
        _run([*pip, *install, f"--find-links={wheels}", f"--constraint={LOCKED_VERSIONS}", *requirements])


@contextlib.contextmanager
def _staged(target: Path) -> Iterator[Path]:
    """Yield a path to fill, and rename it, so that an incomplete folder is never mistaken for a complete one."""
    with staging_folder(Owner.current(), cache_directory()) as draft:
        yield draft / "packages"
        try:
            (draft / "packages").rename(target)
        except OSError:  # another process finished the same download first
            if not target.exists():
                raise


def _remove_old_wheels() -> None:
    # A folder vanishes if another process is doing the same.
    with staging_folder(Owner.current(), cache_directory()) as trash, contextlib.suppress(FileNotFoundError):
        for folder in sorted(cache_directory().glob("wheel-*"), key=os.path.getmtime)[:-_WHEELS_KEPT]:
            if time.time() - folder.stat().st_mtime > _WHEEL_IN_USE_SECONDS:
                folder.rename(trash / folder.name)


def _install_arguments(target: Path, platforms: Sequence[str]) -> list[str]:
    python = [f"--python-version={NODE_PYTHON}", "--implementation=cp", *(f"--platform={tag}" for tag in platforms)]
    return ["install", f"--target={target}", *python, "--only-binary=:all:", "--no-compile"]


def _node_platforms(machine: str) -> list[str]:
    versions = [*(f"_2_{minor}" for minor in range(_NODE_GLIBC_MINOR, 4, -1)), "2014", "2010", "1"]
    return [f"manylinux{version}_{WHEEL_MACHINES.get(machine, machine)}" for version in versions]


def _platform_tags(system: str, machine: str) -> list[str]:
    if system == "Darwin":
        return [f"macosx_13_0_{machine}"]
    # pip adds the older versions of macOS, but not those of manylinux.
    return [f"manylinux{version}_{WHEEL_MACHINES.get(machine, machine)}" for version in ("_2_28", "_2_17", "2014")]


@contextlib.contextmanager
def _python_with_pip() -> Iterator[str]:
    """Yield this Python, or a temporary virtual environment if it lacks pip, as environments created by uv do."""
    if importlib.util.find_spec("pip") is not None:
        yield sys.executable
        return
    with tempfile.TemporaryDirectory() as directory:
        if run_program([sys.executable, "-m", "venv", directory], DOWNLOAD_SECONDS).returncode != 0:
            raise DownloadError(
                f"{sys.executable} has neither pip nor ensurepip: install pip into its environment, or python3-venv"
            )
        yield str(Path(directory) / "bin" / "python")


def _run(command: list[str], *, is_locked: bool = True) -> None:
    # Only environment variables reach pip's isolated builds. Before pip 25.3, that is PIP_CONSTRAINT.
    # pip splits them at spaces, which a URL does not have.
    environment = os.environ | dict.fromkeys(("PIP_BUILD_CONSTRAINT", "PIP_CONSTRAINT"), LOCKED_VERSIONS.as_uri())
    try:
        result = run_program(command, DOWNLOAD_SECONDS, environment if is_locked else None)
    except subprocess.TimeoutExpired:
        raise DownloadError(f"pip timed out after {DOWNLOAD_SECONDS:.0f} s") from None
    if result.returncode != 0:
        raise DownloadError(f"pip could not fetch the packages: {failure_line(result.stderr)}")

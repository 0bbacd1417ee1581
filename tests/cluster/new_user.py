"""Installs the built wheel outside the checkout, and runs pytest there as a user who is not root."""

from __future__ import annotations

import dataclasses
import json
import os
import pwd
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from tests.manual.documents import CHECKOUT

SOCKET = Path("/var/run/docker.sock")
INSTALL_SECONDS = 300.0
RUN_SECONDS = 400.0


@dataclasses.dataclass(frozen=True)
class Project:
    """A folder with tests, the Python that has the wheel, and the user who runs it."""

    directory: Path
    python: Path
    user: Mapping[str, Any]
    """Arguments for subprocess; empty if this process is not root either."""

    def pytest(self, *arguments: str, timeout: float = RUN_SECONDS) -> subprocess.CompletedProcess[str]:
        return self._run([str(self.python), "-m", "pytest", *arguments], timeout)

    def shell(self, command: str, typed: str = "") -> subprocess.CompletedProcess[str]:
        """Run a command line with the virtual environment activated, and with `typed` as its input."""
        activate = shlex.quote(str(self.python.with_name("activate")))
        return self._run(["bash", "-c", f"source {activate} && {command}"], RUN_SECONDS, typed)

    def _run(self, command: list[str], timeout: float, typed: str | None = None) -> subprocess.CompletedProcess[str]:
        # Like a user's shell: without the outer session's settings, except for the Docker version.
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("SWARM_", "PYTEST_"))}
        environment["SWARM_DOCKER_VERSION"] = os.environ.get("SWARM_DOCKER_VERSION", "")
        environment["HOME"] = str(self.directory.parent)
        environment.pop("XDG_CACHE_HOME", None)
        environment.pop("DOCKER_CONFIG", None)
        return subprocess.run(
            command,
            cwd=self.directory,
            env=environment,
            input=typed,
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
            **self.user,
        )

    def runs(self) -> list[dict[str, Any]]:
        """The report's summary of each load."""
        summary = json.loads((self.directory / "report" / "summary.json").read_text())
        runs: list[dict[str, Any]] = summary["runs"]
        return runs


def unprivileged_user() -> dict[str, Any]:
    """The user `nobody`, in the group of the engine's socket; or the current user, if that is not root."""
    if os.getuid() != 0:
        return {}
    nobody = pwd.getpwnam("nobody")
    return {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": [SOCKET.stat().st_gid]}


def chown_to(user: Mapping[str, Any], home: Path, *folders: Path) -> None:
    for path in (home, *(path for folder in folders for path in (folder, *folder.rglob("*")))):
        os.chown(path, user["user"], user["group"])


def install_wheel(root: Path, user: Mapping[str, Any]) -> Path:
    """Build the wheel and install it into a new environment."""
    uv, wheels, environment = Path(sys.executable).with_name("uv"), root / "wheels", root / "environment"
    # Use this environment's build backend, to avoid creating an isolated build environment.
    build = ("build", "--quiet", "--wheel", "--no-build-isolation", "--python", sys.executable)
    call([str(uv), *build, "--out-dir", str(wheels), str(CHECKOUT)])
    call([str(uv), "venv", "--quiet", "--python", python_for(user), str(environment)])
    python = environment / "bin" / "python"
    assert subprocess.run([python, "-c", "import pip"], capture_output=True, check=False).returncode != 0
    (wheel,) = wheels.glob("*.whl")
    # Copy the files, because links may point into a cache that other users cannot read.
    call([str(uv), "pip", "install", "--quiet", "--link-mode=copy", "--python", str(python), str(wheel)])
    return python


def python_for(user: Mapping[str, Any]) -> str:
    """A Python that this user can run: the current one may be in an inaccessible home directory."""
    check = "import sys; sys.exit(sys.version_info < (3, 11))"
    for candidate in (sys.executable, "/usr/bin/python3", "/usr/local/bin/python3"):
        path = os.path.realpath(candidate)
        try:
            if subprocess.run([path, "-c", check], capture_output=True, check=False, **user).returncode == 0:
                return path
        except OSError:
            continue
    pytest.skip("no Python 3.11 or newer is accessible to a user other than root")


def call(command: Sequence[str]) -> None:
    result = subprocess.run(command, capture_output=True, text=True, timeout=INSTALL_SECONDS, check=False)
    assert result.returncode == 0, result.stdout + result.stderr

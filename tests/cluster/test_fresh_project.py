"""A new user's project, written from the README alone, with the built wheel in its own virtual environment.

The user is not root, only in the group `docker`. uv created the environment, so it has no pip. The project has its own
packages called `orchestrator` and `workloads`, like folders of this repository.

Its images come from all three sources: an archive, a Dockerfile and the local engine. The load is its own Locust file.
Its test passes with a lossless service and fails with a lossy one, and the report shows what was lost.
"""

from __future__ import annotations

import dataclasses
import json
import os
import pwd
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm.cluster.images.sample_service import PACKED, pack
from pytest_swarm.runtime.host.ownership import LABEL, Owner
from tests.archives import extract

if TYPE_CHECKING:
    import docker

pytestmark = pytest.mark.cluster

CHECKOUT = Path(__file__).parents[2]
PACKAGES = ("pytest_swarm", "orchestrator", "workloads")
SOCKET = Path("/var/run/docker.sock")
SOURCES = Path(__file__).with_name("fresh_project")
PACKER = CHECKOUT / "workloads" / "blocking" / "root_file_system.py"
LOCAL_IMAGE = "fresh-project-shop:bad"
INSTALL_SECONDS = 300.0
RUN_SECONDS = 400.0


@dataclasses.dataclass(frozen=True)
class Project:
    """A folder with tests, the Python that has the wheel, and the user who runs it."""

    directory: Path
    python: Path
    user: Mapping[str, Any]
    """Arguments for subprocess; empty if this process is not root either."""

    def pytest(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [str(self.python), "-m", "pytest", "--swarm-nodes=2", "--swarm-report-dir=report", *arguments]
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
            capture_output=True,
            text=True,
            timeout=RUN_SECONDS,
            check=False,
            **self.user,
        )

    def runs(self) -> list[dict[str, Any]]:
        """The report's summary of each load."""
        summary = json.loads((self.directory / "report" / "summary.json").read_text())
        runs: list[dict[str, Any]] = summary["runs"]
        return runs


@pytest.fixture(scope="module")
def project(swarm_host: docker.DockerClient, swarm_node_image: str) -> Iterator[Project]:
    # Other users cannot access pytest's own temporary folder.
    with tempfile.TemporaryDirectory(prefix="fresh-project-") as folder, ThreadPoolExecutor(1) as pool:
        root = Path(folder)
        user = unprivileged_user()
        python = pool.submit(install_wheel, root, user)
        try:
            make_images(swarm_host, swarm_node_image, root / "shop")
            for name in PACKAGES[1:]:
                (root / "shop" / name).mkdir()
                (root / "shop" / name / "__init__.py").write_text('"""The shop\'s own."""\n')
            if user:
                chown_to(user, root, root / "shop")
            yield Project(root / "shop", python.result(), user)
        finally:
            remove_image(swarm_host)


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


def make_images(host: docker.DockerClient, debian: str, directory: Path) -> None:
    """Version 1 as an archive, version 2 as a folder with a Dockerfile, the bad one in the local engine."""
    shutil.copytree(SOURCES, directory)
    # Only what the shop imports: a whole Python would take most of this test's time.
    command = ["python3", "-I", f"/tmp/{PACKER.name}", "/tmp/shop.py", PACKED]
    files = {PACKER.name: PACKER.read_bytes(), "shop.py": (SOURCES / "shop.py").read_bytes(), "version": b""}
    python = pack(host, debian, command, files, Owner.current().labels)
    (directory / "second" / "python.tar").write_bytes(python)
    (directory / "second" / "shop").write_bytes((SOURCES / "shop.py").read_bytes())
    (directory / "second" / "shop").chmod(0o755)
    shutil.copytree(directory / "second", directory / "bad")
    for folder, version in (("second", "2"), ("bad", "bad")):
        (directory / folder / "version").write_text(version)

    root = directory.with_name("first")  # beside the project, or its pytest would find the tests of Python itself
    extract(python, root)
    shutil.copy(directory / "second" / "shop", root)
    (root / "version").write_text("1")
    with tarfile.open(directory / "shop-1.tar.gz", "w:gz", compresslevel=1) as archive:
        archive.add(root, "/")
    host.images.build(path=str(directory / "bad"), tag=LOCAL_IMAGE, labels={LABEL: "service-image"}, rm=True)


def remove_image(host: docker.DockerClient) -> None:
    from docker.errors import ImageNotFound

    try:
        host.images.remove(LOCAL_IMAGE, force=True)
    except ImageNotFound:  # its build failed, which the test reports
        return


def call(command: Sequence[str]) -> None:
    result = subprocess.run(command, capture_output=True, text=True, timeout=INSTALL_SECONDS, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.weekly
def test_a_good_update_passes(project: Project) -> None:
    result = project.pytest("-k", "test_update_loses_nothing[2]")

    assert result.returncode == pytest.ExitCode.OK, result.stdout + result.stderr
    (run,) = project.runs()
    assert (run["lost"], run["valid"]) == (0, True)
    assert run["sent"] > 100


def test_a_bad_update_fails_and_the_report_names_the_loss(project: Project) -> None:
    result = project.pytest("-k", "test_update_loses_nothing[bad]")

    assert result.returncode == pytest.ExitCode.TESTS_FAILED, result.stdout + result.stderr
    assert "the loss budget is broken: lost: allowed 0, seen" in result.stdout
    (run,) = project.runs()
    classes = run["classes"]
    assert classes["http-error"] > 0
    assert classes["closed-early"] > 0
    assert run["lost"] == classes["http-error"] + classes["closed-early"]
    page = (project.directory / "report" / "report.html").read_text()
    assert "FAILED" in page
    assert f"{run['lost']} of {run['sent']} lost" in page
    assert "status 500 after " in page

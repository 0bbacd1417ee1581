"""A new user's project, written from the manual alone, with the built wheel in its own virtual environment.

The user is not root, only in the group `docker`. uv created the environment, so it has no pip. The project has its own
packages called `orchestrator` and `workloads`, like folders of this repository.

Its images come from all three sources: an archive, a Dockerfile and the local engine, whose image no fixture lists.
The load is its own Locust file. Its test passes with a lossless service and fails with a lossy one, and the report
shows what was lost.
"""

from __future__ import annotations

import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from pytest_swarm.cluster.images.sample_service import PACKED, pack
from pytest_swarm.runtime.host.ownership import LABEL, Owner
from tests.cluster.new_user import Project, chown_to, install_wheel, unprivileged_user
from tests.support.archives import extract

if TYPE_CHECKING:
    import docker

pytestmark = pytest.mark.cluster

CHECKOUT = Path(__file__).parents[2]
PACKAGES = ("pytest_swarm", "orchestrator", "workloads")
SOURCES = Path(__file__).with_name("fresh_project")
PACKER = CHECKOUT / "workloads" / "blocking" / "root_file_system.py"
OPTIONS = ("--swarm-nodes=2", "--swarm-engine=swarmd", "--swarm-report-dir=report")
LOCAL_IMAGE = "fresh-project-shop:bad"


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


@pytest.mark.weekly
def test_a_good_update_passes(project: Project) -> None:
    result = project.pytest(*OPTIONS, "-k", "test_update_loses_nothing[2]")

    assert result.returncode == pytest.ExitCode.OK, result.stdout + result.stderr
    (run,) = project.runs()
    assert (run["lost"], run["valid"]) == (0, True)
    assert run["sent"] > 100


def test_a_bad_update_fails_and_the_report_names_the_loss(project: Project) -> None:
    result = project.pytest(*OPTIONS, "-k", "test_update_loses_nothing[bad]")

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

"""The README and the guides run as printed for a new user, and show their real output."""

from __future__ import annotations

import dataclasses
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from pytest_swarm.cluster.images.services import has_image
from pytest_swarm.runtime.host.folders import cache_directory
from tests.cluster.correct_service import write_build_folder
from tests.cluster.example_shop import SHOP, copy_shop, edit
from tests.cluster.new_user import Project, chown_to, install_wheel, unprivileged_user
from tests.cluster.proxies.images import CADDY, ensure_archive
from tests.manual.documents import examples, name_in_tests
from tests.manual.tutorials import CLUSTER_GUIDE, RECIPES, RELEASE_GUIDES, TUTORIALS, Step, missing_passages, steps_of

pytestmark = [pytest.mark.cluster, pytest.mark.weekly, pytest.mark.usefixtures("caddy_image")]

STEPS = {
    f"{name_in_tests(page)}-{number}": step
    for page in (*TUTORIALS, *RELEASE_GUIDES)
    for number, step in enumerate(steps_of(page), 1)
}
# An example that names no file in its first line is for the reader's own stack.
SHOP_EXAMPLES = [each for each in examples("python", [RECIPES, CLUSTER_GUIDE]) if not each.source.startswith("# ")]


@pytest.fixture(scope="module")
def project(swarm_node_image: str, swarm_sample_images: Mapping[str, Path]) -> Iterator[Project]:
    """A folder with only the reader's own service."""
    # Other users cannot access pytest's own temporary folder.
    with tempfile.TemporaryDirectory(prefix="tutorial-") as name:
        home = Path(name)
        folder = home / "app"
        folder.mkdir()
        write_build_folder(folder, swarm_sample_images["docker-swarm-test:1"])
        user = unprivileged_user()
        if user:
            chown_to(user, home, folder)
        yield Project(folder, install_wheel(home, user), user)


@pytest.fixture(scope="module")
def caddy_image(swarm_host) -> Iterator[None]:
    """Caddy's binary stands in for the registry's image, unless the engine has that."""
    if has_image(swarm_host, "caddy:2"):
        yield
        return
    archive = str(ensure_archive(CADDY, cache_directory()))
    swarm_host.api.import_image_from_file(archive, repository="caddy", tag="2", changes=["ENV PATH=/"])
    yield
    swarm_host.api.remove_image("caddy:2")


@pytest.fixture(scope="module")
def shop(project: Project, swarm_host) -> Project:
    folder = copy_shop(project.directory.with_name("shop"), swarm_host)
    if project.user:
        chown_to(project.user, folder, folder)
    return dataclasses.replace(project, directory=folder)


def _nodes_for(recipe: str) -> int:
    return 4 if re.search(r"swarm\.(drain|kill|lose)", recipe) else 1


@pytest.mark.timeout(900)
@pytest.mark.parametrize("nodes", [1, 4])
def test_every_recipe_passes(shop: Project, nodes: int) -> None:
    subprocess.run([sys.executable, SHOP / "build_images.py"], check=True)
    recipes = [example for example in SHOP_EXAMPLES if _nodes_for(example.source) == nodes]
    files = {f"test_recipe_{number}.py": example.source for number, example in enumerate(recipes)}
    for name, source in files.items():
        (shop.directory / name).write_text(source)

    result = shop.pytest(f"--swarm-nodes={nodes}", "--swarm-fail-unproven", *files, timeout=800)

    assert result.returncode == 0, result.stdout + result.stderr
    assert f"{len(files)} passed" in result.stdout


@pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)
def test_a_step_prints_what_its_page_shows(project: Project, shop: Project, step: Step, request) -> None:
    should_pass = "1 passed" in step.shown
    if "test_release.py" in step.arguments:
        project = shop
        release = "RELEASE=3" if should_pass else "RELEASE=2"
        edit(shop.directory / "Dockerfile", "RELEASE=1", release)
        request.addfinalizer(lambda: edit(shop.directory / "Dockerfile", release, "RELEASE=1"))
    for name, source in step.files.items():
        (project.directory / name).write_text(source)
    # A page's conftest.py must not help the steps of another page.
    request.addfinalizer(lambda: (project.directory / "conftest.py").unlink(missing_ok=True))

    result = project.pytest(*step.arguments)

    expected = pytest.ExitCode.OK if should_pass else pytest.ExitCode.TESTS_FAILED
    assert result.returncode == expected, result.stdout + result.stderr
    assert missing_passages(step.shown, result.stdout) == [], result.stdout

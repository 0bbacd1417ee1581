"""The README and the guides run as printed for a new user, and show their real output."""

from __future__ import annotations

import dataclasses
import functools
import json
import os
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
from tests.cluster.new_user import RUN_SECONDS, Project, chown_to, install_wheel, unprivileged_user
from tests.cluster.proxies.images import CADDY, ensure_archive
from tests.manual.documents import CHECKOUT, commands_under, examples, name_in_tests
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

    result = shop.pytest(f"--swarm-nodes={nodes}", *files, timeout=800)

    assert result.returncode == 0, result.stdout + result.stderr
    assert f"{len(files)} passed" in result.stdout


@pytest.mark.timeout(1200)  # the README's search shrinks its failure
@pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)
def test_a_step_prints_what_its_page_shows(project: Project, shop: Project, step: Step, request) -> None:
    should_pass = not re.search(r"^(FAILED|E |\d+ failed)", step.shown, re.M)
    if "test_release.py" in step.arguments:
        project = shop
        release = "RELEASE=3" if should_pass else "RELEASE=2"
        edit(shop.directory / "Dockerfile", "RELEASE=1", release)
        request.addfinalizer(lambda: edit(shop.directory / "Dockerfile", release, "RELEASE=1"))
    for name, source in step.files.items():
        (project.directory / name).write_text(source)

    result = project.pytest(*step.arguments, timeout=1000)

    expected = pytest.ExitCode.OK if should_pass else pytest.ExitCode.TESTS_FAILED
    assert result.returncode == expected, result.stdout + result.stderr
    assert missing_passages(step.shown, result.stdout) == [], result.stdout


def test_a_failed_test_can_be_inspected(project: Project) -> None:
    page = CHECKOUT / "docs/guide/read-a-failure.md"
    # The developer may have a cluster with the page's name.
    debug, inspect, remove = (
        re.sub(r"\bdev\b", f"manual-{os.getpid()}", "\n".join(block)) for block in commands_under(page, "Debug a test")
    )
    first_step = next(steps_of(CHECKOUT / "docs/guide/tutorial.md"))
    (project.directory / "test_update.py").write_text(first_step.files["test_update.py"])
    (project.directory / "inspect.sh").write_text(inspect)
    typed = (
        "p web.tasks()\nprint(web.logs())\n!__import__('os').system('bash -e inspect.sh && echo INSPECTED')\ncontinue\n"
    )

    try:
        result = project.shell(debug, typed)
    finally:
        removed = project.shell(remove)

    assert result.returncode == pytest.ExitCode.TESTS_FAILED, result.stdout + result.stderr
    for printed in ("'DesiredState': 'running'", "DESIRED STATE", "INSPECTED"):
        assert printed in result.stdout, result.stdout + result.stderr
    assert "***" not in result.stdout, "pdb reports an error"
    assert removed.returncode == 0, removed.stdout + removed.stderr


@pytest.mark.timeout(2 * RUN_SECONDS)
def test_the_benchmark_runs_on_the_readers_images(project: Project, swarm_host, request) -> None:
    ((command,),) = commands_under(CHECKOUT / "docs/guide/benchmark.md", "Your own images")
    name = f"manual-{os.getpid()}"
    for version in ("1", "2"):
        tag = f"{name}:{version}"
        swarm_host.images.build(path=str(project.directory), tag=tag, labels={"version": version}, rm=True)
        request.addfinalizer(functools.partial(swarm_host.images.remove, tag))

    result = project.shell(command.replace("app:", f"{name}:"))

    assert result.returncode == 0, result.stdout + result.stderr
    rows = json.loads((project.directory / "bench-report/bench.json").read_text())["rows"]
    assert [(row["engine"], len(row["runs"])) for row in rows] == [("orchestrator", 1), ("docker", 1)]

"""The README and the tutorial run as printed for a new user, and show their real output."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from tests.cluster.correct_service import write_build_folder
from tests.cluster.new_user import Project, chown_to, install_wheel, unprivileged_user
from tests.tutorials import TUTORIALS, Step, missing_passages, steps_of

pytestmark = [pytest.mark.cluster, pytest.mark.weekly]

STEPS = {f"{page.stem}-{number}": step for page in TUTORIALS for number, step in enumerate(steps_of(page), 1)}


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


@pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)
def test_a_step_prints_what_its_page_shows(project: Project, step: Step) -> None:
    for name, source in step.files.items():
        (project.directory / name).write_text(source)

    result = project.pytest(*step.arguments)

    expected = pytest.ExitCode.OK if "1 passed" in step.shown else pytest.ExitCode.TESTS_FAILED
    assert result.returncode == expected, result.stdout + result.stderr
    assert missing_passages(step.shown, result.stdout) == [], result.stdout

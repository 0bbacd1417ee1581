"""The archive has all that the load's container needs."""

from __future__ import annotations

import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from pytest_swarm.cluster.images.locust import GENERATOR_MOUNT, generator_files
from pytest_swarm.load.container_files import archive_of
from tests.support.archives import extract


def test_links_are_followed_and_missing_files_left_out(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(__file__)
    files = {"/user/link": tmp_path / "link", "/user/gone": tmp_path / "gone"}

    with archive_of(files, {"/results": "/volume"}) as file, tarfile.open(fileobj=file) as archive:
        members = [(member.name, member.isfile()) for member in archive]

    assert members == [("user/link", True), ("results", False)]


@pytest.mark.integration
def test_the_container_s_code_needs_nothing_else_of_the_plugin(tmp_path: Path) -> None:
    with archive_of(generator_files(), {}) as file:
        extract(file.read(), tmp_path)
    source = "import swarm_loadgen.record as it; print(it.ClientRecord('1', 'n1:80', 0.0, 0.0).request_class)"
    # Without site-packages, where the plugin is installed.
    command = [sys.executable, "-S", "-c", source]
    folder = f"{tmp_path}{GENERATOR_MOUNT}"

    printed = subprocess.run(command, cwd=folder, env={}, capture_output=True, text=True, timeout=60, check=True)

    assert printed.stdout == "unsent\n"

"""The folder of a Locust file is copied without what a project keeps beside its code."""

from __future__ import annotations

import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from pytest_swarm.analysis.load_settings.settings import BadLoad
from pytest_swarm.cluster.images.locust import GENERATOR
from pytest_swarm.load import container_files
from pytest_swarm.load.container_files import archive_of
from tests.archives import extract


def test_environments_and_history_are_left_out(tmp_path: Path) -> None:
    for name in ("visitors.py", "data/users.csv", ".env", ".git/HEAD", "any-name/pyvenv.cfg", "node_modules/x.js"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()

    with archive_of({"/user": tmp_path}, {"/results": "/volume"}) as file, tarfile.open(fileobj=file) as archive:
        names = set(archive.getnames())

    assert names == {"user/visitors.py", "user/data", "user/data/users.csv", "user/.env", "results"}


def test_a_huge_folder_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(container_files, "MAX_MEGABYTES", 0)
    (tmp_path / "dump.sql").write_text("x")

    with pytest.raises(BadLoad, match="move the locustfile"), archive_of({"/user": tmp_path}, {}):
        pass


def test_the_container_s_code_needs_nothing_else_of_the_plugin(tmp_path: Path) -> None:
    with archive_of({GENERATOR.name: GENERATOR}, {}) as file:
        extract(file.read(), tmp_path)
    source = "import swarm_loadgen.record as it; print(it.ClientRecord('1', 'n1:80', 0.0, 0.0).request_class)"
    # Without site-packages, where the plugin is installed.
    command = [sys.executable, "-S", "-c", source]

    printed = subprocess.run(command, cwd=tmp_path, env={}, capture_output=True, text=True, timeout=60, check=True)

    assert printed.stdout == "unsent\n"

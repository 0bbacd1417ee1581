"""A node delegates the controllers of cgroup v2 even if a concurrent `docker exec` makes the kernel refuse at first."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from pytest_swarm.cluster.images.node import DATA

# The write fails for as long as the file is a folder.
SCRIPT = """
refusals={refusals}
log() {{ echo "$*"; }}
xargs() {{ :; }}
sleep() {{ ((--refusals > 0)) || rmdir cgroup.subtree_control; }}
{function}
delegate_cgroups
"""


def delegate(folder: Path, refusals: int) -> str:
    (folder / "cgroup.controllers").write_text("cpu memory\n")
    (folder / "cgroup.procs").touch()
    (folder / "cgroup.subtree_control").mkdir()
    _, begin, rest = (DATA / "entrypoint.sh").read_text().partition("delegate_cgroups() {")
    function = begin + rest.partition("\n}\n")[0].replace("/sys/fs/cgroup", ".") + "\n}"
    command = ["bash", "-c", SCRIPT.format(refusals=refusals, function=function)]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True, timeout=30).stdout


@pytest.mark.integration
def test_a_refused_delegation_is_tried_again(tmp_path: Path) -> None:
    assert delegate(tmp_path, refusals=3) == ""
    assert (tmp_path / "cgroup.subtree_control").read_text() == "+cpu +memory\n"


@pytest.mark.integration
def test_the_tries_end(tmp_path: Path) -> None:
    assert "cannot delegate" in delegate(tmp_path, refusals=1000)

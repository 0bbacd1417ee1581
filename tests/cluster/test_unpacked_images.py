"""Nodes share pre-unpacked image layers. The fallback is to load them, so only boot time would reveal a failure."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping
from pathlib import Path

import pytest

from pytest_swarm.cluster.images.unpacked import VOLUME_MOUNT
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.plugin.stash import session_of
from tests.cluster.command_line import read

pytestmark = pytest.mark.cluster


def test_the_layers_of_all_nodes_are_the_same_files(
    request: pytest.FixtureRequest, swarm: Cluster, swarm_images: Mapping[str, Path]
) -> None:
    if session_of(request.config).options.reuse is not None:
        pytest.skip("a cluster that is reused loads its images while it runs")

    layers = ["find", "/var/lib/docker/overlay2", "-maxdepth", "2", "-name", "diff", "-lname", f"{VOLUME_MOUNT}/*"]
    first, *others = [sorted(read(node, *layers, "-printf", "%l\n").split()) for node in swarm.nodes]

    assert len(first) >= len(swarm_images)
    assert others == [first] * len(others)


def test_the_images_of_a_stack_are_unpacked_once_while_the_nodes_run(
    request: pytest.FixtureRequest, swarm: Cluster, swarm_sample_images: Mapping[str, Path], tmp_path: Path
) -> None:
    if session_of(request.config).options.reuse is not None or len(swarm.nodes) == 1:
        pytest.skip("only the nodes of a disposable cluster share layers")
    shutil.copy(swarm_sample_images["docker-swarm-test:1"], tmp_path / "root.tar.gz")
    (tmp_path / "mark").write_text(swarm.owner.run)
    program = "import os; print(open('/mark').read(), os.stat('/mark').st_ino, os.path.exists('/docker-swarm-test'))"
    steps = [
        "FROM scratch",
        "ADD root.tar.gz /",
        f"RUN {json.dumps(['python3', '-c', 'import os, sys; os.remove(sys.argv[1])', '/docker-swarm-test'])}",
        "COPY mark /",
        f"CMD {json.dumps(['python3', '-c', program])}",
    ]
    (tmp_path / "Dockerfile").write_text("\n".join(steps))

    def output_in(node: Node) -> str:
        return read(node, "docker", "run", "--rm", "--network=none", "shared:1")

    swarm._stack_images.begin({"shared:1": tmp_path})
    swarm._stack_images.wait()
    first, *others = swarm.nodes
    expected = output_in(first)
    first.client.api.remove_image(first.client.images.get("shared:1").id, force=True)

    assert expected.split()[::2] == [swarm.owner.run, "False"]
    assert list(map(output_in, others)) == [expected] * len(others)

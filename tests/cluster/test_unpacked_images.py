"""Nodes share pre-unpacked image layers. The fallback is to load them, so only boot time would reveal a failure."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.plugin.stash import session_of
from tests.cluster.command_line import read

pytestmark = pytest.mark.cluster


def test_the_layers_of_all_nodes_are_the_same_files(
    request: pytest.FixtureRequest, swarm: Cluster, swarm_images: Mapping[str, Path]
) -> None:
    if session_of(request.config).options.reuse is not None:
        pytest.skip("a cluster that is reused loads its images while it runs")

    layers = ["find", "/var/lib/docker/overlay2", "-maxdepth", "2", "-name", "diff", "-type", "l", "-printf", "%l\n"]
    first, *others = [sorted(read(node, *layers).split()) for node in swarm.nodes]

    assert len(first) >= len(swarm_images)
    assert others == [first] * len(others)

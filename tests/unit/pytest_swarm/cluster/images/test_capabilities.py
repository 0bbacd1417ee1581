"""A node has no SYS_RESOURCE, and an engine is never asked to drop a capability that it would reject."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path

import docker
import pytest

from pytest_swarm.cluster.images.node import node_run_options
from tests.unit.pytest_swarm.fake_engine import engine_at

pytestmark = pytest.mark.integration

NO_IMAGE = (404, {"message": "No such image: swarm-rollout-probe:none"})
REJECTED = (
    400,
    {
        "message": "invalid CapDrop: capability not supported by your kernel or not available in the current "
        'environment: "CAP_SYS_RESOURCE"'
    },
)
"""The response of Docker 28.5.2 on a host without the capability."""


@pytest.mark.parametrize(("response", "dropped"), [(NO_IMAGE, ["SYS_RESOURCE"]), (REJECTED, [])])
def test_the_capability_is_dropped_if_the_engine_allows(tmp_path: Path, response: object, dropped: list[str]) -> None:
    def create(body: bytes) -> object:
        return response if json.loads(body)["HostConfig"]["CapDrop"] == ["SYS_RESOURCE"] else NO_IMAGE

    with (
        engine_at(tmp_path / "s") as engine,
        contextlib.closing(docker.DockerClient(engine.url, version="1.41")) as host,
    ):
        engine.responses["POST /containers/create"] = create
        options = node_run_options(host)

    assert (options["cap_add"], options["cap_drop"]) == (["ALL"], dropped)

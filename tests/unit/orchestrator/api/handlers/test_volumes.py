"""Volumes over HTTP: local volumes are forwarded to the engine, and cluster volumes are rejected."""

from typing import Any

import pytest

from orchestrator.api.backend import LocalNode, LocalNodeState
from orchestrator.model.docker import NOT_A_MANAGER
from tests.fakes.cluster_backend import FakeEngineClient, FakeLifecycle
from tests.unit.orchestrator.api.client import Api, run

pytestmark = pytest.mark.integration

CLUSTER_VOLUME: dict[str, Any] = {"Name": "v", "Driver": "csi", "ClusterVolumeSpec": {"AccessMode": {}}}
UNSUPPORTED = {
    "message": "rpc error: code = Unimplemented desc = cluster volumes are not supported: this swarm has no CSI plugins"
}


def test_cluster_volumes_are_rejected() -> None:
    async def scenario(api: Api) -> None:
        assert await api.call("POST", "/v1.45/volumes/create", CLUSTER_VOLUME) == (501, UNSUPPORTED)
        assert await api.call("PUT", "/volumes/v?version=3", {"Spec": {}}) == (501, UNSUPPORTED)

    run(scenario)


def test_worker_returns_not_a_manager() -> None:
    async def scenario(api: Api) -> None:
        assert await api.call("POST", "/volumes/create", CLUSTER_VOLUME) == (503, {"message": NOT_A_MANAGER})

    run(scenario, lifecycle=FakeLifecycle(local=LocalNode(LocalNodeState.ACTIVE, "w")))


def test_other_volumes_are_forwarded_to_the_engine() -> None:
    made = {"Name": "v", "Driver": "local", "Labels": None, "Scope": "local"}
    engine = FakeEngineClient(handle=lambda method, path, query, body: made)

    async def scenario(api: Api) -> None:
        wanted = {"Name": "v", "DriverOpts": {"type": "nfs"}, "ClusterVolumeSpec": None}
        assert await api.call("POST", "/v1.45/volumes/create", wanted) == (201, made)
        assert engine.requests == [("POST", "/volumes/create", {}, wanted)]

    run(scenario, engine=engine)

"""Requests that Docker 26.1.5 rejected in a recorded CLI session are rejected with the same status and message.

`recorded_refusals.json` has each such request as the CLI sent it, the session's state at that point, and the response.
Names with a `$` stand for ids, and `role` is the role of the other two nodes. `tests/recorded` replays the whole
session against a cluster.
"""

from __future__ import annotations

import json
from pathlib import Path
from string import Template
from typing import Any

import pytest

from orchestrator.api.backend import LocalNode, LocalNodeState
from orchestrator.model.node import NodeRole
from tests.fakes.cluster_backend import FakeLifecycle, add_node, single_node_cluster
from tests.unit.orchestrator.api.client import Api, manager, run

pytestmark = pytest.mark.integration

REFUSALS: list[dict[str, Any]] = json.loads(Path(__file__).with_name("recorded_refusals.json").read_text())
TOKEN = "SWMTKN-1-" + "3" * 50 + "-" + "w" * 25


def node_of(refusal: dict[str, Any]) -> tuple[FakeLifecycle, dict[str, str]]:
    """The node that received the request, in the recorded cluster state, and the ids of the other nodes."""
    if refusal["on"] == "no swarm":
        return FakeLifecycle(), {}
    if refusal["on"] == "worker":
        return FakeLifecycle(local=LocalNode(LocalNodeState.ACTIVE, "w" * 25)), {}
    backend = single_node_cluster()
    role = NodeRole(refusal.get("role", "worker"))
    return manager(backend), {name: add_node(backend, name, role) for name in ("n2", "n4")}


async def set_up(api: Api) -> dict[str, str]:
    """Create the objects that the session had created, and return their ids by name."""
    _, network = await api.call("POST", "/networks/create", {"Name": "webnet", "Driver": "overlay"})
    _, secret = await api.call("POST", "/secrets/create", {"Name": "sec1", "Data": "czNjcmV0"})
    reference = {"SecretID": secret["ID"], "SecretName": "sec1", "File": {"Name": "sec1", "UID": "0", "GID": "0"}}
    ids = {"webnet": network["Id"]}
    ids["web"] = await api.create(EndpointSpec={"Ports": [{"TargetPort": 8080, "PublishedPort": 8080}]})
    for name, container, networks in (("api", {}, [{"Target": "webnet"}]), ("s", {"Secrets": [reference]}, [])):
        template = {"ContainerSpec": {"Image": "docker-swarm-test:1", **container}, "Networks": networks}
        ids[name] = await api.create(Name=name, TaskTemplate=template)
    return ids


@pytest.mark.parametrize("refusal", REFUSALS, ids=lambda refusal: refusal["command"].removeprefix("docker "))
def test_response_matches_the_recording(refusal: dict[str, Any]) -> None:
    lifecycle, ids = node_of(refusal)

    async def scenario(api: Api) -> None:
        if lifecycle.backend is not None:
            ids.update(await set_up(api))
        names = {**ids, "version": api.backend.state.index, "token": TOKEN}
        recorded = json.loads(Template(json.dumps(refusal)).substitute(names))
        index = api.backend.state.index

        response = await api.call(
            recorded["method"], recorded["path"], recorded.get("request"), params=recorded["query"]
        )

        assert response == (recorded["status"], {"message": recorded["message"]})
        assert api.backend.state.index == index

    run(scenario, lifecycle=lifecycle)

"""Requests reach a manager, whichever nodes a test has demoted."""

from __future__ import annotations

import io
import json
from typing import Any

import docker
import pytest
from docker.errors import APIError
from requests import PreparedRequest, Response
from requests.adapters import BaseAdapter

from orchestrator.model.docker import MANAGER_NOT_READY, NOT_A_MANAGER
from pytest_swarm.cluster.faults.faults import Faults
from pytest_swarm.cluster.leader import poll_leader
from pytest_swarm.cluster.manager_client import connect_managers
from pytest_swarm.cluster.orchestration_log import OrchestrationLog


class FakeNode(BaseAdapter):
    """A node and the transport to its API. With a `refusal`, it responds only to what a worker does."""

    def __init__(self, name: str, cluster: FakeCluster) -> None:
        self.name = name
        self.is_down = False
        self.refusal = ""
        self.client = self._connect()
        self._cluster = cluster

    def _connect(self) -> docker.DockerClient:
        client = docker.DockerClient(base_url="unix:///unused", version="1.45")
        client.api.mount(client.api.base_url, self)
        return client

    def send(self, request: PreparedRequest, *_: Any, **__: Any) -> Response:
        path = request.path_url.partition("?")[0].rpartition("/")[2]
        self._cluster.requests.append(f"{self.name} {path}")
        is_refused = self.refusal and path not in ("_ping", "networks")
        body = self._cluster.listing() if path == "nodes" else [self.name]
        response = Response()
        response.status_code = 503 if is_refused else 200
        response.headers["Swarm"] = "active/worker" if self.refusal == NOT_A_MANAGER else "active/manager"
        response.raw = io.BytesIO(json.dumps({"message": self.refusal} if is_refused else body).encode())
        return response

    def close(self) -> None:
        pass


class FakeCluster:
    """Four nodes that booted with `managers` managers. Now only those in `current` are; the first one leads."""

    def __init__(self, managers: int, current: str) -> None:
        self.managers = managers
        self.requests: list[str] = []
        self.nodes = [FakeNode(f"n{number}", self) for number in range(1, 5)]
        self.node = {node.name: node for node in self.nodes}.get
        for node in self.nodes:
            node.refusal = "" if node.name in current else NOT_A_MANAGER
        self.faults = Faults(self)
        self.api = connect_managers(self.faults).api

    def listing(self) -> list[dict[str, Any]]:
        names = [node.name for node in self.nodes if not node.refusal]
        return [
            {"Description": {"Hostname": name}, "Spec": {"Role": "manager"}, "ManagerStatus": {"Leader": index == 0}}
            for index, name in enumerate(names)
        ]


def test_a_demoted_manager_gets_only_one_request() -> None:
    cluster = FakeCluster(3, "n2 n3")

    assert [cluster.api.services(), cluster.api.tasks()] == [["n2"], ["n2"]]
    assert cluster.requests == ["n1 services", "n2 services", "n2 tasks"]


@pytest.mark.parametrize("method", ["services", "networks"])
def test_a_promoted_worker_takes_over_from_the_only_manager(method: str) -> None:
    assert getattr(FakeCluster(1, "n3").api, method)() == ["n3"]


def test_a_manager_that_is_starting_stays_a_manager() -> None:
    cluster = FakeCluster(3, "n1 n2 n3")
    cluster.nodes[0].refusal = MANAGER_NOT_READY

    assert cluster.api.services() == ["n2"]
    assert cluster.faults.roles.managers == ("n1", "n2", "n3")


def test_without_any_manager_the_refusal_is_raised() -> None:
    with pytest.raises(APIError, match="not a swarm manager"):
        FakeCluster(3, "").api.services()


def test_polls_of_the_leader_find_the_current_managers() -> None:
    cluster = FakeCluster(1, "n3 n4")

    assert [poll_leader(cluster.faults, OrchestrationLog()) for _ in range(2)] == ["", "n3"]
    assert cluster.faults.roles.managers == ("n3", "n4")

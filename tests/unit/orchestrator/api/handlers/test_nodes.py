"""Nodes over HTTP."""

import pytest

from orchestrator.model.node import NodeRole, NodeState
from orchestrator.state import actions as act
from tests.fakes.cluster_backend import add_node, single_node_cluster
from tests.unit.orchestrator.api.client import Api, manager, run

pytestmark = pytest.mark.integration


def test_list_shows_leader_and_manager_status() -> None:
    backend = single_node_cluster()
    add_node(backend, "n2", NodeRole.MANAGER, "127.0.0.3")
    add_node(backend, "n3")

    async def scenario(api: Api) -> None:
        _, nodes = await api.call("GET", "/nodes")
        assert [node.get("ManagerStatus") for node in nodes] == [
            {"Leader": True, "Reachability": "reachable", "Addr": "127.0.0.1:2377"},
            {"Reachability": "reachable", "Addr": "127.0.0.3:2377"},
            None,
        ]
        assert nodes[2]["Spec"] == {"Labels": {}, "Role": "worker", "Availability": "active"}
        assert nodes[2]["Status"] == {"State": "ready", "Addr": "127.0.0.2"}
        assert nodes[2]["Description"]["Resources"] == {"NanoCPUs": 2 * 10**9, "MemoryBytes": 8 * 2**30}

    run(scenario, lifecycle=manager(backend))


@pytest.mark.parametrize(
    ("filters", "found"),
    [
        ('{"role":["manager"]}', ["n1"]),
        ('{"name":["n"]}', ["n1", "n2"]),
        ('{"membership":["accepted"]}', ["n1", "n2"]),
        ('{"membership":["pending"]}', []),
        ('{"node.label":["rack=1"]}', ["n2"]),
        ('{"label":["x"]}', []),
    ],
)
def test_filters(filters: str, found: list[str]) -> None:
    backend = single_node_cluster()
    add_node(backend, "n2")

    async def scenario(api: Api) -> None:
        spec = {"Role": "worker", "Availability": "active", "Labels": {"rack": "1"}}
        path = f"/nodes/n2/update?version={backend.state.index}"
        assert (await api.response("POST", path, json=spec)).status == 200
        _, nodes = await api.call("GET", "/nodes", params={"filters": filters})
        assert [node["Description"]["Hostname"] for node in nodes] == found

    run(scenario, lifecycle=manager(backend))


@pytest.mark.parametrize("filters", ['{"role":["boss"]}', '{"membership":["x"]}', '{"nope":["x"]}', "{"])
def test_bad_filters(filters: str) -> None:
    async def scenario(api: Api) -> None:
        status, _ = await api.call("GET", "/nodes", params={"filters": filters})
        assert status == 400

    run(scenario)


@pytest.mark.parametrize(
    ("query", "spec", "status", "message"),
    [
        ("", {}, 400, "invalid node version '': strconv.ParseUint: parsing \"\": invalid syntax"),
        ("?version=1", {"Role": "boss", "Availability": "active"}, 400, 'invalid Role: "boss"'),
        ("?version=1", {"Role": "manager", "Availability": "x"}, 400, 'invalid Availability: "x"'),
        ("?version=1", {"Role": "manager"}, 400, 'invalid Availability: ""'),
        (
            "?version=1",
            {"Role": "manager", "Availability": "drain"},
            500,
            "rpc error: code = Unknown desc = update out of sequence",
        ),
        (
            "?version=2",
            {"Role": "worker", "Availability": "active"},
            400,
            "rpc error: code = FailedPrecondition desc = attempting to demote the last manager of the swarm",
        ),
    ],
)
def test_rejected_updates(query: str, spec: dict[str, str], status: int, message: str) -> None:
    async def scenario(api: Api) -> None:
        assert await api.call("POST", f"/nodes/n1/update{query}", spec) == (status, {"message": message})

    run(scenario)


@pytest.mark.parametrize("state", [NodeState.READY, NodeState.UNKNOWN])
def test_removing_a_worker_that_is_not_down_requires_force(state: NodeState) -> None:
    backend = single_node_cluster()
    node_id = add_node(backend, "n2")
    backend.apply(act.SetNodeState(node_id, state))

    async def scenario(api: Api) -> None:
        assert (await api.call("DELETE", "/nodes/n2"))[0] == 400
        assert (await api.response("DELETE", "/nodes/n2?force=1")).status == 200
        assert await api.call("GET", "/nodes/n2") == (404, {"message": "node n2 not found"})

    run(scenario, lifecycle=manager(backend))


def test_down_worker_is_removed_without_force() -> None:
    backend = single_node_cluster()
    backend.apply(act.SetNodeState(add_node(backend, "n2"), NodeState.DOWN))

    async def scenario(api: Api) -> None:
        assert (await api.response("DELETE", "/nodes/n2")).status == 200

    run(scenario, lifecycle=manager(backend))

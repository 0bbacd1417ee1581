"""Behavior that all routes share: headers, API versions, errors and forwarding."""

import io

import pytest

from orchestrator.api.backend import LocalNode, LocalNodeState
from orchestrator.model.docker import MANAGER_NOT_READY, NOT_A_MANAGER, NOT_IN_SWARM, SWARM_LOCKED
from orchestrator.model.errors import InvalidTransition, LostLeadership, NoLeader
from tests.fakes.cluster_backend import FakeEngineClient, FakeLifecycle, single_node_cluster
from tests.unit.orchestrator.api.client import IMAGE_SPEC, Api, manager, run

pytestmark = pytest.mark.integration

WORKER = LocalNode(LocalNodeState.ACTIVE, "w", "127.0.0.2")

NO_LEADER = (500, {"message": f"rpc error: code = Unknown desc = {NoLeader()}"})


def test_ping_returns_the_negotiation_headers() -> None:
    async def scenario(api: Api) -> None:
        for method, body in (("GET", b"OK"), ("HEAD", b"")):
            for path in ("/_ping", "/v1.45/_ping"):
                response = await api.response(method, path)
                assert (response.status, await response.read()) == (200, body)
                assert response.headers["Api-Version"] == "1.45"
                assert response.headers["Ostype"] == "linux"
                assert response.headers["Docker-Experimental"] == "false"
                assert response.headers["Builder-Version"] == "2"
                assert response.headers["Swarm"] == "active/manager"
                assert "no-cache" in response.headers["Cache-Control"]
                assert response.headers["Content-Type"] == "text/plain; charset=utf-8"

    run(scenario)


@pytest.mark.parametrize(
    ("local", "expected"),
    [
        (LocalNode(), "inactive"),
        (LocalNode(LocalNodeState.PENDING), "pending"),
        (WORKER, "active/worker"),
        (LocalNode(LocalNodeState.LOCKED), "locked"),
    ],
)
def test_ping_reports_the_node_state(local: LocalNode, expected: str) -> None:
    async def scenario(api: Api) -> None:
        assert (await api.response("GET", "/_ping")).headers["Swarm"] == expected

    run(scenario, lifecycle=FakeLifecycle(local=local))


@pytest.mark.parametrize(
    ("local", "message"),
    [
        (LocalNode(), NOT_IN_SWARM),
        (LocalNode(LocalNodeState.PENDING), NOT_IN_SWARM),
        (LocalNode(LocalNodeState.LOCKED), SWARM_LOCKED),
        (WORKER, NOT_A_MANAGER),
        (LocalNode(LocalNodeState.ACTIVE, "m", is_manager=True), MANAGER_NOT_READY),
    ],
)
def test_only_managers_serve_cluster_requests(local: LocalNode, message: str) -> None:
    async def scenario(api: Api) -> None:
        for method, path in (("GET", "/nodes"), ("GET", "/v1.45/services"), ("POST", "/services/create")):
            assert await api.call(method, path) == (503, {"message": message})

    run(scenario, lifecycle=FakeLifecycle(local=local))


def test_follower_forwards_requests_to_the_leader() -> None:
    backend = single_node_cluster()
    backend.is_leader = False

    async def scenario(api: Api) -> None:
        assert await api.call("GET", "/v1.45/services") == (200, {"forwarded": "/v1.45/services"})
        assert backend.forwarded == [("GET", "/v1.45/services")]
        status, _ = await api.call("GET", "/info")
        assert status == 200
        assert len(backend.forwarded) == 1

    run(scenario, lifecycle=manager(backend))


def test_recently_confirmed_leader_skips_the_quorum_check_for_writes() -> None:
    backend = single_node_cluster()
    backend.has_recent_quorum, backend.has_leader = True, False

    async def scenario(api: Api) -> None:
        status, _ = await api.call("POST", "/configs/create", {"Name": "new", "Data": "eA=="})
        assert status == 201
        status, _ = await api.call("GET", "/configs")
        assert status == 500, "a read needs a quorum"

    run(scenario, lifecycle=manager(backend))


def test_deposed_leader_forwards_instead_of_rejecting() -> None:
    backend = single_node_cluster()
    backend.has_recent_quorum, backend.is_leader = True, False

    async def scenario(api: Api) -> None:
        assert await api.call("DELETE", "/configs/new") == (200, {"forwarded": "/configs/new"})
        backend.failures.append(LostLeadership())
        status, _ = await api.call("POST", "/configs/create", {"Name": "new", "Data": "eA=="})
        assert status == 500
        assert len(backend.forwarded) == 1, "a write that may have been committed is not retried"

    run(scenario, lifecycle=manager(backend))


def test_forwarded_request_is_never_forwarded_again() -> None:
    backend = single_node_cluster()
    backend.is_leader = False

    async def scenario(api: Api) -> None:
        assert await api.call("GET", "/services") == (
            500,
            {"message": f"rpc error: code = Unknown desc = {NoLeader()}"},
        )
        assert not backend.forwarded

    run(scenario, lifecycle=manager(backend), can_forward=False)


def test_unsupported_api_versions_are_rejected() -> None:
    async def scenario(api: Api) -> None:
        status, response = await api.call("GET", "/v1.99/services")
        assert (status, response["message"]) == (
            400,
            "client version 1.99 is too new. Maximum supported API version is 1.45",
        )
        status, response = await api.call("GET", "/v1.10/services")
        assert status == 400
        assert response["message"].startswith("client version 1.10 is too old. Minimum supported API version is 1.24")

    run(scenario)


def test_unknown_paths_and_verbs_are_not_found() -> None:
    async def scenario(api: Api) -> None:
        for method, path in (("GET", "/swarm/nope"), ("DELETE", "/services"), ("PUT", "/v1.45/nodes")):
            assert await api.call(method, path) == (404, {"message": "page not found"})

    run(scenario)


@pytest.mark.parametrize(
    ("data", "content_type", "message"),
    [
        (b"{", "application/json", "invalid JSON: Input data was truncated"),
        (b"[]", "application/json", "invalid JSON: Expected `object`, got `array`"),
        (b"NaN", "application/json", "invalid JSON: "),
        (b"[" * 100_000, "application/json", "invalid JSON: "),
        (b'{"Name": 1}', "application/json", "invalid JSON: Expected `str`, got `int` - at `$.Name`"),
        (b'{"Mode": {"Replicated": {"Replicas": "3"}}}', "application/json", "Expected `int | null`, got `str`"),
        (b'{"Mode": {"Replicated": {"Replicas": 1e40}}}', "application/json", "Expected `int | null`"),
        (b'{"Name": "\\ud800"}', "application/json", "invalid JSON: "),
        (b"Name=web", "text/plain", "unsupported Content-Type header (text/plain): must be 'application/json'"),
    ],
)
def test_a_malformed_body_is_a_bad_request(data: bytes, content_type: str, message: str) -> None:
    async def scenario(api: Api) -> None:
        headers = {"Content-Type": content_type}
        response = await api.response("POST", "/services/create", data=data, headers=headers)
        assert response.status == 400
        assert message in (await response.json())["message"]

    run(scenario)


def test_invalid_utf8_does_not_break_the_response() -> None:
    async def scenario(api: Api) -> None:
        for path in ("/services/%ff%fe", "/nodes?filters=%ff", "/services?filters=%7B%22%5Cud800%22:%5B%5D%7D"):
            status, response = await api.call("GET", path)
            assert 400 <= status < 500
            assert response["message"]

    run(scenario)


def test_oversized_body_is_rejected() -> None:
    async def scenario(api: Api) -> None:
        response = await api.response("POST", "/services/create", data=io.BytesIO(b" " * (5 * 1024 * 1024)))
        assert response.status == 413

    run(scenario)


def test_unexpected_exception_returns_a_generic_message() -> None:
    backend = single_node_cluster()
    backend.failures.append(RuntimeError("secret detail"))

    async def scenario(api: Api) -> None:
        status, response = await api.call("POST", "/services/create", IMAGE_SPEC)
        assert (status, response) == (500, {"message": "internal error: see the swarmd log"})

    run(scenario, lifecycle=manager(backend))


def test_transition_conflict_is_retried_and_not_exposed() -> None:
    backend = single_node_cluster()
    backend.failures += [InvalidTransition("task: agent may not move"), InvalidTransition("again")]

    async def scenario(api: Api) -> None:
        await api.create()
        backend.failures += [InvalidTransition("internal words")] * 3
        status, response = await api.call("DELETE", "/services/web")
        assert (status, response) == (503, {"message": "the cluster changed at the same time: please try again"})

    run(scenario, lifecycle=manager(backend))


def test_no_leader_is_unavailable() -> None:
    backend = single_node_cluster()
    backend.failures.append(NoLeader())

    async def scenario(api: Api) -> None:
        assert await api.call("POST", "/services/create", IMAGE_SPEC) == (
            500,
            {"message": f"rpc error: code = Unknown desc = {NoLeader()}"},
        )

    run(scenario, lifecycle=manager(backend))


@pytest.mark.parametrize("leads", [True, False], ids=["former leader", "follower"])
@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/swarm"),
        ("GET", "/nodes"),
        ("GET", "/services"),
        ("GET", "/services/web"),
        ("DELETE", "/services/web"),
        ("GET", "/tasks"),
        ("GET", "/secrets"),
        ("GET", "/configs/one"),
        ("POST", "/networks/create"),
    ],
)
def test_without_a_leader_no_request_is_served_from_local_state(method: str, path: str, leads: bool) -> None:
    backend = single_node_cluster()
    backend.is_leader, backend.has_leader = leads, False

    async def scenario(api: Api) -> None:
        body = {"Name": "net", "Driver": "overlay"} if method == "POST" else None
        assert await api.call(method, path, body) == NO_LEADER
        assert not backend.proposed[2:]

    run(scenario, lifecycle=manager(backend), can_forward=False)


def test_without_a_leader_only_attached_networks_are_listed() -> None:
    backend = single_node_cluster()

    async def scenario(api: Api) -> None:
        assert [network["Name"] for network in (await api.call("GET", "/networks"))[1]] == ["ingress"]
        backend.has_leader = False
        assert await api.call("GET", "/networks") == (200, [])

    run(scenario, lifecycle=manager(backend))


def test_info_reports_a_missing_leader() -> None:
    backend = single_node_cluster()
    lifecycle = manager(backend)
    backend.leader_node_id = None

    async def scenario(api: Api) -> None:
        _, info = await api.call("GET", "/info")
        swarm = info["Swarm"]
        assert (swarm["LocalNodeState"], swarm["ControlAvailable"]) == ("active", True)
        assert swarm["Error"] == NO_LEADER[1]["message"]
        assert swarm.get("Cluster") is None

    run(scenario, lifecycle=lifecycle)


def test_version_is_the_engine_s_with_our_api_version() -> None:
    engine = FakeEngineClient()
    engine.responses["/version"]["ApiVersion"] = "1.41"

    async def scenario(api: Api) -> None:
        status, response = await api.call("GET", "/v1.45/version")
        assert (status, response["Version"], response["ApiVersion"]) == (200, "26.1.5", "1.45")
        assert response["Components"][0]["Details"]["ApiVersion"] == "1.45"

    run(scenario, engine=engine)


def test_unresponsive_engine_is_unavailable() -> None:
    async def scenario(api: Api) -> None:
        assert await api.call("GET", "/info") == (503, {"message": "the engine does not respond"})

    run(scenario, engine=FakeEngineClient(responses={}))


def test_info_on_a_manager_shows_the_cluster() -> None:
    async def scenario(api: Api) -> None:
        _, response = await api.call("GET", "/info")
        swarm = response["Swarm"]
        assert response["Name"] == "n1"
        assert swarm["LocalNodeState"] == "active"
        assert swarm["ControlAvailable"] is True
        assert (swarm["Nodes"], swarm["Managers"]) == (1, 1)
        assert swarm["Cluster"]["Spec"]["Raft"] == {
            "SnapshotInterval": 10000,
            "KeepOldSnapshots": 0,
            "LogEntriesForSlowFollowers": 500,
            "ElectionTick": 10,
            "HeartbeatTick": 1,
        }
        assert "JoinTokens" not in swarm["Cluster"]

    run(scenario)


def test_info_on_a_worker_and_outside_a_swarm() -> None:
    async def worker(api: Api) -> None:
        _, response = await api.call("GET", "/info")
        assert response["Swarm"] == {
            "NodeID": "w",
            "NodeAddr": "127.0.0.2",
            "LocalNodeState": "active",
            "ControlAvailable": False,
            "Error": "",
            "RemoteManagers": None,
        }

    run(worker, lifecycle=FakeLifecycle(local=WORKER))

    async def outside(api: Api) -> None:
        _, response = await api.call("GET", "/info")
        assert response["Swarm"]["LocalNodeState"] == "inactive"

    run(outside, lifecycle=FakeLifecycle())

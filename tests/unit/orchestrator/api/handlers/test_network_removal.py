"""Network removal and pruning."""

import asyncio
import json
from typing import Any

import pytest

from orchestrator.api.errors import BadRequest
from orchestrator.api.handlers import networks
from orchestrator.model.task import NetworkAttachment, Task, TaskState, TaskStatus
from orchestrator.state import actions as act
from tests.fakes.cluster_backend import FakeClusterBackend, single_node_cluster
from tests.support.until import until
from tests.unit.orchestrator.api.client import IMAGE_SPEC, Api, manager, run
from tests.unit.orchestrator.api.networks_engine import Engine, create

NOW = 1_795_459_831.5


@pytest.mark.integration
def test_network_in_use_cannot_be_removed() -> None:
    async def scenario(api: Api) -> None:
        network_id = await create(api, "webnet")
        template = {**IMAGE_SPEC["TaskTemplate"], "Networks": [{"Target": "webnet", "Aliases": ["w"]}]}
        service_id = await api.create(TaskTemplate=template)
        service = (await api.call("GET", f"/services/{service_id}"))[1]
        assert service["Spec"]["TaskTemplate"]["Networks"] == [{"Target": network_id, "Aliases": ["w"]}]
        assert (await api.call("DELETE", "/networks/webnet"))[0] == 400
        assert (await api.call("DELETE", "/services/web"))[0] == 200
        assert (await api.call("DELETE", "/networks/webnet"))[0] == 204

    run(scenario, engine=Engine())


@pytest.mark.integration
@pytest.mark.parametrize("can_forward", [True, False])
def test_standalone_container_on_any_node_blocks_removal(can_forward: bool) -> None:
    backend = single_node_cluster()

    async def scenario(api: Api) -> None:
        for name in ("held", "free"):
            await create(api, name, Attachable=True)
        held = backend.state.network_named("held")
        assert held is not None
        backend.attachments[held.id] = {"n2": "byhand"}
        status, response = await api.call("DELETE", f"/networks/{held.id}")
        assert (status, "is in use by container byhand on node n2" in response["message"]) == (400, True)
        assert "held" not in (await api.call("POST", "/networks/prune"))[1]["NetworksDeleted"]
        assert backend.state.network_named("free") is None
        del backend.attachments[held.id]
        assert (await api.call("DELETE", f"/networks/{held.id}"))[0] == 204

    run(scenario, lifecycle=manager(backend), engine=Engine(), can_forward=can_forward)


@pytest.mark.integration
def test_prune_skips_bridges_and_networks_in_use() -> None:
    engine = Engine()

    async def scenario(api: Api) -> None:
        await create(api, "unused")
        await create(api, "used")
        template = {**IMAGE_SPEC["TaskTemplate"], "Networks": [{"Target": "used"}]}
        await api.create(TaskTemplate=template)
        assert (await api.call("POST", "/networks/prune"))[1] == {"NetworksDeleted": ["mine", "unused"]}
        passed = next(request for request in engine.requests if request[1] == "/networks/prune")
        assert json.loads(passed[2]["filters"]) == {"label!": ["com.docker.swarm.network.id"]}

    run(scenario, engine=engine)


@pytest.mark.integration
def test_prune_skips_networks_newer_than_until() -> None:
    backend = single_node_cluster()

    async def scenario(api: Api) -> None:
        await create(api, "old")
        backend.time += 7200
        await create(api, "young")
        filters = json.dumps({"until": {"1h": True}})
        response = await api.call("POST", f"/networks/prune?filters={filters}")
        assert response[1] == {"NetworksDeleted": ["mine", "old"]}

    run(scenario, lifecycle=manager(backend), engine=Engine())


@pytest.mark.integration
def test_prune_on_a_follower_is_also_forwarded_to_the_leader() -> None:
    backend = single_node_cluster()
    backend.is_leader = False

    async def scenario(api: Api) -> None:
        response = await api.call("POST", "/networks/prune")
        assert response[1] == {"NetworksDeleted": ["mine", "leaders"]}
        assert backend.forwarded == [("POST", "/networks/prune")]

    run(scenario, lifecycle=manager(backend), engine=Engine())


FIXED = {"Driver": "overlay", "IPAM": {"Config": [{"Subnet": "10.7.0.0/24"}]}}


async def remove_with_a_task_that_ends(api: Api) -> Task:
    """Simulate `docker stack rm` for a network "back" with a fixed subnet and one service."""
    network_id = await create(api, "back", **FIXED)
    template = {**IMAGE_SPEC["TaskTemplate"], "Networks": [{"Target": "back"}]}
    service = api.backend.state.service(await api.create(TaskTemplate=template))
    task = Task("t1", service.id, service.name, 1, service.spec.task, service.spec_version)
    attachment = NetworkAttachment(network_id, "10.7.0.9")
    running = TaskStatus(TaskState.RUNNING, "started", at=api.backend.time)
    api.backend.apply(act.CreateTask(task), act.AllocateTask("t1", (attachment,)))
    api.backend.apply(act.AssignTask("t1", api.backend.leader_node_id or ""), act.ReportTaskStatus("t1", running))
    assert (await api.call("DELETE", "/services/web"))[0] == 200
    assert (await api.call("DELETE", "/networks/back"))[0] == 204
    return api.backend.state.task("t1")


def end_tasks(backend: FakeClusterBackend) -> None:
    """Simulate the agent stopping the task, and the allocator then removing the network."""
    (network,) = [network for network in backend.state.networks.values() if network.removing]
    backend.apply(act.ReportTaskStatus("t1", TaskStatus(TaskState.SHUTDOWN, at=backend.time)))
    backend.apply(act.RemoveNetwork(network.id))


@pytest.mark.integration
@pytest.mark.parametrize(("name", "options"), [("new", FIXED), ("back", FIXED), ("back", {"Driver": "overlay"})])
def test_create_waits_for_the_name_and_subnet_of_a_removed_network(name: str, options: dict[str, Any]) -> None:
    async def scenario(api: Api) -> None:
        await remove_with_a_task_that_ends(api)
        creation = asyncio.create_task(api.call("POST", "/networks/create", {"Name": name, **options}))
        await until(lambda: api.backend.subscribers)
        assert not creation.done()
        end_tasks(api.backend)
        assert (await creation)[0] == 201
        assert api.backend.state.network_named(name) is not None

    run(scenario, engine=Engine())


@pytest.mark.integration
def test_subnet_still_held_after_the_timeout_is_rejected_with_the_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(networks, "SUBNET_RELEASE_TIMEOUT_S", 0.05)

    async def scenario(api: Api) -> None:
        await remove_with_a_task_that_ends(api)
        status, response = await api.call("POST", "/networks/create", {"Name": "new", **FIXED})
        assert status == 403
        assert "network back was removed, but its tasks are still stopping" in response["message"]

    run(scenario, engine=Engine())


@pytest.mark.integration
def test_subnet_of_a_live_network_is_rejected_immediately() -> None:
    async def scenario(api: Api) -> None:
        await remove_with_a_task_that_ends(api)
        await create(api, "beside", IPAM={"Config": [{"Subnet": "10.8.0.0/24"}]})
        wide = {"Name": "new", "Driver": "overlay", "IPAM": {"Config": [{"Subnet": "10.0.0.0/12"}]}}
        async with asyncio.timeout(5):
            assert (await api.call("POST", "/networks/create", wide))[0] == 403

    run(scenario, engine=Engine())


@pytest.mark.parametrize(
    ("text", "timestamp"),
    [
        ("24h", NOW - 86400),
        ("1h30m", NOW - 5400),
        ("1.5h500ms", NOW - 5400.5),
        ("1795459800.25", 1_795_459_800.25),
        ("2026-11-23T18:50:00Z", 1_795_459_800),
        ("2026-11-23T19:50:00+01:00", 1_795_459_800),
        ("2026-11-23T18:50:00", 1_795_459_800),
        ("2026-11-23", 1_795_392_000),
        ("24", 24),
    ],
)
def test_until_filter_formats(text: str, timestamp: float) -> None:
    assert networks.parse_until(text, NOW) == pytest.approx(timestamp, abs=1e-3)


@pytest.mark.parametrize("text", ["", "soon", "h", "1d"])
def test_invalid_until_filter(text: str) -> None:
    with pytest.raises(BadRequest, match="failed to parse"):
        networks.parse_until(text, NOW)

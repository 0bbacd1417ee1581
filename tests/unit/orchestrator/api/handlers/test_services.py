"""Services over HTTP: stored state, responses and error messages."""

from typing import Any

import pytest

from orchestrator.admission.service_validation import _NAME
from orchestrator.api.handlers.services import name_for, status_of
from orchestrator.identity import new_id
from orchestrator.model.node import NodeState
from orchestrator.model.service import PortConfig, ServiceMode, UpdateState, UpdateStatus
from orchestrator.model.task import TaskState
from orchestrator.state import actions as act
from tests.fakes.cluster_backend import START, single_node_cluster
from tests.support.builders import Scene, make_node, make_running_task, make_spec
from tests.unit.orchestrator.api.client import IMAGE_SPEC, Api, manager, run
from tests.unit.orchestrator.api.served import run_tasks

RPC = "rpc error: code = {} desc = {}"


def template(**container: Any) -> dict[str, Any]:
    return {"TaskTemplate": {"ContainerSpec": {"Image": "nginx:1", **container}}}


def published(port: int, mode: str = "ingress") -> dict[str, Any]:
    return {"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": port, "PublishMode": mode}]}}


@pytest.mark.integration
def test_create_and_inspect() -> None:
    async def scenario(api: Api) -> None:
        status, response = await api.call("POST", "/v1.45/services/create", IMAGE_SPEC)
        assert status == 201
        assert response == {"ID": response["ID"], "Warnings": None}
        status, service = await api.call("GET", "/services/web")
        assert status == 200
        assert service["ID"] == response["ID"]
        assert service["Version"] == {"Index": api.backend.state.index}
        assert service["CreatedAt"] == "2026-11-23T18:50:31.5Z"
        assert service["Endpoint"] == {"Spec": {}}
        assert "PreviousSpec" not in service
        assert "UpdateStatus" not in service
        assert (await api.call("GET", f"/services/{response['ID'][:9]}"))[1] == service

    run(scenario)


@pytest.mark.integration
def test_create_and_update_warn_about_ineffective_settings() -> None:
    preferences = [{"Spread": {"SpreadDescriptor": "zone"}}]
    body = {**IMAGE_SPEC, "TaskTemplate": {**IMAGE_SPEC["TaskTemplate"], "Placement": {"Preferences": preferences}}}

    async def scenario(api: Api) -> None:
        _, created = await api.call("POST", "/services/create", body)
        _, updated = await api.call("POST", f"/services/web/update?version={api.backend.state.index}", body)
        assert updated["Warnings"] == created["Warnings"]
        assert created["Warnings"][0].startswith("placement preference 'spread=zone' has no effect")

    run(scenario)


@pytest.mark.integration
def test_a_service_without_a_name_gets_one() -> None:
    async def scenario(api: Api) -> None:
        await api.create(Name="")
        (service,) = api.backend.state.services.values()
        assert "_" in service.name

    run(scenario)


@pytest.mark.integration
def test_inspect_shows_allocations_and_update_status() -> None:
    async def scenario(api: Api) -> None:
        service_id = await api.create(**published(0))
        service = api.backend.state.service(service_id)
        port = PortConfig(80, 30000)
        api.backend.apply(act.AllocateService(service_id, (port,), (("net", "10.0.0.2/24"),)))
        begun = UpdateStatus(UpdateState.UPDATING, START)
        status = UpdateStatus(UpdateState.COMPLETED, START, START + 2, "update completed")
        for progress in (begun, status):
            api.backend.apply(act.SetUpdateStatus(service_id, service.spec_version, progress))
        _, response = await api.call("GET", "/services/web")
        assert response["Endpoint"]["Ports"] == [
            {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 30000, "PublishMode": "ingress"}
        ]
        assert response["Endpoint"]["VirtualIPs"] == [{"NetworkID": "net", "Addr": "10.0.0.2/24"}]
        assert response["UpdateStatus"] == {
            "State": "completed",
            "StartedAt": "2026-11-23T18:50:31.5Z",
            "CompletedAt": "2026-11-23T18:50:33.5Z",
            "Message": "update completed",
        }

    run(scenario)


@pytest.mark.integration
def test_list_with_status_and_filters() -> None:
    async def scenario(api: Api) -> None:
        await api.create(Mode={"Replicated": {"Replicas": 3}}, Labels={"tier": "front"})
        await api.create(Name="agent", Mode={"Global": {}})
        run_tasks(api.backend)
        _, services = await api.call("GET", "/services?status=true")
        assert services[0]["ServiceStatus"] == {"RunningTasks": 3, "DesiredTasks": 3, "CompletedTasks": 0}
        _, services = await api.call("GET", "/services")
        assert "ServiceStatus" not in services[0]
        for filters, names in (
            ('{"mode":["global"]}', ["agent"]),
            ('{"label":["tier=front"]}', ["web"]),
            ('{"name":{"w":true}}', ["web"]),
            ('{"runtime":["plugin"]}', []),
        ):
            _, found = await api.call("GET", "/services", params={"filters": filters})
            assert [service["Spec"]["Name"] for service in found] == names
        assert await api.call("GET", "/services", params={"filters": '{"node":["x"]}'}) == (
            400,
            {"message": "invalid filter 'node'"},
        )
        assert (await api.call("GET", "/services?status=maybe"))[0] == 400

    run(scenario)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("container", "message"),
    [
        ({"Privileges": {"SELinuxContext": "x"}}, "invalid JSON: Expected `object | null`, got `str`"),
        ({"Privileges": {"Seccomp": 5}}, "invalid JSON: Expected `object`, got `int`"),
        ({"Privileges": {"NoNewPrivileges": "yes"}}, "invalid JSON: Expected `bool`, got `str`"),
        ({"Privileges": {"Seccomp": {"Mode": "weird"}}}, 'invalid Seccomp mode: "weird"'),
        ({"Privileges": {"Seccomp": {"Mode": "custom", "Profile": "%"}}}, "invalid Seccomp profile: not base64"),
        ({"Privileges": {"AppArmor": {"Mode": "weird"}}}, 'invalid AppArmor mode: "weird"'),
        ({"Mounts": [{"BindOptions": {"Propagation": 5}}]}, "invalid JSON: Expected `str`, got `int`"),
        ({"Mounts": [{"BindOptions": {"Propagation": "weird"}}]}, 'invalid MountPropagation: "weird"'),
        ({"Mounts": [{"Type": "tmpfs", "TmpfsOptions": {"SizeBytes": "x"}}]}, "invalid JSON: Expected `int`"),
    ],
)
def test_invalid_container_options(container: dict[str, Any], message: str) -> None:
    async def scenario(api: Api) -> None:
        body = {"Name": "x", "TaskTemplate": {"ContainerSpec": {"Image": "nginx:1", **container}}}
        status, response = await api.call("POST", "/services/create", body)
        assert status == 400
        assert response["message"].startswith(message)

    run(scenario)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("changes", "status", "message"),
    [
        (
            {"Name": "x", "Mode": {"Replicated": {"Replicas": -1}}},
            400,
            "invalid JSON: json: cannot unmarshal number -1 into Go struct field "
            "ReplicatedService.Mode.Replicated.Replicas of type uint64",
        ),
        (
            {"Name": "x", "TaskTemplate": {**IMAGE_SPEC["TaskTemplate"], "ForceUpdate": -1}},
            400,
            "invalid JSON: json: cannot unmarshal number -1 into Go struct field TaskSpec.TaskTemplate.ForceUpdate "
            "of type uint64",
        ),
        (
            {"Name": "x", "EndpointSpec": {"Ports": [{"TargetPort": 1}, {"TargetPort": -2}]}},
            400,
            "invalid JSON: json: cannot unmarshal number -2 into Go struct field "
            "PortConfig.EndpointSpec.Ports.TargetPort of type uint32",
        ),
        (
            {"Name": "x", "TaskTemplate": {**IMAGE_SPEC["TaskTemplate"], "Networks": [{"Target": "nope"}]}},
            404,
            "network nope not found",
        ),
        (
            {"Name": "x", "TaskTemplate": {**IMAGE_SPEC["TaskTemplate"], "Networks": [{"Target": "ingress"}]}},
            400,
            RPC.format("InvalidArgument", 'Service cannot be explicitly attached to the ingress network "ingress"'),
        ),
    ],
)
def test_rejected_creations(changes: Any, status: int, message: str) -> None:
    """`test_recorded_refusals.py` covers the cases that were recorded from Docker."""

    async def scenario(api: Api) -> None:
        await api.create()
        before = api.backend.state.index
        response = await api.call("POST", "/services/create", {**IMAGE_SPEC, **changes})
        assert response == (status, {"message": message})
        assert api.backend.state.index == before

    run(scenario)


@pytest.mark.integration
@pytest.mark.parametrize(("mode", "words"), [("ingress", "an ingress port"), ("host", "a host-published port")])
def test_a_published_port_belongs_to_one_service(mode: str, words: str) -> None:
    async def scenario(api: Api) -> None:
        service_id = await api.create(**published(8080, mode))
        status, response = await api.call("POST", "/services/create", {**IMAGE_SPEC, "Name": "x", **published(8080)})
        in_use = f"port '8080' is already in use by service 'web' ({service_id}) as {words}"
        assert (status, response) == (400, {"message": RPC.format("InvalidArgument", in_use)})

    run(scenario)


@pytest.mark.integration
def test_services_share_a_host_port() -> None:
    async def scenario(api: Api) -> None:
        await api.create(**published(8080, "host"))
        await api.create(Name="x", **published(8080, "host"))

    run(scenario)


@pytest.mark.integration
def test_registry_credentials_are_stored_but_never_returned() -> None:
    async def scenario(api: Api) -> None:
        headers = {"X-Registry-Auth": "c2VjcmV0"}
        await api.call("POST", "/services/create", IMAGE_SPEC, headers=headers)
        (service,) = api.backend.state.services.values()
        assert service.spec.task.container.registry_auth == "c2VjcmV0"
        assert "c2VjcmV0" not in str(await api.call("GET", "/services/web"))
        await api.call("POST", f"/services/web/update?version={service.version}", IMAGE_SPEC)
        assert api.backend.state.service(service.id).spec.task.container.registry_auth == "c2VjcmV0"

    run(scenario)


@pytest.mark.integration
@pytest.mark.parametrize("call", ["create", "web/update?version={version}"])
def test_non_base64_registry_credentials_are_rejected(call: str) -> None:
    async def scenario(api: Api) -> None:
        await api.create()
        (service,) = api.backend.state.services.values()
        path = f"/services/{call.format(version=service.version)}"
        status, response = await api.call("POST", path, IMAGE_SPEC, headers={"X-Registry-Auth": "schlüssel"})
        assert (status, response["message"]) == (400, "invalid X-Registry-Auth header: it is not base64url")

    run(scenario)


@pytest.mark.integration
def test_remove() -> None:
    async def scenario(api: Api) -> None:
        service_id = await api.create()
        run_tasks(api.backend)
        assert (await api.response("DELETE", "/services/web")).status == 200
        assert await api.call("DELETE", "/services/web") == (404, {"message": "service web not found"})
        assert api.backend.state.tasks_of_service(service_id)[0].desired_state is TaskState.REMOVE

    run(scenario)


@pytest.mark.integration
def test_jobs_show_their_execution() -> None:
    backend = single_node_cluster()

    async def scenario(api: Api) -> None:
        await api.create(Mode={"ReplicatedJob": {"TotalCompletions": 4}})
        _, service = await api.call("GET", "/services/web")
        assert service["JobStatus"] == {"JobIteration": {}, "LastExecution": "2026-11-23T18:50:31.5Z"}
        _, services = await api.call("GET", "/services?status=1")
        assert services[0]["ServiceStatus"] == {"RunningTasks": 0, "DesiredTasks": 1, "CompletedTasks": 0}

    run(scenario, lifecycle=manager(backend))


def test_generated_names_are_valid_and_unique() -> None:
    for _ in range(100):
        service_id = new_id()
        name = name_for(service_id, taken=())
        assert _NAME.fullmatch(name)
        other = name_for(service_id, taken=(name,))
        assert other != name
        assert _NAME.fullmatch(other)


@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.GLOBAL])
def test_tasks_on_a_down_node_do_not_count_as_running(mode: ServiceMode) -> None:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.create(make_spec(replicas=2, mode=mode))
    make_running_task(scene, "web-id", "n1", slot=1)
    make_running_task(scene, "web-id", "n2", slot=2)
    assert status_of(scene.state.service("web-id"), scene.state)["RunningTasks"] == 2
    scene.apply(act.SetNodeState("n1", NodeState.DOWN, "heartbeat failure"))
    assert status_of(scene.state.service("web-id"), scene.state)["RunningTasks"] == 1
    scene.apply(act.RemoveNode("n1"))
    assert status_of(scene.state.service("web-id"), scene.state)["RunningTasks"] == 1

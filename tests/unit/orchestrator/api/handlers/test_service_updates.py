"""Service updates over HTTP: new versions, rollback targets and rejections."""

from typing import Any

import pytest

from tests.unit.orchestrator.api.client import IMAGE_SPEC, Api, run
from tests.unit.orchestrator.api.handlers.test_services import RPC, published, template
from tests.unit.orchestrator.api.served import run_tasks

pytestmark = pytest.mark.integration


def test_update_and_two_rollbacks() -> None:
    async def scenario(api: Api) -> None:
        await api.create()
        for image in ("nginx:2", None, None):
            _, service = await api.call("GET", "/services/web")
            query = {"version": str(service["Version"]["Index"]), **({} if image else {"rollback": "previous"})}
            spec = service["Spec"]
            spec["TaskTemplate"]["ContainerSpec"]["Image"] = image or "nginx:9"
            assert await api.call("POST", "/services/web/update", spec, params=query) == (200, {"Warnings": None})
        _, service = await api.call("GET", "/services/web")
        assert service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == "nginx:2"
        assert service["PreviousSpec"]["TaskTemplate"]["ContainerSpec"]["Image"] == "nginx:1"
        assert service["UpdateStatus"]["State"] == "rollback_started"
        assert service["UpdateStatus"]["Message"] == "manually requested rollback"

    run(scenario)


def test_identical_spec_starts_no_rolling_update() -> None:
    async def scenario(api: Api) -> None:
        await api.create(**template(Env=["A=b"]), **published(8080))
        run_tasks(api.backend)
        _, service = await api.call("GET", "/services/web?insertDefaults=false")
        before = api.backend.state.service(service["ID"]).spec_version
        path = f"/services/web/update?version={service['Version']['Index']}"
        assert (await api.call("POST", path, service["Spec"]))[0] == 200
        after = api.backend.state.service(service["ID"])
        assert after.spec_version == before
        assert after.update_status is None

    run(scenario)


@pytest.mark.parametrize(
    ("query", "changes", "status", "message"),
    [
        ("", {}, 400, "invalid service version '': strconv.ParseUint: parsing \"\": invalid syntax"),
        ("?version=-1", {}, 400, "invalid service version '-1': strconv.ParseUint: parsing \"-1\": invalid syntax"),
        ("?version=1", {}, 500, RPC.format("Unknown", "update out of sequence")),
        ("?version=1", {"Name": "x"}, 501, RPC.format("Unimplemented", "renaming services is not supported")),
        (
            "?version=1",
            {"Mode": {"Global": {}}},
            501,
            RPC.format("Unimplemented", "service mode change is not allowed"),
        ),
        ("?version=1&rollback=next", {}, 400, "unrecognized rollback option next"),
        ("?version=1&registryAuthFrom=x", {}, 400, "unsupported registryAuthFrom value"),
        (
            "?version=1&registryAuthFrom=previous-spec",
            {},
            400,
            RPC.format("FailedPrecondition", "service does not have a previous spec"),
        ),
    ],
)
def test_rejected_updates(query: str, changes: Any, status: int, message: str) -> None:
    async def scenario(api: Api) -> None:
        await api.create()
        response = await api.call("POST", f"/services/web/update{query}", {**IMAGE_SPEC, **changes})
        assert response == (status, {"message": message})

    run(scenario)


def test_mounts_in_another_order_restart_nothing() -> None:
    """`docker stack deploy` sends mounts in file order, but `docker service update` sorts them."""
    mounts = [{"Type": "volume", "Source": name, "Target": f"/{name}"} for name in ("zz", "aa")]

    async def scenario(api: Api) -> None:
        service_id = await api.create(**template(Mounts=mounts))
        run_tasks(api.backend)
        made = api.backend.state.service(service_id)
        path = f"/services/web/update?version={made.version}"
        body = {**IMAGE_SPEC, **template(Mounts=mounts[::-1])}
        assert (await api.call("POST", path, body))[0] == 200
        service = api.backend.state.service(service_id)
        assert service.version > made.version
        assert (service.spec_version, service.update_status) == (made.spec_version, None)

    run(scenario)


def test_rollback_without_a_previous_spec() -> None:
    async def scenario(api: Api) -> None:
        service_id = await api.create()
        path = f"/services/web/update?version={api.backend.state.index}&rollback=previous"
        message = RPC.format("FailedPrecondition", f"service {service_id} does not have a previous spec")
        assert await api.call("POST", path, IMAGE_SPEC) == (400, {"message": message})

    run(scenario)


def test_previous_spec_is_the_last_spec_but_rollback_targets_the_last_version() -> None:
    async def scenario(api: Api) -> None:
        await api.create(**template(Image="good"))
        for labels in ({}, {"a": "1"}, {"a": "1"}):
            _, before = await api.call("GET", "/services/web")
            body = {"Name": "web", "Labels": labels, **template(Image="bad")}
            version = before["Version"]["Index"]
            assert (await api.call("POST", f"/services/web/update?version={version}", body))[0] == 200
            _, after = await api.call("GET", "/services/web")
            assert after["PreviousSpec"] == before["Spec"]
        assert after["PreviousSpec"] == after["Spec"]
        url = f"/services/web/update?version={after['Version']['Index']}&rollback=previous"
        assert (await api.call("POST", url, body))[0] == 200
        _, restored = await api.call("GET", "/services/web")
        assert restored["PreviousSpec"] == after["Spec"]
        assert not restored["Spec"]["Labels"]

    run(scenario)


def test_tasks_that_satisfy_a_changed_placement_are_up_to_date() -> None:
    """After an update, the CLI waits until the desired number of tasks is up to date."""

    async def scenario(api: Api) -> None:
        service_id = await api.create()
        run_tasks(api.backend)
        counts = []
        for constraint in ("node.id!=elsewhere", "node.id==elsewhere"):
            version = api.backend.state.service(service_id).version
            changed = {**IMAGE_SPEC["TaskTemplate"], "Placement": {"Constraints": [constraint]}}
            body = {**IMAGE_SPEC, "TaskTemplate": changed}
            assert (await api.call("POST", f"/services/web/update?version={version}", body))[0] == 200
            _, tasks = await api.call("GET", "/tasks", params={"filters": '{"_up-to-date":["true"]}'})
            counts.append(len(tasks))
        assert counts == [1, 0]

    run(scenario)

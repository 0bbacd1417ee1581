"""`/secrets` and `/configs`."""

import base64
from typing import Any

import pytest

from tests.unit.orchestrator.api.client import Api, run

pytestmark = pytest.mark.integration

KINDS = ("secret", "config")
DATA = base64.b64encode(b"s3same").decode()


async def create_file(api: Api, kind: str, name: str = "key", data: bytes = b"s3same", **more: Any) -> str:
    body = {"Name": name, "Data": base64.b64encode(data).decode(), **more}
    status, response = await api.call("POST", f"/{kind}s/create", body)
    assert status == 201, response
    object_id: str = response["ID"]
    return object_id


def with_file(kind: str, object_id: str, target: str = "key", name: str = "key") -> dict[str, Any]:
    title = kind.capitalize()
    file = {"Name": target, "UID": "0", "GID": "0", "Mode": 0o400}
    reference = {"File": file, f"{title}ID": object_id, f"{title}Name": name}
    return {"TaskTemplate": {"ContainerSpec": {"Image": "nginx:1", f"{title}s": [reference]}}}


@pytest.mark.parametrize("kind", KINDS)
def test_lifecycle(kind: str) -> None:
    async def scenario(api: Api) -> None:
        object_id = await create_file(api, kind, Labels={"a": "1"})
        status, found = await api.call("GET", f"/{kind}s/key")
        assert status == 200
        assert found["ID"] == object_id
        assert found["Spec"]["Name"] == "key"
        assert found["Spec"]["Labels"] == {"a": "1"}
        # The API never returns the content of a secret.
        assert found["Spec"].get("Data") == (DATA if kind == "config" else None)
        assert (await api.call("GET", f"/{kind}s"))[1] == [found]

        version = found["Version"]["Index"]
        body = {"Name": "key", "Data": DATA, "Labels": {"b": "2"}}
        assert (await api.call("POST", f"/{kind}s/{object_id}/update?version={version}", body))[0] == 200
        status, response = await api.call("POST", f"/{kind}s/{object_id}/update?version={version}", body)
        assert (status, response["message"]) == (500, "rpc error: code = Unknown desc = update out of sequence")
        changed = (await api.call("GET", f"/{kind}s/{object_id}"))[1]
        assert changed["Spec"]["Labels"] == {"b": "2"}
        assert changed["Version"]["Index"] > version

        assert (await api.call("DELETE", f"/{kind}s/key"))[0] == 204
        status, response = await api.call("GET", f"/{kind}s/key")
        assert (status, response["message"]) == (404, f"{kind} key not found")

    run(scenario)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("body", "status", "message"),
    [
        ({"Data": DATA}, 400, "rpc error: code = InvalidArgument desc = name must be provided"),
        (
            {"Name": "-x", "Data": DATA},
            400,
            "rpc error: code = InvalidArgument desc = invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and "
            "the start and end character must be [a-zA-Z0-9]",
        ),
        ({"Name": "key", "Data": DATA}, 409, "rpc error: code = AlreadyExists desc = {kind} key already exists"),
        (
            {"Name": "new"},
            400,
            "rpc error: code = InvalidArgument desc = {kind} data must be larger than 0 and less than {limit} bytes",
        ),
        (
            {"Name": "new", "Data": DATA, "Templating": {"Name": "jinja"}},
            501,
            "rpc error: code = Unimplemented desc = {kind} templating driver 'jinja' is not supported",
        ),
    ],
)
def test_invalid_create_requests(kind: str, body: dict[str, Any], status: int, message: str) -> None:
    async def scenario(api: Api) -> None:
        await create_file(api, kind)
        limit = 512_000 if kind == "secret" else 1_024_000
        expected = message.format(kind=kind, limit=limit) if "{" in message else message
        response = await api.call("POST", f"/{kind}s/create", body)
        assert response == (status, {"message": expected})

    run(scenario)


def test_secret_driver_is_rejected_by_name() -> None:
    async def scenario(api: Api) -> None:
        status, response = await api.call("POST", "/secrets/create", {"Name": "x", "Driver": {"Name": "vault"}})
        assert status == 501
        assert "secret driver 'vault' is not supported" in response["message"]

    run(scenario)


@pytest.mark.parametrize("kind", KINDS)
def test_templating_driver_is_returned_and_immutable(kind: str) -> None:
    async def scenario(api: Api) -> None:
        object_id = await create_file(api, kind, Templating={"Name": "golang"})
        found = (await api.call("GET", f"/{kind}s/{object_id}"))[1]
        assert found["Spec"]["Templating"] == {"Name": "golang"}
        body = {**found["Spec"], "Labels": {"b": "2"}}
        path = f"/{kind}s/{object_id}/update?version={found['Version']['Index']}"
        status, response = await api.call("POST", path, {**body, "Templating": {"Name": ""}})
        assert (status, "only updates to Labels are allowed" in response["message"]) == (400, True)
        assert (await api.call("POST", path, body))[0] == 200

    run(scenario)


@pytest.mark.parametrize("kind", KINDS)
def test_only_labels_can_change(kind: str) -> None:
    async def scenario(api: Api) -> None:
        object_id = await create_file(api, kind)
        index = (await api.call("GET", f"/{kind}s/{object_id}"))[1]["Version"]["Index"]
        for body in ({"Name": "other"}, {"Name": "key", "Data": base64.b64encode(b"x").decode()}):
            response = await api.call("POST", f"/{kind}s/{object_id}/update?version={index}", body)
            text = "rpc error: code = InvalidArgument desc = only updates to Labels are allowed"
            assert response == (400, {"message": text})
        response = await api.call("POST", f"/{kind}s/{object_id}/update", {"Name": "key"})
        assert response == (400, {"message": f"invalid {kind} version"})

    run(scenario)


@pytest.mark.parametrize("kind", KINDS)
def test_filters(kind: str) -> None:
    async def scenario(api: Api) -> None:
        first = await create_file(api, kind, "app-key", Labels={"tier": "front"})
        await create_file(api, kind, "app")
        for filters, expected in (
            ('{"name":["app"]}', ["app-key", "app"]),
            ('{"names":["app"]}', ["app"]),
            (f'{{"id":["{first[:5]}"]}}', ["app-key"]),
            ('{"label":["tier"]}', ["app-key"]),
            ('{"label":["tier=back"]}', []),
        ):
            listed = (await api.call("GET", f"/{kind}s", params={"filters": filters}))[1]
            assert [item["Spec"]["Name"] for item in listed] == expected, filters
        response = await api.call("GET", f"/{kind}s", params={"filters": '{"color":["red"]}'})
        assert response == (400, {"message": "invalid filter 'color'"})

    run(scenario)


@pytest.mark.parametrize("kind", KINDS)
def test_file_in_use_cannot_be_removed(kind: str) -> None:
    async def scenario(api: Api) -> None:
        object_id = await create_file(api, kind)
        await api.create(Name="web", **with_file(kind, object_id))
        response = await api.call("DELETE", f"/{kind}s/key")
        in_use = f"{kind} 'key' is in use by the following service: web"
        assert response == (400, {"message": f"rpc error: code = InvalidArgument desc = {in_use}"})
        await api.create(Name="api", **with_file(kind, object_id))
        response = await api.call("DELETE", f"/{kind}s/key")
        assert response[1]["message"].endswith("in use by the following services: web, api")
        for name in ("web", "api"):
            await api.call("DELETE", f"/services/{name}")
        assert (await api.call("DELETE", f"/{kind}s/key"))[0] == 204

    run(scenario)


@pytest.mark.parametrize("kind", KINDS)
def test_service_references_must_exist_and_have_distinct_targets(kind: str) -> None:
    async def scenario(api: Api) -> None:
        response = await api.call("POST", "/services/create", {"Name": "web", **with_file(kind, "none", name="lost")})
        assert response == (400, {"message": f"rpc error: code = InvalidArgument desc = {kind} not found: lost"})
        first, second = await create_file(api, kind, "one"), await create_file(api, kind, "two")
        spec = with_file(kind, first, name="one")
        other = with_file(kind, second, name="two")
        field = f"{kind.capitalize()}s"
        spec["TaskTemplate"]["ContainerSpec"][field] += other["TaskTemplate"]["ContainerSpec"][field]
        status, response = await api.call("POST", "/services/create", {"Name": "web", **spec})
        assert status == 400
        assert "have a conflicting target: 'key'" in response["message"]

    run(scenario)


@pytest.mark.parametrize("kind", KINDS)
def test_rollback_to_a_removed_file_is_rejected(kind: str) -> None:
    async def scenario(api: Api) -> None:
        object_id = await create_file(api, kind)
        service_id = await api.create(Name="web", **with_file(kind, object_id))
        plain = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx:1"}}}
        for query, expected in (("", 200), ("&rollback=previous", 400)):
            index = (await api.call("GET", f"/services/{service_id}"))[1]["Version"]["Index"]
            status, response = await api.call("POST", f"/services/{service_id}/update?version={index}{query}", plain)
            assert status == expected, response
            await api.call("DELETE", f"/{kind}s/key")
        assert response["message"].endswith(f"{kind} not found: key")

    run(scenario)


def test_secret_is_stored_encrypted() -> None:
    async def scenario(api: Api) -> None:
        await create_file(api, "secret", data=b"plain text")
        (secret,) = api.backend.state.secrets.values()
        assert b"plain text" not in secret.sealed
        assert api.backend.vault.open(secret.id, secret.sealed) == b"plain text"

    run(scenario)

"""Request bodies that are invalid JSON, do not match their headers, or are too deep or too large."""

import gzip
import io
from typing import Any

import msgspec
import pytest

from orchestrator.api.requests import DEPTH_MAX
from tests.unit.orchestrator.api.client import Api, run

pytestmark = pytest.mark.integration

JSON = {"Content-Type": "application/json"}


UNCHECKED = (b'{"TaskTemplate":{"ContainerSpec":{"Image":"a","Mounts":[{"ClusterOptions":', b"}]}}}")
"""The prefix and suffix around an object whose shape the API does not validate."""


def nested(depth: int) -> bytes:
    return b'{"a":' * depth + b"1" + b"}" * depth


def post(path: str, data: bytes, **headers: str) -> tuple[int, str]:
    """POST the data and return (status, message); also check that the API still serves reads."""
    found: list[tuple[int, str]] = []

    async def scenario(api: Api) -> None:
        response = await api.response(
            "POST", path, data=io.BytesIO(data), headers={**JSON, "Connection": "close", **headers}
        )
        text = await response.text()
        found.append((response.status, msgspec.json.decode(text).get("message", "") if text[:1] == "{" else text))
        assert (await api.response("GET", "/services")).status == 200

    run(scenario)
    return found[0]


@pytest.mark.parametrize("encoding", ["gzip", "deflate"])
def test_body_that_does_not_match_its_content_encoding_is_rejected(encoding: str) -> None:
    status, _ = post("/services/create", b"{}{}{}", **{"Content-Encoding": encoding})
    assert status == 400


@pytest.mark.parametrize("data", [b" " * 5_000_000, gzip.compress(b" " * 50_000_000)], ids=["plain", "packed"])
def test_oversized_body_is_rejected(data: bytes) -> None:
    headers = {"Content-Encoding": "gzip"} if len(data) < 5_000_000 else {}
    assert post("/services/create", data, **headers) == (413, "request body too large")


@pytest.mark.parametrize(
    "data", [b"{", b"[]", b"1", b'"x"', b"\xff", b'{"Name":"\xff"}', b'{"Name":"\\ud800"}', b"nul"]
)
@pytest.mark.parametrize(
    "path", ["/services/create", "/networks/create", "/containers/create", "/networks/mesh/connect", "/swarm/init"]
)
def test_body_that_is_not_a_json_object_is_rejected(path: str, data: bytes) -> None:
    status, message = post(path, data)
    assert status in (400, 503), message
    assert message.startswith(("invalid JSON: ", "This node is already part"))


@pytest.mark.parametrize("depth", [DEPTH_MAX, DEPTH_MAX + 1, 500, 970, 976, 990, 1000, 1100])
@pytest.mark.parametrize("around", [(b"", b""), UNCHECKED], ids=["bare", "in"])
@pytest.mark.parametrize("path", ["/services/create", "/containers/create"])
def test_nesting_beyond_the_maximum_depth_is_rejected(path: str, around: tuple[bytes, bytes], depth: int) -> None:
    inner = depth - around[0].count(b"{") - around[0].count(b"[")
    status, message = post(path, around[0] + nested(inner) + around[1])
    assert status in (201, 400, 404), message
    assert (status == 400 and message.startswith("invalid JSON: ")) is (depth > DEPTH_MAX), message


@pytest.mark.parametrize("body", [{"EndpointConfig": 1}, {"EndpointConfig": {"IPAMConfig": []}}, {"Container": {}}])
def test_objects_passed_to_the_engine_are_not_validated(body: dict[str, Any]) -> None:
    async def scenario(api: Api) -> None:
        status, response = await api.call("POST", "/networks/none/connect", body)
        assert (status, response["message"]) == (404, "network none not found")

    run(scenario)


@pytest.mark.parametrize(
    "path",
    [f"/services/web/update?version={'9' * 5000}", f"/v{'9' * 5000}.1/services", f"/v1.{'9' * 5000}/services"],
    ids=["object", "major", "minor"],
)
def test_numbers_with_thousands_of_digits_are_rejected(path: str) -> None:
    async def scenario(api: Api) -> None:
        response = await api.response("POST", path, json={})
        assert response.status in (400, 404)

    run(scenario)

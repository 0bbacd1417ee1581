"""An engine's refusal is one line with advice, and is still the exception that docker-py raises."""

from __future__ import annotations

import io
import json

import pytest
from docker import APIClient
from docker.errors import APIError, ImageNotFound, NotFound
from requests import Response

from pytest_swarm import SwarmError
from pytest_swarm.runtime.host.error_format import format_error
from pytest_swarm.runtime.host.refusals import explain_refusals

NO_LEADER = "rpc error: code = Unknown desc = The swarm does not have a leader.\nToo few managers are online."


def refusal(status: int, message: str) -> APIError:
    """Return what a client raises for this response. Its request is never sent."""
    response = Response()
    response.status_code = status
    response.raw = io.BytesIO(json.dumps({"message": message}).encode())
    with APIClient("unix:///missing", version="1.45") as api:
        api.request = lambda *_, **__: response
        explain_refusals(api)
        with pytest.raises(APIError) as raised:
            api.inspect_service("web")
    return raised.value


@pytest.mark.parametrize(
    ("status", "message", "kind", "advice"),
    [
        (503, NO_LEADER, APIError, "restore the managers"),
        (404, "service web not found", NotFound, "check the name"),
        (404, "No such image: web:3", ImageNotFound, "swarm_images"),
        (400, "invalid mount config", APIError, "correct the request's settings"),
        (500, "write /var/lib/docker: no space left on device", APIError, "free some disk space"),
    ],
)
def test_a_refusal_has_both_types_and_advice(status: int, message: str, kind: type, advice: str) -> None:
    error = refusal(status, message)

    assert isinstance(error, kind)
    assert isinstance(error, SwarmError)
    assert isinstance(error, NotFound) == (status == 404)
    assert (error.status_code, error.explanation) == (status, message)
    assert advice in str(error)
    assert advice in format_error(error)


def test_a_refusal_is_one_line_without_a_chained_error() -> None:
    error = refusal(503, NO_LEADER)

    assert str(error).startswith("the engine refused the request (HTTP 503): The swarm does not have a leader. Too few")
    assert (error.__cause__, error.__suppress_context__) == (None, True)

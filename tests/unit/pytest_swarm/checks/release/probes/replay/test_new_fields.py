"""A replay sends the fields that a form has gained since the recording."""

from __future__ import annotations

import pytest

from pytest_swarm.checks.release.probes.replay.new_fields import with_fields
from pytest_swarm.stack.client.messages import Request, Response
from tests.unit.pytest_swarm.checks.release.probes.replay.visits import Visit, page, reply

FORM = "application/x-www-form-urlencoded"
GAINED = """<select name="collection"><option value="1">Root<option value="2" selected>Trips</select>
<input type="hidden" name="step" value="a b"><input type="checkbox" name="public" value="on"><input name="note">"""


def test_an_upload_still_stores_its_image_when_its_form_asks_for_a_collection() -> None:
    bodies: list[bytes] = []

    def application(version: int, request: Request) -> Response:
        if request.method == "GET":
            return page(f'<form action="add/"><input name="size" value="1">{GAINED if bodies else ""}</form>')
        bodies.append(request.body)
        return reply({"image_id": len(bodies)} if len(bodies) == 1 or b"collection" in request.body else {"draft": 1})

    visit = Visit(
        application, lambda client: (client("/images/"), client("/images/add/", None, "POST", Content_Type=FORM))
    )

    assert (visit.excluded, bodies[-1]) == ({}, b"collection=2&step=a+b")


@pytest.mark.parametrize(
    ("media_type", "body"),
    [
        ("multipart/form-data; boundary=x", b'--x\r\nContent-Disposition: form-data; name="a"\r\n\r\n1\r\n--x--'),
        ("application/json", b"--x--"),
    ],
)
def test_only_a_form_gets_the_fields(media_type: str, body: bytes) -> None:
    request = Request("POST", "/", headers=(("Content-Type", media_type),), body=b"--x--")

    assert with_fields(request, {"a": "1"}).body == body

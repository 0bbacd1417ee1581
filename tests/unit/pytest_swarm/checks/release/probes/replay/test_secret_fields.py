"""A disposable stack masks only secrets, so they must be found in every kind of request."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from pytest_swarm.checks.release.probes.replay.matrix import Matrix
from pytest_swarm.stack.client.messages import Request
from swarm_loadgen.masking import Mask

SECRET = "f3Kq9ZxT71LmB0vR8sWd42Yh"
PART = '--b\r\nContent-Disposition: form-data; name="{}"\r\nContent-Type: text/plain\r\n\r\n{}\r\n'


@pytest.mark.parametrize(
    ("query", "kind", "body"),
    [
        ("q=teapot&access_token=$", "", ""),
        ("q=teapot&code=$", "", ""),
        ("q=teapot&next=%2Freset%3Ftoken%3D$", "", ""),
        ("", "application/x-www-form-urlencoded", "q=teapot&user%5Bpassword%5D=$"),
        ("", "", "q=teapot&pw=$"),
        ("", "application/json", '{"q": "teapot", "users": [{"apiKey": "$"}]}'),
        ("", "text/plain", '{"q": "teapot", "password": {"first": "$"}}'),
        ("", "application/json", '{"q": "teapot", "url": "smtp://ann:$@mail"}'),
        ("", "multipart/form-data; boundary=b", PART.format("q", "teapot") + PART.format("password", "$") + "--b--"),
        ("", "text/xml", "<a><q>teapot</q><Password>$</Password></a>"),
    ],
)
def test_only_a_real_site_masks_what_was_typed(query: str, kind: str, body: str) -> None:
    query, body = (each.replace("$", SECRET) for each in (query, body))
    request = Request("POST", f"/?{query}", headers=(("Content-Type", kind),), body=body.encode())
    control = Mock(steps=[], attempts=[Mock(request=request, step=Mock(request=request, public=frozenset()))])

    shown = [Matrix(control, Mask(), is_disposable=each).redact(f"teapot {SECRET}") for each in (True, False)]

    assert shown == ["teapot *", "* *"]

"""A request has the same bytes as with `http.client`."""

from __future__ import annotations

import http.client
import itertools
from types import SimpleNamespace

import pytest

from swarm_loadgen.request_head import encode_head, host_header

TARGETS = [("shop", 80), ("10.0.0.1", 8080), ("::1", 443), ("bücher.example", 80)]
HEADERS = [
    {},
    {"HOST": "shop", "accept-encoding": "gzip", "X-Name": "é", "X-Empty": ""},
    {"content-length": "3"},
    {"Transfer-Encoding": "chunked"},
]


@pytest.mark.parametrize("method", ["GET", "POST", "PUT", "PATCH", "DELETE"])
def test_the_head_equals_that_of_the_standard_library(method: str) -> None:
    for target, path, headers, body in itertools.product(TARGETS, ["", "/a?b=c"], HEADERS, [None, b"", b"abc"]):
        sent: list[bytes] = []
        standard = http.client.HTTPConnection(*target)
        standard.sock = SimpleNamespace(sendall=sent.append)
        standard.request(method, path, body, headers)

        assert encode_head(method, path, host_header(*target), headers, None if body is None else len(body)) == sent[0]


@pytest.mark.parametrize("path", ["/a b", "/\r\nX: y"])
def test_a_path_cannot_break_the_request_line(path: str) -> None:
    with pytest.raises(http.client.InvalidURL):
        encode_head("GET", path, "shop", {}, None)


@pytest.mark.parametrize("headers", [{"A": "b\r\nC: d"}, {"A": "b\n"}, {"A:": "b"}, {" A": "b"}, {"": "b"}])
def test_a_header_cannot_break_its_line(headers: dict[str, str]) -> None:
    with pytest.raises(ValueError, match="invalid name or value"):
        encode_head("GET", "/", "shop", headers, None)

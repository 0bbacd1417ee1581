"""A complete head is read as `http.client` reads it."""

from __future__ import annotations

import http.client
import io
import itertools
from types import SimpleNamespace

import pytest

from swarm_loadgen.strict_response import CheckedResponse

LINES = [
    *(b"Content-Length: 2\r\n", b"content-length:\t3 \n", b"Content-Length: -1\r\n", b"Content-Length: two\r\n"),
    *(b"Transfer-Encoding: Chunked\r\n", b"Connection: close\r\n", b"Connection: keep-alive\r\n"),
    *(b"A:\r\n", b"a: \xe9\x85\x0c: b\r\n", b"Content-Type: text/html; charset=latin-1\r\n"),
    *(b" folded\r\n", b"no colon\r\n", b"A : b\r\n", b"A: b\rC: d\r\n", b": b\r\n"),
]


def read(response_class: type[http.client.HTTPResponse], head: bytes, method: str) -> tuple[object, ...]:
    with response_class(SimpleNamespace(makefile=lambda *_, **__: io.BytesIO(head)), method=method) as response:
        response.begin()
        headers = response.headers
        framing = (response.status, response.length, response.chunked, response.will_close)
        return framing, headers.items(), headers["A"], headers.get_all("A"), headers.get_content_charset()


@pytest.mark.parametrize(
    ("method", "start"),
    [
        ("GET", b"HTTP/1.1 200 OK\r\n"),
        ("GET", b"HTTP/1.0 500\n"),
        ("GET", b"HTTP/1.1 100 Continue\r\nA: interim\r\n\r\nHTTP/1.1 204 No Content\r\n"),
        ("GET", b"HTTP/1.1 304 Not Modified\r\n"),
        ("GET", b"HTTP/1.1 101 Switching Protocols\r\n"),
        ("HEAD", b"HTTP/1.1 200 OK\r\n"),
    ],
)
def test_headers_and_framing_equal_those_of_the_standard_library(method: str, start: bytes) -> None:
    for first, second in itertools.product([b"", *LINES], repeat=2):
        head = start + first + second + b"\r\n"

        assert read(CheckedResponse, head, method) == read(http.client.HTTPResponse, head, method), head


@pytest.mark.parametrize(
    ("codings", "is_chunked"),
    [
        (b"gzip, chunked", True),
        (b"chunked \t", True),
        (b"gzip\r\nTransfer-Encoding: chunked", True),
        (b"chunked, gzip", False),
        (b"", False),
    ],
)
def test_the_last_transfer_coding_frames_the_body(codings: bytes, is_chunked: bool) -> None:
    head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: " + codings + b"\r\n\r\n"

    assert read(CheckedResponse, head, "GET")[0] == (200, None, is_chunked, not is_chunked)

"""Encodes the head of an HTTP/1.1 request as `http.client` does, at a fraction of its cost. Pure."""

from __future__ import annotations

import functools
import http.client
import re
from collections.abc import Mapping

_EXPECTS_BODY = ("PATCH", "POST", "PUT")
_NOT_IN_REQUEST_LINE = re.compile(r"[\x00-\x20\x7f]")
_HEADER_NAME = re.compile(rb"[^:\s][^:\r\n]*")
_LINE_BREAK = re.compile(r"[\r\n]")


@functools.lru_cache
def host_header(host: str, port: int) -> str:
    name = f"[{host.partition('%')[0]}]" if ":" in host else host.encode("idna").decode()
    return name if port == http.client.HTTP_PORT else f"{name}:{port}"


def encode_head(method: str, path: str, host: str, headers: Mapping[str, str], length: int | None) -> bytes:
    """`length` is None without a body. Raises InvalidURL or ValueError for text that would break the framing."""
    if _NOT_IN_REQUEST_LINE.search(method + path):
        raise http.client.InvalidURL("the method or the path contains a space or a control character")
    given = set(map(str.lower, headers))
    lines = [f"{method} {path or '/'} HTTP/1.1".encode("ascii")]
    if "host" not in given:
        lines.append(_header_line("Host", host))
    if "accept-encoding" not in given:
        lines.append(b"Accept-Encoding: identity")
    needs_length = length is not None or method.upper() in _EXPECTS_BODY
    if needs_length and given.isdisjoint(("content-length", "transfer-encoding")):
        lines.append(b"Content-Length: %d" % (length or 0))
    lines += map(_header_line, headers, headers.values())
    return b"\r\n".join(lines) + b"\r\n\r\n"


@functools.lru_cache
def _header_line(name: str, value: str) -> bytes:
    if not _HEADER_NAME.fullmatch(name.encode("ascii")) or _LINE_BREAK.search(value):
        raise ValueError(f"the header {name!r} has an invalid name or value")
    return f"{name}: {value}".encode("latin-1")

"""Parses the head of an HTTP/1 message, as far as the proxy needs it.

Pure. All bytes that need no change are preserved.
"""

import re
from collections.abc import Mapping, Sequence
from urllib.parse import urlsplit

from msgspec import Struct

END_OF_HEAD = b"\r\n\r\n"
MAX_HEAD_BYTES = 64 * 1024

_REQUEST_LINE = re.compile(rb"([!#$%&'*+.^_`|~0-9A-Za-z-]+) (\S+) HTTP/1\.[01]")
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] (\d{3})(?: .*)?")
_HEADERS = re.compile(rb"(?:[!#$%&'*+.^_`|~0-9A-Za-z-]+:[^\n]*\r\n)*\r\n")
_FRAMING_HEADERS = re.compile(
    rb"^(connection|content-length|upgrade|transfer-encoding|expect|trailer):([^\n]*)\r$", re.IGNORECASE | re.MULTILINE
)
"""The headers that determine message framing and connection reuse."""
_CONNECTION_HEADERS = re.compile(rb"^(?:connection|keep-alive|proxy-connection):[^\n]*\n", re.IGNORECASE | re.MULTILINE)
_LENGTH = re.compile(rb"[0-9]{1,18}")
_STATUS_WITHOUT_BODY = (204, 304)


class MalformedHead(ValueError):
    """The bytes are not a valid HTTP/1 message head."""


class RequestHead(Struct, frozen=True):
    """The head of a request. `raw` is the original text, including the empty line at the end."""

    method: str
    path: str
    """The request target without query, scheme and authority."""
    is_upgrade: bool
    """Whether the client requests a protocol upgrade (exec, attach, BuildKit sessions)."""
    raw: bytes
    body_bytes: int | None
    """The length of the body, if another request may follow on the connection; else None."""


def parse_request_head(raw: bytes) -> RequestHead:
    """Parse a request head, including its terminating empty line. Raises `MalformedHead`."""
    first_line, _, headers = raw.partition(b"\r\n")
    match = _REQUEST_LINE.fullmatch(first_line)
    if match is None:
        raise MalformedHead("malformed HTTP request")
    fields = _fields(headers)
    try:
        path = urlsplit(match[2].decode("ascii")).path
    except ValueError as error:
        raise MalformedHead("malformed request target") from error
    if not path.startswith(("/", "*")):
        raise MalformedHead("malformed request target")
    return RequestHead(
        method=match[1].decode(),
        path=path,
        is_upgrade=b"upgrade" in fields,
        raw=raw,
        body_bytes=_body_bytes(fields, 0) if first_line.endswith(b"1.1") else None,
    )


def response_body_bytes(raw: bytes, method: str) -> int | None:
    """The body length of a response to this method; None unless the connection can be reused afterwards.

    Raises `MalformedHead`.
    """
    is_empty = method == "HEAD" or response_status(raw) in _STATUS_WITHOUT_BODY
    if not raw.startswith(b"HTTP/1.1"):
        return None
    length = _body_bytes(_fields(raw.partition(b"\r\n")[2]), 0 if is_empty else None)
    return 0 if is_empty and length is not None else length


def response_status(raw: bytes) -> int:
    """The status code of a response's head. Raises `MalformedHead`."""
    match = _STATUS_LINE.fullmatch(raw.partition(b"\r\n")[0])
    if match is None:
        raise MalformedHead("malformed HTTP response")
    return int(match[1])


def with_connection_close(raw: bytes) -> bytes:
    """The same head with `Connection: close`. Raises `MalformedHead`."""
    first_line, _, headers = raw.partition(b"\r\n")
    _fields(headers)
    return b"%s\r\n%sConnection: close%s" % (first_line, _CONNECTION_HEADERS.sub(b"", headers[:-2]), END_OF_HEAD)


def _fields(headers: bytes) -> dict[bytes, list[bytes]]:
    """The values of the framing headers, by lower-case name. Raises `MalformedHead`."""
    if _HEADERS.fullmatch(headers) is None:
        raise MalformedHead("malformed HTTP header")
    fields: dict[bytes, list[bytes]] = {}
    for name, value in _FRAMING_HEADERS.findall(headers):
        fields.setdefault(name.lower(), []).append(value.strip())
    return fields


def _body_bytes(fields: Mapping[bytes, Sequence[bytes]], without_length: int | None) -> int | None:
    """The declared body length; None if the body is framed otherwise, or the connection is not keep-alive."""
    lengths = fields.get(b"content-length", ())
    is_keep_alive = all(value.lower() == b"keep-alive" for value in fields.get(b"connection", ()))
    if not is_keep_alive or fields.keys() - {b"connection", b"content-length"}:
        return None
    if not lengths:
        return without_length
    return int(lengths[0]) if len(lengths) == 1 and _LENGTH.fullmatch(lengths[0]) else None

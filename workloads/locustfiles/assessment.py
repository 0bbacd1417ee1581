"""Decides whether a response is a good one, and describes it in the request's record. The same for every protocol."""

from __future__ import annotations

import dataclasses
import http.client
import re
from collections.abc import Iterable, Mapping

from pytest_swarm.ledger.client_record import ANSWERED, HTTP_ERROR, TRUNCATED, WITHOUT_END, WITHOUT_TEXT, ClientRecord
from pytest_swarm.ledger.masking import Mask, printable
from pytest_swarm.ledger.placeholders import url_without_secrets
from workloads.locustfiles.request import Request
from workloads.locustfiles.shapes import Imprints, shape_of

UNEXPECTED_STATUS = "unexpected-status"
"""The `error` of a complete response whose status is not one of the expected."""

_LOCATION_SHOWN = 200
_TEXT_SHOWN = 80
_HELD = re.compile(r"(?:^|,)\s*held\s*;\s*dur=([0-9]{1,9}(?:\.[0-9]+)?)")
_CACHE_HEADER = re.compile(r"(?:[\w-]+-)?cache(?:-status)?", re.IGNORECASE)
"""Such as X-Cache, CF-Cache-Status and X-Proxy-Cache."""
_CACHE_HIT = re.compile(r"(?<![a-z])(?:hit|stale|updating)(?![a-z])", re.IGNORECASE)
_STANDARD_HIT = re.compile(r";\s*hit(?:=\?1)?\s*(?:[;,]|$)")
"""The parameter of Cache-Status (RFC 9211). There, `fwd=stale` means that the origin was asked."""
_IMPRINTS = Imprints()


@dataclasses.dataclass(frozen=True)
class Response:
    """A response as it was received, with the request that caused it."""

    method: str
    path: str
    """Includes the query."""
    request_headers: Mapping[str, str]
    status: int
    headers: http.client.HTTPMessage
    body: bytes
    """Still in its content encoding."""
    is_complete: bool = True
    """False if the client stopped reading before the end of the body."""
    replaced_cookies: tuple[str, ...] = ()
    """The names of cookies that the request sent and that the response gives another value."""
    had_cookies: bool = False
    """Whether the request sent any cookie."""


def assess_head(record: ClientRecord, headers: http.client.HTTPMessage, mask: Mask) -> None:
    """Record which server responded. The body may still fail to arrive."""
    version, task = headers.get("X-Version"), headers.get("X-Task")
    record.version = version and printable(mask(version))
    record.task = task and printable(mask(task))
    record.held_seconds = held_seconds(headers.get_all("Server-Timing", []))
    servers = " ".join(filter(None, (headers.get("Via"), headers.get("Server"))))
    record.server = printable(mask(servers))[:_TEXT_SHOWN] or None
    record.cached = any(_says_cached(name.lower(), value) for name, value in headers.items()) or None


def _says_cached(name: str, value: str) -> bool:
    if name == "age":
        return value.strip().lstrip("0").isdecimal()
    if name == "cache-status":
        return bool(_STANDARD_HIT.search(value))
    return "cache" in name and bool(_CACHE_HEADER.fullmatch(name) and _CACHE_HIT.search(value))


def assess(record: ClientRecord, response: Response, request: Request) -> None:
    """Record the class of a response, and its shape."""
    _classify(record, response, request)
    headers = response.headers
    encoding = headers.get("Content-Encoding", "")
    record.body_bytes = len(response.body)
    record.shape = shape_of(
        headers.get("Content-Type", ""),
        encoding,
        headers.get("Location", ""),
        response.body,
        response.replaced_cookies,
        is_good=record.request_class == ANSWERED,
        had_cookies=response.had_cookies,
    )
    if record.request_class == ANSWERED:
        record.imprint = _IMPRINTS.of(headers.items(), encoding, response.body)


def _classify(record: ClientRecord, response: Response, request: Request) -> None:
    status, body = response.status, response.body
    if status in request.expect and not _ends(body, encoded(request.until, response.headers)):
        # Valid HTTP: a server that shuts down may end its streams like this.
        record.request_class, record.error = TRUNCATED, WITHOUT_END
        record.detail = f"status {status}, ended without {_shortened(request.until)}"
        return
    if status in request.expect and encoded(request.contains, response.headers) in body:
        record.request_class = ANSWERED
    elif status in request.expect:
        record.request_class, record.error = HTTP_ERROR, WITHOUT_TEXT
        record.detail = f"status {status}, without {_shortened(request.contains)}"
    else:
        record.request_class, record.error = HTTP_ERROR, UNEXPECTED_STATUS
        location = url_without_secrets(response.headers.get("Location", ""))[:_LOCATION_SHOWN]
        record.detail = f"status {status}" + (f" to {location}" if location else "")
    record.stage = "done"


def encoded(text: str, headers: http.client.HTTPMessage) -> bytes:
    """Return the text as it would appear in the body of a response with these headers."""
    try:
        return text.encode(headers.get_content_charset("utf-8"))
    except (LookupError, UnicodeEncodeError):
        return text.encode()


def held_seconds(lines: Iterable[str]) -> float | None:
    """Read `held;dur=<milliseconds>` from all lines of the header Server-Timing; None if the request did not wait.

    A response that passed through two ingresses has two of them.
    """
    return sum(float(found) for line in lines for found in _HELD.findall(line)) / 1000 or None


def _ends(body: bytes, end: bytes) -> bool:
    return not end or body.rstrip().endswith(end.rstrip())


def _shortened(text: str) -> str:
    return repr(text if len(text) <= _TEXT_SHOWN else f"{text[:_TEXT_SHOWN]}...")

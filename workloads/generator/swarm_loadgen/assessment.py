"""Decides whether a response is a good one, and describes it in the request's record. The same for every protocol."""

from __future__ import annotations

import dataclasses
import http.client
import re
from collections.abc import Iterable, Mapping
from typing import AnyStr

from swarm_loadgen.browser_rules import cors_fault, redirect_fault
from swarm_loadgen.content import Body, Recent
from swarm_loadgen.fingerprints import Imprints
from swarm_loadgen.masking import Mask, printable
from swarm_loadgen.reading_limits import SAMPLED
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, TRUNCATED, WITHOUT_END, WITHOUT_TEXT, ClientRecord
from swarm_loadgen.request import Request
from swarm_loadgen.server_text import safe_location
from swarm_loadgen.shapes import describe

UNEXPECTED_STATUS = "unexpected-status"
"""The `error` of a complete response whose status is not one of the expected."""

_TEXT_SHOWN = 80
_NAME_SHOWN = 200
_HELD = re.compile(r"(?:^|,)\s*held\s*;\s*dur=([0-9]{1,9}(?:\.[0-9]+)?)")
_CACHE_HEADER = re.compile(r"(?:[\w-]+-)?cache(?:-status)?", re.IGNORECASE)
"""Such as X-Cache, CF-Cache-Status and X-Proxy-Cache."""
_CACHE_HIT = re.compile(r"(?<![a-z])(?:hit|stale|updating)(?![a-z])", re.IGNORECASE)
_STANDARD_HIT = re.compile(r";\s*hit(?:=\?1)?\s*(?:[;,]|$)")
"""The parameter of Cache-Status (RFC 9211). There, `fwd=stale` means that the origin was asked."""
_IMPRINTS = Imprints()
_SEARCHES = Recent[bool]()
_PARTIAL_CONTENT = 206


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

    @property
    def cookie(self) -> str:
        """The Cookie header of the request."""
        return next((value for name, value in self.request_headers.items() if name.lower() == "cookie"), "")

    def open_body(self) -> Body:
        # A range of a compressed body cannot be decompressed.
        encodings = self.headers.get_all("Content-Encoding", []) if self.status != _PARTIAL_CONTENT else []
        return Body(self.body, self.headers.get("Content-Type", ""), ",".join(encodings), is_complete=self.is_complete)


def assess_head(record: ClientRecord, headers: http.client.HTTPMessage, mask: Mask) -> None:
    """Record which server responded. The body may still fail to arrive."""
    version, task = headers.get("X-Version"), headers.get("X-Task")
    record.version = version and printable(mask(version))[:_NAME_SHOWN]
    record.task = task and printable(mask(task))[:_NAME_SHOWN]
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
    body, headers = response.open_body(), response.headers
    _classify(record, response, body, request)
    is_good = record.request_class == ANSWERED
    found = describe(
        body,
        headers.get("Location", ""),
        response.replaced_cookies,
        is_good=is_good,
        had_cookies=response.had_cookies,
        mask=request.mask,
    )
    record.body_bytes = len(response.body)
    record.shape, record.reading_limit = found.shape, found.reading_limit or None
    if is_good:
        record.values = found.values or None
        record.imprint = _IMPRINTS.of(headers.items(), body.encoding, response.body)
        if not found.shape.rejected and (fault := _browser_fault(record, response, request)):
            record.shape = dataclasses.replace(found.shape, rejected=fault)


def _classify(record: ClientRecord, response: Response, body: Body, request: Request) -> None:
    status = response.status
    if status in request.expect and not _has_text(response, body, request.until, at_end=True):
        # Valid HTTP: a server that shuts down may end its streams like this.
        record.request_class, record.error = TRUNCATED, WITHOUT_END
        record.detail = f"status {status}, ended without {_shortened(request.until)}"
        return
    if status in request.expect and _has_text(response, body, request.contains, at_end=False):
        record.request_class = ANSWERED
    elif status in request.expect:
        record.request_class, record.error = HTTP_ERROR, WITHOUT_TEXT
        record.detail = f"status {status}, without {_shortened(request.contains)}"
    else:
        record.request_class, record.error = HTTP_ERROR, UNEXPECTED_STATUS
        location = safe_location(response.headers.get("Location", ""), request.mask)
        record.detail = f"status {status}" + (f" to {location}" if location else "")
    record.stage = "done"


def _has_text(response: Response, body: Body, text: str, *, at_end: bool) -> bool:
    """Whether the body contains the text, or ends with it. The text may be in a part beyond the reading limit."""
    if not text:
        return True
    literal = encoded(text, response.headers)
    if not body.encoding and _has(body.raw, literal, at_end):
        return True
    key = (body.key, text, at_end)
    if (known := _SEARCHES.get(key)) is not None:
        return known
    content = body.content(is_required=True)
    is_found = not content.is_whole or _has(content.data, literal, at_end)
    is_found = is_found or _has(body.text(content.data), text, at_end)
    return is_found if content.limit == SAMPLED else _SEARCHES.keep(key, is_found)


def _has(content: AnyStr, text: AnyStr, at_end: bool) -> bool:
    return content.rstrip().endswith(text.rstrip()) if at_end else text in content


def _browser_fault(record: ClientRecord, response: Response, request: Request) -> str:
    # The user's own headers: a cookie that the client has kept does not say that the page sends credentials.
    sent = {name.lower(): value for name, value in request.headers.items()}
    url = f"{request.scheme}://{sent.get('host', record.target)}{response.path}"
    exchange = (response.status, response.headers)
    return redirect_fault(url, response.method, *exchange, response.cookie) or cors_fault(
        url, response.method, sent, *exchange
    )


def encoded(text: str, headers: http.client.HTTPMessage) -> bytes:
    """Return the text as it would appear in the body of a response with these headers."""
    try:
        return text.encode(headers.get_content_charset("utf-8"))
    except (LookupError, ValueError):
        return text.encode()


def held_seconds(lines: Iterable[str]) -> float | None:
    """Read `held;dur=<milliseconds>` from all lines of the header Server-Timing; None if the request did not wait.

    A response that passed through two ingresses has two of them.
    """
    return sum(float(found) for line in lines for found in _HELD.findall(line)) / 1000 or None


def _shortened(text: str) -> str:
    return repr(text if len(text) <= _TEXT_SHOWN else f"{text[:_TEXT_SHOWN]}...")

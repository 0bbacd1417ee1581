"""Classifies a response and describes it in the request's record, for both HTTP/1.1 and HTTP/2."""

from __future__ import annotations

import dataclasses
import functools
import http.client
import re
from collections.abc import Iterable, Mapping

from swarm_loadgen.browser_rules import cors_rejection, redirect_rejection
from swarm_loadgen.content import Body, BodyCache
from swarm_loadgen.fingerprints import FingerprintSampler
from swarm_loadgen.masking import Mask, printable
from swarm_loadgen.patterns import as_redirect
from swarm_loadgen.reading_limits import SAMPLED
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, TRUNCATED, WITHOUT_END, WITHOUT_TEXT, ClientRecord
from swarm_loadgen.request import Request
from swarm_loadgen.server_text import safe_location, shorten
from swarm_loadgen.shapes import describe

UNEXPECTED_STATUS = "unexpected-status"  # a value of `ClientRecord.error`

_MAX_TEXT_LENGTH = 80
_MAX_NAME_LENGTH = 200
_HELD_TIMING = re.compile(r"(?:^|,)\s*held\s*;\s*dur=([0-9]{1,9}(?:\.[0-9]+)?)")
_CACHE_HEADER = re.compile(r"(?:[\w-]+-)?cache(?:-status)?", re.IGNORECASE)  # X-Cache, CF-Cache-Status, X-Proxy-Cache
_CACHE_HIT = re.compile(r"(?<![a-z])(?:hit|stale|updating)(?![a-z])", re.IGNORECASE)
_CACHE_STATUS_HIT = re.compile(r";\s*hit(?:=\?1)?\s*(?:[;,]|$)")
"""Cache-Status (RFC 9211) needs a separate pattern, because its `fwd=stale` means that the origin was contacted."""
_FINGERPRINTS = FingerprintSampler()
_SEARCH_CACHE = BodyCache[bool]()


@dataclasses.dataclass(slots=True)
class Response:
    """A received response, with the request that caused it."""

    method: str
    path: str  # includes the query
    request_headers: Mapping[str, str]
    status: int
    headers: http.client.HTTPMessage
    body: bytes  # not decompressed
    is_complete: bool = True  # False if the client stopped reading before the end of the body
    replaced_cookies: tuple[str, ...] = ()  # request cookies to which the response assigns a new value
    had_cookies: bool = False

    @property
    def cookie(self) -> str:
        """The Cookie header of the request."""
        return next((value for name, value in self.request_headers.items() if name.lower() == "cookie"), "")

    def open_body(self) -> Body:
        # A range of a compressed body cannot be decompressed.
        encodings = self.headers.get_all("Content-Encoding", []) if self.status != http.client.PARTIAL_CONTENT else []
        return Body(self.body, self.headers.get("Content-Type", ""), ",".join(encodings), is_complete=self.is_complete)


def assess_head(record: ClientRecord, headers: http.client.HTTPMessage, mask: Mask) -> None:
    """Record which server responded. Called before the body is read, which may still fail."""
    version = headers.get("X-Version")
    task = headers.get("X-Task")
    record.version = version and _shown(version, mask)
    record.task = task and _shown(task, mask)
    record.held_seconds = held_seconds(headers.get_all("Server-Timing", []))
    servers = " ".join(filter(None, (headers.get("Via"), headers.get("Server"))))
    record.server = _shown(servers, mask)[:_MAX_TEXT_LENGTH] or None
    record.cached = any(_indicates_cache_hit(name.lower(), value) for name, value in headers.items()) or None


@functools.lru_cache
def _shown(value: str, mask: Mask) -> str:
    return printable(mask(value))[:_MAX_NAME_LENGTH]


def _indicates_cache_hit(name: str, value: str) -> bool:
    if name == "age":
        return value.strip().lstrip("0").isdecimal()
    if name == "cache-status":
        return bool(_CACHE_STATUS_HIT.search(value))
    return "cache" in name and bool(_CACHE_HEADER.fullmatch(name) and _CACHE_HIT.search(value))


def assess(record: ClientRecord, response: Response, request: Request) -> None:
    """Record the class, the shape (see `Shape`) and the fingerprint of a response."""
    body = response.open_body()
    headers = response.headers
    status, location = as_redirect(response.status, headers.get)
    _classify(record, response, body, request, is_expected=not request.expect.isdisjoint((status, response.status)))
    is_good = record.request_class == ANSWERED
    cookies = response.replaced_cookies
    found = describe(body, location, cookies, is_good=is_good, had_cookies=response.had_cookies, mask=request.mask)
    record.body_bytes = len(response.body)
    record.shape = found.shape
    record.reading_limit = found.reading_limit or None
    if is_good:
        record.values = found.values or None
        record.imprint = _FINGERPRINTS.sample(headers.items(), body.encoding, response.body)
        if not found.shape.rejected and (reason := _browser_rejection(record, response, request)):
            record.shape = dataclasses.replace(found.shape, rejected=reason)


def _classify(record: ClientRecord, response: Response, body: Body, request: Request, *, is_expected: bool) -> None:
    status = response.status
    if not is_expected:
        record.request_class = HTTP_ERROR
        record.error = UNEXPECTED_STATUS
        location = safe_location(response.headers.get("Location", ""), request.mask)
        record.detail = f"status {status}" + (f" to {location}" if location else "")
    elif not _has_text(response, body, request.until, at_end=True):
        # This is valid HTTP: a server that shuts down may end its streams early.
        record.request_class = TRUNCATED
        record.error = WITHOUT_END
        record.detail = f"status {status}, ended without {_describe(request.until, body)}"
        return
    elif not _has_text(response, body, request.contains, at_end=False):
        record.request_class = HTTP_ERROR
        record.error = WITHOUT_TEXT
        record.detail = f"status {status}, without {_describe(request.contains, body)}"
    else:
        record.request_class = ANSWERED
    record.stage = "done"


def _has_text(response: Response, body: Body, text: str, *, at_end: bool) -> bool:
    """Whether the body contains the text, or ends with it. True if a reading limit leaves that unknown."""
    if not text:
        return True
    literal = encode_like_body(text, response.headers)
    if not body.encoding and _matches(body.raw, literal, at_end):
        return True
    key = (body.key, text, at_end)
    if (cached := _SEARCH_CACHE.get(key)) is not None:
        return cached
    content = body.content(is_required=True)
    is_found = not content.is_whole or _matches(content.data, literal, at_end)
    return is_found if content.limit == SAMPLED else _SEARCH_CACHE.keep(key, is_found)


def _describe(text: str, body: Body) -> str:
    """Quote a text that the body lacks, and say so if the body may have it in an encoding that is not read."""
    quoted = repr(shorten(text, _MAX_TEXT_LENGTH))
    is_utf8 = "\N{REPLACEMENT CHARACTER}" not in body.text(body.start.data)[:-1]  # the limit may cut a character
    return quoted if is_utf8 else f"{quoted}; the body is not UTF-8, so Content-Type must name its charset"


def _matches(content: bytes, text: bytes, at_end: bool) -> bool:
    return content.rstrip().endswith(text.rstrip()) if at_end else text in content


def _browser_rejection(record: ClientRecord, response: Response, request: Request) -> str:
    # Only the configured headers count: a cookie from the jar does not imply that the page sends credentials.
    sent = {name.lower(): value for name, value in request.headers.items()}
    url = f"{request.scheme}://{sent.get('host', record.target)}{response.path}"
    method = response.method
    status = response.status
    headers = response.headers
    reason = redirect_rejection(url, method, status, headers, response.cookie)
    return reason or cors_rejection(url, method, sent, status, headers)


def encode_like_body(text: str, headers: http.client.HTTPMessage) -> bytes:
    """Encode the text in the charset that these response headers declare."""
    try:
        return text.encode(headers.get_content_charset("utf-8"))
    except (LookupError, ValueError):
        return text.encode()


def held_seconds(lines: Iterable[str]) -> float | None:
    """Sum `held;dur=<milliseconds>` over the Server-Timing lines, one per ingress; None if the request was not held."""
    return sum(float(found) for line in lines for found in _HELD_TIMING.findall(line)) / 1000 or None

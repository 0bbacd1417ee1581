"""Converts the `request` events of a user's Locust file into records.

An event has no information about the connection, and no request id that the service could log. A loss that the user's
client hides from Locust is missing from the records, too.
"""

from __future__ import annotations

import functools
import http.client
import itertools
import os
import re
import socket
import time
from collections.abc import Iterator, Mapping
from typing import Any

from locust.exception import CatchResponseError

from swarm_loadgen import locustfiles
from swarm_loadgen.assessment import held_seconds
from swarm_loadgen.content import Body
from swarm_loadgen.failures import classify, error_name
from swarm_loadgen.masking import MAX_REQUEST_VALUES, Mask, environment_values, printable, request_values
from swarm_loadgen.placeholders import redact_url, redact_urls
from swarm_loadgen.record import (
    ANONYMOUS,
    ANSWERED,
    CLOSED_EARLY,
    HTTP_ERROR,
    REFUSED,
    TIMED_OUT,
    TRUNCATED,
    WITH_COOKIES,
    WITH_TOKEN,
    ClientRecord,
    Shape,
)
from swarm_loadgen.shapes import describe

_CAUSE_ATTRIBUTES = ("__cause__", "__context__", "reason", "original")
"""urllib3 and geventhttpclient keep the error that they wrap in the last two."""
_ERROR_NAMES = {TIMED_OUT: "Timeout", CLOSED_EARLY: "HTTPConnectionClosed", TRUNCATED: "HTTPParseError"}
"""Request class -> a substring of the names of geventhttpclient's exceptions for it."""
_BODY_ATTRIBUTES = ("_content", "_cached_content")
"""Where HttpUser and FastHttpUser keep the body that they have read. Their properties would read more."""
_LOGIN_HEADER = re.compile(r"(?!.*[cx]srf).*(?:authorization|token|api-?key)", re.IGNORECASE)
_MAX_VERSION_LENGTH = 200
MAX_MESSAGE_LENGTH = 4000
"""An error may quote a whole response, and masking is slow."""
_STAGES = {REFUSED: "connect", TRUNCATED: "body", ANSWERED: "done", HTTP_ERROR: "done"}


def record_of_event(event: Mapping[str, Any], request_id: str, target: str, run_started: float) -> ClientRecord:
    """Build the record of an event. Locust accepts events that have only a request type and a name."""
    now = time.time()
    milliseconds = event.get("response_time")
    started = event.get("start_time")
    seconds = (milliseconds or 0) / 1000
    if not isinstance(started, int | float) or not run_started <= started <= now:
        started = now - seconds
    record = ClientRecord(request_id, target, started, 0.0, reused=None, timed=milliseconds is not None)
    record.finished = started + seconds
    record.finished_monotonic = seconds
    name = str(event.get("name"))
    record.method = str(event.get("request_type"))
    record.path = path_of(record.method, name)
    record.body_bytes = event.get("response_length") or 0
    response = event.get("response")
    reported = event.get("exception")
    _record_head(record, response)
    record.credentials = _credentials_of(response)
    # The user's file decides whether a response is good, but a request without any response is always lost.
    failure = _transport_error(response)
    record.request_class, record.error, detail = outcome_of(failure or reported)
    if failure and not reported:
        detail += "; the locustfile reports it as a success"
    is_good = record.request_class == ANSWERED
    mask = Mask() if is_good else mask_of(response)
    if detail := detail and redact_urls(detail, str(event.get("url")), name):
        record.detail = " ".join(mask.redact(detail[:MAX_MESSAGE_LENGTH]).split())
    record.stage = _STAGES.get(record.request_class, "head")
    record.shape = _shape_of(response, mask, is_good=is_good)
    return record


def path_of(method: str, name: str) -> str:
    """Return the path to record for a request's name, which often repeats the method."""
    return redact_url(name.removeprefix(f"{method} "))


def headers_of(request: object) -> dict[str, str]:
    headers = getattr(request, "headers", None)
    if not isinstance(headers, Mapping):
        return {}
    return {_text(name): _text(value) for name, value in headers.items()}


def _text(value: object) -> str:
    return value.decode("latin-1") if isinstance(value, bytes) else str(value)


def _credentials_of(response: object) -> str | None:
    headers = getattr(getattr(response, "request", None), "headers", None)
    if not isinstance(headers, Mapping):
        return None
    if any(_LOGIN_HEADER.fullmatch(str(name)) for name in headers):
        return WITH_TOKEN
    return WITH_COOKIES if "cookie" in headers else ANONYMOUS


def mask_of(response: object) -> Mask:
    """Return a mask for the request's values and the project's secrets, which an error may repeat."""
    request = getattr(response, "request", None)
    sent = headers_of(request)
    body = getattr(request, "body", None) or getattr(request, "payload", None)
    body = body.encode(errors="replace") if isinstance(body, str) else body
    values = request_values(sent, body if isinstance(body, bytes) else None, str(getattr(request, "url", "")))
    mask = Mask.of(itertools.chain(environment_values(os.environ), values), limit=MAX_REQUEST_VALUES)
    return mask.with_settings(_project_mask())


@functools.cache
def _project_mask() -> Mask:
    return Mask.of(locustfiles.CONFIG.confidential)


def _record_head(record: ClientRecord, response: object) -> None:
    status = getattr(response, "status_code", None)
    record.status = (status or None) if isinstance(status, int) else None
    headers = getattr(response, "headers", None)
    if isinstance(headers, Mapping):
        version = headers.get("X-Version")
        timing = headers.get("Server-Timing")
        record.version = None if version is None else printable(str(version))[:_MAX_VERSION_LENGTH]
        # FastHttpUser returns a repeated header as a list; HttpUser joins the values.
        record.held_seconds = held_seconds(map(str, timing if isinstance(timing, list) else [timing]))


def _shape_of(response: object, mask: Mask, *, is_good: bool) -> Shape | None:
    """Return the shape of a response whose body has been read. A streamed body is left to the user's file."""
    headers = getattr(response, "headers", None)
    bodies = (getattr(response, name, None) for name in _BODY_ATTRIBUTES)
    body = next((candidate for candidate in bodies if isinstance(candidate, bytes)), None)
    if not isinstance(headers, Mapping) or body is None:
        return None
    # The clients follow redirects, and the last redirect has the final location.
    redirects = getattr(response, "history", None) or [response]
    location = str(redirects[-1].headers.get("Location") or "")
    return describe(Body(body, str(headers.get("Content-Type") or "")), location, is_good=is_good, mask=mask).shape


def _transport_error(response: object) -> BaseException | None:
    """Return why a request got no response. Both of Locust's clients then create one with status 0."""
    error = getattr(response, "error", None)
    return error if isinstance(error, BaseException) and getattr(response, "status_code", None) == 0 else None


def outcome_of(exception: object) -> tuple[str, str | None, str]:
    """Return the request class, the error name and the detail for the exception of an event.

    Clients wrap a socket error several times, and the innermost one decides. A failure that the user's file declares
    is an HTTP error.
    """
    if not exception:
        return ANSWERED, None, ""
    if not isinstance(exception, BaseException):
        return HTTP_ERROR, type(exception).__name__, str(exception)
    name = type(exception).__name__
    text = str(exception).strip()
    if not isinstance(exception, CatchResponseError):
        # Further lines may contain the whole response.
        text = text.partition("\n")[0]
    detail = f"{name}: {text}".removesuffix(": ")
    causes = list(_causes(exception))[::-1]
    for cause in causes:
        if isinstance(cause, OSError) and _is_from_socket(cause):
            return classify(cause, "head")[0], error_name(cause), detail
    for request_class, part in _ERROR_NAMES.items():
        if any(part in type(cause).__name__ for cause in causes):
            return request_class, name, detail
    for cause in causes:
        if isinstance(cause, http.client.HTTPException):
            return classify(cause, "head")[0], error_name(cause), detail
    return HTTP_ERROR, name, detail


def _is_from_socket(error: OSError) -> bool:
    return isinstance(error, TimeoutError | socket.gaierror) or (bool(error.errno) and error.filename is None)


def _causes(error: BaseException, depth: int = 8) -> Iterator[BaseException]:
    """Yield an error and the errors that it wraps, the outermost first."""
    yield error
    for cause in (*(getattr(error, name, None) for name in _CAUSE_ATTRIBUTES), *error.args):
        if isinstance(cause, BaseException) and depth:
            yield from _causes(cause, depth - 1)

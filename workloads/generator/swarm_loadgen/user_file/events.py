"""Converts the `request` events of a user's Locust file into records.

An event has no information about the connection, and no request id that the service could log. A loss that the user's
client hides from Locust is missing from the records, too.
"""

from __future__ import annotations

import dataclasses
import functools
import http.client
import itertools
import os
import re
import socket
import time
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import urlencode

from locust.exception import CatchResponseError

from swarm_loadgen import locustfiles
from swarm_loadgen.assessment import held_seconds
from swarm_loadgen.content import Body
from swarm_loadgen.failures import classify, error_name
from swarm_loadgen.ids import is_plain_word, path_without_ids
from swarm_loadgen.masking import MAX_REQUEST_VALUES, Mask, environment_values, printable, request_values
from swarm_loadgen.path_mask import PathMask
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
from swarm_loadgen.sent_secrets import Secret, SentSecrets, secrets_of
from swarm_loadgen.shapes import describe
from swarm_loadgen.user_file.accepted import Accepted, route_of, with_acceptance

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
SENT = SentSecrets()
"""The secrets that the load and the sweeps of this process have sent. A master also has those of its workers."""


def record_of_event(
    event: Mapping[str, Any], request_id: str, target: str, run_started: float, accepted: Accepted
) -> ClientRecord:
    """Build the record of an event, and keep its secrets. An event may have only a request type and a name."""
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
    path = path_of(record.method, name)
    record.path = masked_path(path)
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
    secrets = _secrets_of(response)
    SENT.keep(secrets, route_of(record), has_failed=not is_good)
    mask = Mask() if is_good else mask_of(response)
    if detail := detail and redact_urls(detail, str(event.get("url")), name):
        record.detail = " ".join(mask.quote(detail[:MAX_MESSAGE_LENGTH]).split())
    record.stage = _STAGES.get(record.request_class, "head")
    record.shape = _shape_of(response, mask, is_good=is_good)
    if is_good and record.shape:
        record.shape = _without_echoes(record.shape, secrets)
    return with_acceptance(record, accepted, path)


def path_of(method: str, name: str) -> str:
    """Return the unmasked path in a request's name, which often repeats the method."""
    return redact_url(name.removeprefix(f"{method} "))


def masked_path(path: str) -> str:
    return _path_mask()(path)


@functools.cache
def _path_mask() -> PathMask:
    return PathMask([*locustfiles.CONFIG.confidential, *environment_values(os.environ)])


def url_of(request: object) -> str:
    # Only `url_split` has the `params` of FastHttpUser.
    return str(getattr(request, "url_split", None) or getattr(request, "url", ""))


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
    """Return a mask for what an error may repeat: the request's values, and the load's and the project's secrets."""
    secrets = (secret.value for secret in _secrets_of(response))
    values = itertools.filterfalse(is_plain_word, request_values(*_parts_of(getattr(response, "request", None))))
    mask = Mask.of(itertools.chain(environment_values(os.environ), secrets, values), limit=MAX_REQUEST_VALUES)
    return dataclasses.replace(mask.with_settings(_project_mask()), learned=SENT.index)


def keep_secrets(headers: Mapping[str, str], body: object, url: str) -> None:
    """Keep the secrets of a request that no event may show as it was sent."""
    SENT.keep(secrets_of(headers, _bytes_of(body), url), path_without_ids(url.partition("?")[0]), has_failed=False)


def _secrets_of(response: object) -> list[Secret]:
    # After a redirect, as from a login form, only the first request has the body.
    history = getattr(response, "history", None)
    hops = [*history, response] if isinstance(history, list) else [response]
    return [secret for hop in hops for secret in secrets_of(*_parts_of(getattr(hop, "request", None)))]


def _parts_of(request: object) -> tuple[dict[str, str], bytes, str]:
    """Return the headers, the body and the URL."""
    body = getattr(request, "body", None) or getattr(request, "payload", None)
    return headers_of(request), _bytes_of(body), url_of(request)


def _bytes_of(body: object) -> bytes:
    """Return the content of a body, or nothing for a stream, which cannot be read again."""
    if isinstance(body, Mapping):
        body = urlencode(body, doseq=True)
    if isinstance(body, str):
        return body.encode(errors="replace")
    return body if isinstance(body, bytes) else b""


def _without_echoes(shape: Shape, secrets: list[Secret]) -> Shape:
    """Mask the title of a successful response. Other requests' secrets would make it change during the run."""
    title = shape.title or ""
    echoed = [secret.value for secret in secrets if secret.value in title and not is_plain_word(secret.value)]
    return dataclasses.replace(shape, title=Mask.of(echoed)(title)) if echoed else shape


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
    location = masked_path(redact_url(str(redirects[-1].headers.get("Location") or "")))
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

"""Checks whether a load gets a successful response before the change, and diagnoses it if not. Pure."""

from __future__ import annotations

import urllib.parse
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.runtime.messages import Message
from swarm_loadgen.browser_rules import REDIRECT_STATUSES, origin_of
from swarm_loadgen.record import (
    ANSWERED,
    BAD_CERTIFICATE,
    ENDED_STREAM,
    GRPC_STATUS,
    HEADERS_TOO_LARGE,
    HTTP_ERROR,
    LOST_CLASSES,
    MISSING_ASSET,
    ONLY_HTTP2,
    REFUSED,
    TIMED_OUT,
    WITHOUT_END,
    WITHOUT_TEXT,
    ClientRecord,
)
from swarm_loadgen.request import Request
from swarm_loadgen.user_file.accepted import has_error_status, route_of

# The two results of `warm_up_timeout`.
STARTUP_SECONDS = 10.0
_REJECTED_SECONDS = 3.0
_PERMANENT_ERRORS = (ONLY_HTTP2, HEADERS_TOO_LARGE)
_WRONG_HOST_STATUSES = (400, 404, 421)
_ADVICE_BY_STATUS = {
    400: "{use.headers} and {use.body}, or {use.scheme:'https'} if the service uses TLS",
    **dict.fromkeys((401, 403, 406), "{use.headers}"),
    404: "{use.path}, or check the host name if a proxy routes by it",
    **dict.fromkeys((405, 501), "{use.method}"),
    411: "{use.body}",
    413: "a smaller {use.body}",
    **dict.fromkeys((415, 422), "{use.headers} and {use.body}"),
    421: "{use.url}",
    426: "{use.scheme:'https'}",
    429: "a lower {use.rate}, or lift the rate limit for this machine",
}
_BY_ERROR = {
    "ECONNREFUSED": ("connection refused by {target}", "{use.port}"),
    BAD_CERTIFICATE: ("the certificate of {target} is not valid for the URL", "{use.insecure:True} or {use.cacert}"),
    ONLY_HTTP2: (
        "{target} supports only HTTP/2, as gRPC does",
        "{use.port}, a service that supports HTTP/1.1, or `swarm-rollout watch` with the package h2",
    ),
    ENDED_STREAM: (
        "{target} ends the HTTP/2 request without a response, as gRPC does",
        "{use.headers} with 'Content-Type: application/grpc', and the URL of a method, such as "
        "/grpc.health.v1.Health/Check",
    ),
    HEADERS_TOO_LARGE: ("{target}: {request_class}, {detail}", "{use.path}"),
}
"""The `error` of a request without a status -> the templates of the symptom and of the advice."""
_MISSING = {WITHOUT_TEXT: ("text", "{name.contains}"), WITHOUT_END: ("ending", "{name.until}")}


def has_success(records: Iterable[ClientRecord]) -> bool:
    return any(record.request_class == ANSWERED for record in records)


def is_unserved(record: ClientRecord) -> bool:
    """Whether the request failed as one to a starting task does."""
    is_failure = record.request_class in LOST_CLASSES and record.error not in _PERMANENT_ERRORS
    return is_failure and (record.status is None or record.status >= 500)


def began_unserved(records: Sequence[ClientRecord], replicas: int) -> bool:
    """Whether the first request of some replica may have failed. Requests go to the replicas in turn."""
    return any(map(is_unserved, sorted(records, key=lambda record: record.scheduled)[:replicas]))


def missing_assets(records: Iterable[ClientRecord], replicas: int) -> set[str]:
    """Return the assets that some replica may still lack. They share the replicas' turns with the pages."""
    errors = defaultdict(list)
    for record in records:
        errors[record.path].append(record.error)
    return {path for path, seen in errors.items() if MISSING_ASSET in seen[-3 * replicas :]}


def lacks_route(records: Iterable[ClientRecord]) -> bool:
    """Whether the responses may come from a proxy that has not discovered the service yet."""
    return all(record.status == 404 and record.request_class == HTTP_ERROR for record in records)


def all_replicas_serve(records: Sequence[ClientRecord], replicas: int) -> bool:
    latest = sorted(records, key=lambda record: record.scheduled)[-2 * replicas :]
    return not any(map(is_unserved, latest))


def says_unavailable(records: Sequence[ClientRecord]) -> bool:
    """Whether the latest response is one with which a server, or its proxy, reports that it is still starting."""
    return any(record.status in GATEWAY_STATUSES for record in records[-1:])


def has_http_peer(records: Iterable[ClientRecord]) -> bool:
    """Whether a server speaks the load's protocol, or may merely be too slow."""
    return any(
        record.status is not None
        or record.error in (*_PERMANENT_ERRORS, BAD_CERTIFICATE)
        or (record.request_class == TIMED_OUT and record.stage != "connect")
        for record in records
    )


def redirect_path(records: Iterable[ClientRecord], request: Request) -> str:
    """Return the path within the origin to which all requests were redirected, or ""."""
    paths = set()
    for record in records:
        location = record.shape.location if record.shape else ""
        # The record has `*` instead of an id or a masked value.
        if record.status not in REDIRECT_STATUSES or not location or "*" in location:
            return ""
        requested = f"{request.scheme}://{request.host_header or record.target}{record.path}"
        try:
            target = urllib.parse.urljoin(requested, location)
            path = urllib.parse.quote(urllib.parse.urlsplit(target).path, safe="/%:@+,=", encoding="latin-1")
            paths.add(path if origin_of(target) == origin_of(requested) else "")
        except ValueError:
            return ""
    return paths.pop() if len(paths) == 1 else ""


def describe_protocol(service: str, port: int, spoken: str, used: str) -> Message | None:
    """`spoken` is the scheme in which the port responds, if any, and `used` is the load's."""
    if spoken == used:
        return None
    if spoken:
        template = "{service} speaks {protocol} on port {port}: use {use.scheme:{scheme!r}}"
        return Message(template, service=service, port=port, protocol=spoken.upper(), scheme=spoken)
    template = (
        "{service} accepts connections on port {port}, but does not speak HTTP, which the load needs: publish an "
        "HTTP port, or send the requests to a service that uses it, with {use.through}"
    )
    return Message(template, service=service, port=port)


def warm_up_timeout(records: Iterable[ClientRecord], *, has_locustfile: bool) -> float:
    """Return how long to wait for a success: less if all requests are rejected (4xx), as the service is up then.

    `has_locustfile`: the requests come from a user's Locust file, which may begin with one that is rejected on purpose.
    """
    are_rejected = all(
        record.request_class == HTTP_ERROR and (0 < (record.status or 0) < 500 or record.error in _PERMANENT_ERRORS)
        for record in records
    )
    return _REJECTED_SECONDS if are_rejected and not has_locustfile else STARTUP_SECONDS


def diagnose(records: Iterable[ClientRecord], *, has_locustfile: bool) -> Message:
    """Describe the most frequent failure in one line, with the setting to change."""
    messages = [_diagnose_one(record, has_locustfile) for record in records]
    counts = Counter(map(str, messages))
    return max(messages, key=lambda message: counts[str(message)])


def _diagnose_one(record: ClientRecord, has_locustfile: bool) -> Message:
    symptom, advice = _templates(record, has_locustfile)
    advice = "check the requests of the locustfile" if has_locustfile else f"use {advice}"
    if has_locustfile and record.status in _WRONG_HOST_STATUSES:
        advice += ", or name the site with {use.url}"
    elif has_locustfile and record.error == BAD_CERTIFICATE:
        advice = "use {use.insecure:True} or {use.cacert}"
    return Message(
        f"{symptom}; {advice}",
        request=record.path if record.method == "GET" else f"{record.method} {record.path}",
        request_class=record.request_class,
        target=record.target.rpartition("://")[2],  # that of a Locust file is a URL
        status=record.status,
        location=record.shape and record.shape.location,
        detail=record.detail or "no detail",
    )


def _templates(record: ClientRecord, has_locustfile: bool) -> tuple[str, str]:
    status = record.status
    error = record.error or ""
    if status is None:
        if error in _BY_ERROR:
            return _BY_ERROR[error]
        symptom = "{target}: {request_class}, {detail}"
        if error.startswith("SSL"):
            return symptom, "{use.scheme:'http'} if the service does not use TLS, or {use.port}"
        if record.request_class == REFUSED:
            return symptom, "{use.port}"
        return symptom, "{use.port}, or {use.scheme:'https'} if the service uses TLS"
    symptom = "{request} returns {status}"
    if error in _MISSING:
        missing, setting = _MISSING[error]
        return f"{symptom} without the expected {missing}", "{use.path}, or change " + setting
    if record.request_class != HTTP_ERROR:
        return symptom + ", but the response is incomplete: {request_class}", "{use.path}"
    if status < 400 and record.detail and (has_locustfile or error.startswith(GRPC_STATUS)):
        # The status is not the reason for the failure.
        return symptom + ": {detail}", "{use.path}"
    if 300 <= status < 400 and record.shape and record.shape.location:
        symptom += " to {location}"
    alternative = (
        "try again when the service is healthy" if status >= 500 else "{use.expect:{status}} if that is correct"
    )
    return symptom, _ADVICE_BY_STATUS.get(status, "{use.path}, or " + alternative)


def server_errors(before: Sequence[ClientRecord]) -> str:
    """Describe the server errors among the requests before the change; "" if there are none."""
    failed = [record for record in before if has_error_status(record) and (record.status or 0) >= 500]
    if not failed:
        return ""
    statuses = " or ".join(sorted({str(record.status) for record in failed}))
    routes = format_paths(list(dict.fromkeys(map(route_of, failed))))
    return f"the old version already returns {statuses} for {routes}: {len(failed)} of {len(before)} requests so far"

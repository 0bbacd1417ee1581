"""Whether a load gets any answer before the change, and if not, what is wrong with what it asks for. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from swarm_loadgen.record import (
    ANSWERED,
    BAD_CERTIFICATE,
    ENDED_STREAM,
    HEADERS_TOO_LARGE,
    HTTP_ERROR,
    ONLY_HTTP2,
    REFUSED,
    WITHOUT_END,
    WITHOUT_TEXT,
    ClientRecord,
)

_PATIENCE, _PATIENCE_WITH_WRONG_QUESTIONS = 10.0, 3.0

_HINTS = {
    400: "headers= and body=, or scheme='https' if the service speaks TLS",
    401: "headers=",
    403: "headers=",
    404: "path=, or url= if a proxy in front goes by the name",
    405: "method=",
    406: "headers=",
    411: "body=",
    413: "a smaller body=",
    415: "headers= and body=",
    421: "url=",
    422: "headers= and body=",
    426: "scheme='https'",
    429: "a lower rate=, or lift the limit of requests for this machine",
    501: "method=",
}
_NO_HTTP = "port=, or scheme='https' if the service speaks TLS"

_PERMANENT = (ONLY_HTTP2, HEADERS_TOO_LARGE)
_LACKS = {WITHOUT_TEXT: "contains=", WITHOUT_END: "until="}


def has_success(records: Iterable[ClientRecord]) -> bool:
    """Whether any request was answered as it should be."""
    return any(record.request_class == ANSWERED for record in records)


def warm_up_timeout(records: Iterable[ClientRecord], *, is_own: bool) -> float:
    """Return for how many seconds an answer may still come. A service that does not serve yet refuses, or answers 5xx.

    `is_own`: the Locust file is the user's own, who may begin with what is refused on purpose.
    """
    is_wrong = all(
        record.request_class == HTTP_ERROR and (0 < (record.status or 0) < 500 or record.error in _PERMANENT)
        for record in records
    )
    return _PATIENCE_WITH_WRONG_QUESTIONS if is_wrong and not is_own else _PATIENCE


def diagnose(records: Iterable[ClientRecord], *, is_own: bool) -> str:
    """Say in one line what came instead of answers most often, and what to change."""
    (what, hint), _ = Counter(map(_seen, records)).most_common(1)[0]
    advice = "see what the locustfile asks for" if is_own else f"use {hint}"
    return f"{what}; {advice}"


def _seen(record: ClientRecord) -> tuple[str, str]:
    status = record.status
    asked = record.path if record.method == "GET" else f"{record.method} {record.path}"
    if status is None:
        if record.error == "ECONNREFUSED":
            return f"nobody listens at {record.target}", "port="
        if record.error == ONLY_HTTP2:
            instead = "port=, another service that speaks HTTP/1.1, or `swarm-rollout watch` with the package h2"
            return f"{record.target} speaks only HTTP/2, as gRPC does", instead
        if record.error == ENDED_STREAM:
            call = "'Content-Type: application/grpc' and the URL of a method, such as /grpc.health.v1.Health/Check"
            return (
                f"{record.target} speaks HTTP/2 and ends the request without an answer, as gRPC does",
                f"--header {call}",
            )
        how = f"{record.request_class}, {record.detail or 'no detail'}"
        if record.error == HEADERS_TOO_LARGE:
            return f"{record.target}: {how}", "path="
        hint = "port=" if record.request_class == REFUSED else _NO_HTTP
        if record.error == BAD_CERTIFICATE:
            return f"{record.target}: its certificate is not good for the URL", "insecure=True, or cacert="
        if (record.error or "").startswith("SSL"):
            hint = "scheme='http' if the service speaks no TLS, or port="
        return f"{record.target}: {how}", hint
    if record.error in _LACKS:
        # Such as "status 200, without 'Your orders'".
        _, _, lack = (record.detail or "").partition(", ")
        return f"{asked} answers {status}, {lack}", f"path=, or another {_LACKS[record.error]}"
    if record.request_class != HTTP_ERROR:
        return f"{asked} answers {status}, but not to the end: {record.request_class}", "path="
    if status < 400 and record.detail and not record.detail.startswith("status "):
        # Somebody's own Locust file has judged it.
        return f"{asked} answers {status}: {record.detail}", "path="
    where = (record.detail or "").partition(" to ")[2]
    answer = f"{asked} answers {status}" + (f" to {where}" if where else "")
    if 300 <= status < 400:
        return answer, f"path=, or expect={status} if that is right"
    usual = (
        "path=, or try again when the service is well"
        if status >= 500
        else f"path=, or expect={status} if that is right"
    )
    return answer, _HINTS.get(status, usual)

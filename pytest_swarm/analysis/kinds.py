"""The kinds of lost requests, such as `reset-reused` within the class `reset`. Pure.

A kind starts with the name of its class, so kinds add up to classes, and classes to the requests that were sent.
"""

from __future__ import annotations

import functools
from collections import Counter
from collections.abc import Mapping

from swarm_loadgen import record as names
from swarm_loadgen.record import GRPC_STATUS, HTTP_ERROR, ClientRecord

UNVERSIONED = "unversioned"
"""The error of a response that reports no version although others do."""
NOT_JUDGED = "not-judged"
"""The error of a recorded request that was denied, perhaps only because its credentials have expired."""
MISSING_ASSET = (names.MISSING_ASSET, names.MISSING_OLD_ASSET)

_ERRORS_WITH_A_KIND = (names.WITHOUT_TEXT, names.SIGNED_OUT, names.ERROR_PAGE, names.REJECTED, *MISSING_ASSET)
_REFUSALS = {"ECONNREFUSED": "no-listener", "EHOSTUNREACH": "no-route", "ENETUNREACH": "no-route"}
_STAGES = {"connect": "connecting", "body": "mid-body"}
_CONNECTIONS = {True: "reused", False: "fresh", None: "unknown"}
_SHOWN_AS = {
    "reset-unknown": "reset-fresh",
    "closed-early-unknown": "closed-early-fresh",
    "truncated-head": "truncated-body",
}
_DESCRIPTIONS = {
    "refused-no-listener": "connection refused",
    "refused-no-route": "no route to host",
    "refused-no-name": "DNS lookup failed",
    "reset-connecting": "connection reset while connecting",
    "reset-fresh": "connection reset",
    "reset-reused": "keep-alive connection reset",
    "reset-mid-body": "connection reset during the response",
    "closed-early-fresh": "connection closed without a response",
    "closed-early-reused": "keep-alive connection closed without a response",
    "truncated-body": "truncated response",
    "timed-out-connecting": "connect timeout",
    "timed-out-unanswered": "response timeout",
    "timed-out-mid-body": "timeout during the response",
    "timed-out-answered-late": "response after the timeout",
    "http-error-bad-certificate": "invalid certificate",
    "http-error-headers-too-large": "response headers over the limit of 256 KiB",
    "http-error-not-http": "invalid HTTP response",
    "http-error-reported": "failure reported by the Locust file",
    "http-error-without-text": "response without the expected text",
    "http-error-missing-file": "asset not found",
    "http-error-missing-old-file": "asset of the previous page not found",
    "http-error-signed-out": "signed out",
    "http-error-error-page": "error page with a success status",
    "http-error-rejected": "response that browsers reject",
    "http-error-unversioned": "response not from the service",
}


def kind_of(record: ClientRecord, *, was_finished: bool) -> str:
    """Return the kind of a request, or its class if that has no kinds. `was_finished` comes from the service log."""
    match record.request_class:
        case names.REFUSED:
            suffix = _REFUSALS.get(record.error or "", "no-name")
        case names.RESET:
            suffix = _STAGES.get(record.stage, _CONNECTIONS[record.reused])
        case names.CLOSED_EARLY:
            suffix = _CONNECTIONS[record.reused]
        case names.TRUNCATED:
            suffix = "body" if record.stage == "body" else "head"
        case names.TIMED_OUT if was_finished and record.stage != "connect":
            suffix = "answered-late"  # The client alone cannot distinguish this from a hang.
        case names.TIMED_OUT:
            suffix = _STAGES.get(record.stage, "unanswered")
        case names.HTTP_ERROR:
            suffix = _http_error(record)
        case _:
            return record.request_class
    return f"{record.request_class}-{suffix}"


def is_reported(record: ClientRecord) -> bool:
    """Whether a Locust file, which may speak any protocol, reported a failure without an HTTP response."""
    return record.request_class == HTTP_ERROR and record.status is None and record.reused is None


def _http_error(record: ClientRecord) -> str:
    if record.error == names.HEADERS_TOO_LARGE:
        return names.HEADERS_TOO_LARGE
    if record.status is None:
        if record.error == names.BAD_CERTIFICATE:
            return "bad-certificate"
        return "reported" if is_reported(record) else "not-http"
    if record.error and (record.error.startswith(GRPC_STATUS) or record.error in _ERRORS_WITH_A_KIND):
        return record.error
    # Any other response with a success status is lost only because it reports no version.
    is_unversioned = record.error == UNVERSIONED or (record.error is None and 200 <= record.status < 300)
    return UNVERSIONED if is_unversioned else str(record.status)


@functools.lru_cache(maxsize=256)
def describe_kind(kind: str) -> str:
    """Return the displayed form of a kind, such as "connection reset" or "status 500"."""
    status = kind.removeprefix(f"{HTTP_ERROR}-")
    if status.startswith(GRPC_STATUS):
        return f"gRPC status {status.removeprefix(GRPC_STATUS)}"
    return f"status {status}" if status.isdecimal() else _DESCRIPTIONS.get(_SHOWN_AS.get(kind, kind), kind)


def format_kinds(kinds: Mapping[str, int]) -> str:
    """Format counts by kind, merging the kinds that users need not distinguish."""
    counts = Counter[str]()
    for kind, count in kinds.items():
        counts[_SHOWN_AS.get(kind, kind)] += count
    return ", ".join(f"{format_times(count)} {describe_kind(kind)}" for kind, count in counts.items())


def format_times(count: int) -> str:
    return "once" if count == 1 else f"{count} times"

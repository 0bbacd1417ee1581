"""Names how exactly a request got lost: its kind, such as `reset-reused` within the class `reset`. Pure.

A kind begins with the name of its class, so that kinds add up to classes, and classes to the requests that were sent.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping

from swarm_loadgen.record import (
    BAD_CERTIFICATE,
    CLOSED_EARLY,
    ERROR_PAGE,
    GRPC_STATUS,
    HEADERS_TOO_LARGE,
    HTTP_ERROR,
    MISSING_FILE,
    MISSING_OLD_FILE,
    REFUSED,
    REJECTED,
    RESET,
    SIGNED_OUT,
    TIMED_OUT,
    TRUNCATED,
    WITHOUT_TEXT,
    ClientRecord,
)

_REFUSALS = {"ECONNREFUSED": "no-listener", "EHOSTUNREACH": "no-route", "ENETUNREACH": "no-route"}
UNVERSIONED = "unversioned"
"""The error of an answer that names no version although others do."""
_CONNECT, _BODY = "connect", "body"


def kind_of(record: ClientRecord, *, was_finished: bool) -> str:
    """Return the kind of a request, or its class if that has no kinds.

    `was_finished`: whether the service's log shows the request as finished.
    """
    if record.request_class == TIMED_OUT and record.stage != _CONNECT and was_finished:
        # The client cannot tell a hang from an answer that came too late.
        return f"{TIMED_OUT}-answered-late"
    describe = _DESCRIBERS.get(record.request_class)
    return f"{record.request_class}-{describe(record)}" if describe else record.request_class


_IN_WORDS = {
    "refused-no-listener": "nobody listened",
    "refused-no-route": "no way led to the host",
    "refused-no-name": "the name was not known",
    "reset-connecting": "the connection was refused",
    "reset-fresh": "the connection was reset",
    "reset-unknown": "the connection was reset",
    "reset-reused": "the kept connection was reset",
    "reset-mid-body": "the connection was reset within the answer",
    "closed-early-fresh": "the connection was closed without an answer",
    "closed-early-unknown": "the connection was closed without an answer",
    "closed-early-reused": "the kept connection was closed without an answer",
    "truncated-head": "the answer was cut off",
    "truncated-body": "the answer was cut off",
    "timed-out-connecting": "no connection in time",
    "timed-out-unanswered": "no answer in time",
    "timed-out-mid-body": "only a part of the answer came in time",
    "timed-out-answered-late": "the answer came too late",
    "http-error-bad-certificate": "the certificate was not good for the URL",
    "http-error-headers-too-large": "the response headers exceeded the limit of 256 KiB",
    "http-error-not-http": "the answer was not HTTP",
    "http-error-without-text": "the answer lacked the expected text",
    "http-error-missing-file": "there was no such file",
    "http-error-missing-old-file": "a file of the page from before was gone",
    "http-error-signed-out": "signed out",
    "http-error-error-page": "an error page with a good status",
    "http-error-rejected": "browsers reject the response",
    "http-error-unversioned": "something else than the service answered",
}
_STATUS = f"{HTTP_ERROR}-"


def describe_kind(kind: str) -> str:
    """Say a kind as one says it, such as "answered 500"."""
    status = kind.removeprefix(_STATUS)
    if status.startswith(GRPC_STATUS):
        return f"answered with gRPC's status {status.removeprefix(GRPC_STATUS)}"
    return f"answered {status}" if status.isdecimal() else _IN_WORDS.get(kind, kind)


def format_kinds(kinds: Mapping[str, int]) -> str:
    """Say how many requests got lost in which way. Several kinds may read alike."""
    counts = Counter[str]()
    for kind, count in kinds.items():
        counts[describe_kind(kind)] += count
    return ", ".join(f"{format_times(count)} {words}" for words, count in counts.items())


def format_times(count: int) -> str:
    """Say how often something was."""
    return "once" if count == 1 else f"{count} times"


def _refused(record: ClientRecord) -> str:
    return _REFUSALS.get(record.error or "", "no-name")


def _reset(record: ClientRecord) -> str:
    if record.stage == _CONNECT:
        return "connecting"
    return "mid-body" if record.stage == _BODY else _connection(record)


def _connection(record: ClientRecord) -> str:
    if record.reused is None:
        return "unknown"
    return "reused" if record.reused else "fresh"


def _truncated(record: ClientRecord) -> str:
    return "body" if record.stage == _BODY else "head"


def _timed_out(record: ClientRecord) -> str:
    if record.stage == _CONNECT:
        return "connecting"
    return "mid-body" if record.stage == _BODY else "unanswered"


def _http_error(record: ClientRecord) -> str:
    if record.error == HEADERS_TOO_LARGE:
        return HEADERS_TOO_LARGE
    if record.status is None:
        return "bad-certificate" if record.error == BAD_CERTIFICATE else "not-http"
    if record.error and record.error.startswith(GRPC_STATUS):
        return record.error
    if record.error in (WITHOUT_TEXT, MISSING_FILE, MISSING_OLD_FILE, SIGNED_OUT, ERROR_PAGE, REJECTED):
        return record.error
    # An answer with a good status is lost only if the ledger found no version in it.
    is_unversioned = record.error == UNVERSIONED or (record.error is None and 200 <= record.status < 300)
    return "unversioned" if is_unversioned else str(record.status)


_DESCRIBERS: Mapping[str, Callable[[ClientRecord], str]] = {
    REFUSED: _refused,
    RESET: _reset,
    CLOSED_EARLY: _connection,
    TRUNCATED: _truncated,
    TIMED_OUT: _timed_out,
    HTTP_ERROR: _http_error,
}

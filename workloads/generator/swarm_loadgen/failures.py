"""Classifies the exception that ended a request, and records it."""

from __future__ import annotations

import errno
import http.client
import re
import socket
import ssl

from swarm_loadgen.masking import Mask
from swarm_loadgen.record import (
    CLOSED_EARLY,
    ENDED_STREAM,
    HEADERS_TOO_LARGE,
    HTTP_ERROR,
    ONLY_HTTP2,
    REFUSED,
    RESET,
    TIMED_OUT,
    TRUNCATED,
    UNSENT,
    ClientRecord,
)
from swarm_loadgen.server_text import safe_detail
from swarm_loadgen.stalls import RequestTimeout
from swarm_loadgen.strict_response import HeadersTooLarge

_REFUSED_ERRNOS = {errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH}
_HTTP2_SETTINGS_FRAME = re.compile(r"\0..\x04\0\0\0\0\0", re.DOTALL)  # an HTTP/2 server always sends it first
_RESET_ERRNOS = {errno.ECONNRESET, errno.EPIPE, errno.ECONNABORTED}


class StreamEndedByServer(ConnectionResetError):
    """An HTTP/2 server reset the stream of a request, but not the connection."""


class NotProcessed(http.client.RemoteDisconnected):
    """An HTTP/2 server guarantees that it has not processed the request (RFC 9113, 8.7)."""


def record_failure(record: ClientRecord, error: Exception, mask: Mask) -> None:
    if isinstance(error, OSError | http.client.HTTPException):
        record.request_class, detail = classify(error, record.stage)
        record.error = error_name(error)
        record.detail = safe_detail(detail, mask)
    elif record.stage in ("head", "body") and not isinstance(error, MemoryError):
        # A library failed to parse what the server sent.
        record.request_class = HTTP_ERROR
        record.error = type(error).__name__
        record.detail = safe_detail(f"{record.error} in stage {record.stage}: {error}", mask)
    else:
        record_generator_failure(record, error, mask)


def record_generator_failure(record: ClientRecord, error: Exception, mask: Mask) -> None:
    """Record an error in the load generator itself, which invalidates the run and does not count as a loss."""
    record.request_class = UNSENT
    record.error = type(error).__name__
    record.detail = safe_detail(f"the load generator failed with {record.error}: {error}", mask)


def error_name(error: OSError | http.client.HTTPException) -> str:
    """Return the `error` value for an exception: its errno name, such as ECONNRESET, or else its type name."""
    if _requires_http2(error):
        return ONLY_HTTP2
    if isinstance(error, StreamEndedByServer):
        return ENDED_STREAM
    if isinstance(error, HeadersTooLarge):
        return HEADERS_TOO_LARGE
    if isinstance(error, RequestTimeout):
        return TimeoutError.__name__
    has_library_errno = isinstance(error, socket.gaierror | ssl.SSLError)
    number = error.errno if isinstance(error, OSError) and not has_library_errno else None
    return errno.errorcode.get(number or 0, type(error).__name__)


def classify(error: OSError | http.client.HTTPException, stage: str) -> tuple[str, str]:
    """Return the class of a failed request and its detail text, which may quote the server."""
    detail = f"{type(error).__name__} in stage {stage}: {error}"
    if _requires_http2(error):
        return HTTP_ERROR, f"the server supports only HTTP/2 (stage {stage})"
    if isinstance(error, HeadersTooLarge):
        return HTTP_ERROR, str(error)
    # The order matters: RemoteDisconnected is also a ConnectionResetError, but the peer closed cleanly.
    if isinstance(error, http.client.RemoteDisconnected | ssl.SSLEOFError | ssl.SSLZeroReturnError):
        return CLOSED_EARLY, detail
    if isinstance(error, http.client.IncompleteRead) or _ends_in_status_line(error):
        return TRUNCATED, detail
    # An SSLError means no TLS, or no common version. Its errno is not a system errno, so it must not be used below.
    if isinstance(error, http.client.HTTPException | ssl.SSLError):
        return HTTP_ERROR, detail
    if isinstance(error, TimeoutError):
        return TIMED_OUT, detail
    if isinstance(error, socket.gaierror) or error.errno in _REFUSED_ERRNOS:
        return REFUSED, detail
    if error.errno in _RESET_ERRNOS:
        return RESET, detail
    # Other errors while connecting, such as no free port or file descriptor, are local: nothing was sent.
    return (UNSENT if stage == "connect" else RESET), detail


def _requires_http2(error: Exception) -> bool:
    """Whether the server responded in HTTP/2, or refused a TLS handshake that offered only HTTP/1.1."""
    if isinstance(error, http.client.BadStatusLine):
        return _HTTP2_SETTINGS_FRAME.match(str(error)) is not None
    return isinstance(error, ssl.SSLError) and "no application protocol" in str(error).lower().replace("_", " ")


def _ends_in_status_line(error: Exception) -> bool:
    """Whether the response ended inside its first line. A complete but invalid status line is not HTTP at all."""
    return isinstance(error, http.client.BadStatusLine) and not str(error).endswith("\n")

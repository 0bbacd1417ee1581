"""Tells from the error of a request how it ended."""

from __future__ import annotations

import errno
import http.client
import re
import socket
import ssl

from swarm_loadgen.masking import Mask, printable
from swarm_loadgen.placeholders import text_without_secrets, without_secrets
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
from swarm_loadgen.stalls import DeadlinePassed

MOST_HEADER_BYTES = 256 * 1024
"""Of a response, as in Chrome. Their number is not limited."""
_TEXT_READ = 1000
"""The search for secrets is slow in long texts."""
_TEXT_SHOWN = 200
_NOBODY_LISTENS = {errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH}
_SETTINGS = re.compile(r"\0..\x04\0\0\0\0\0", re.DOTALL)
"""With this frame a server of HTTP/2 begins, whatever it is asked."""
_RESET_BY_PEER = {errno.ECONNRESET, errno.EPIPE, errno.ECONNABORTED}


class StreamEndedByServer(ConnectionResetError):
    """The server ended a request in HTTP/2, and not its connection."""


class NotProcessed(http.client.RemoteDisconnected):
    """An HTTP/2 server guarantees that it has not processed the request (RFC 9113, 8.7)."""


class HeadersTooLarge(http.client.HTTPException):
    """A browser would reject the response, too."""

    def __str__(self) -> str:
        return f"the response headers exceed the limit of {MOST_HEADER_BYTES // 1024} KiB"


def record_failure(record: ClientRecord, error: Exception, mask: Mask) -> None:
    """Record the error that ended a request, whatever it is."""
    if isinstance(error, OSError | http.client.HTTPException):
        record.request_class, detail = classify(error, record.stage)
        record.error, record.detail = name_of(error), reportable(detail, mask)
    elif record.stage in ("head", "body") and not isinstance(error, MemoryError):
        # A library has failed on what the server sent.
        record.request_class, record.error = HTTP_ERROR, type(error).__name__
        record.detail = reportable(f"{record.error} while in {record.stage}: {error}", mask)
    else:
        record_own_failure(record, error, mask)


def record_own_failure(record: ClientRecord, error: Exception, mask: Mask) -> None:
    """Record a fault of the load generator. It makes the run invalid, and is not a loss of the service."""
    record.request_class, record.error = UNSENT, type(error).__name__
    record.detail = reportable(f"the load generator failed with {record.error}: {error}", mask)


def reportable(text: str, mask: Mask) -> str:
    """Return a text that may come from a server as one short line, without secrets and control characters."""
    # Twice, because an escape sequence may split a value.
    text = mask(printable(mask(text)))
    if len(text) > _TEXT_READ:
        # The filters would not recognise half of a secret.
        text = f"{text[:_TEXT_READ].rpartition(' ')[0]}..."
    text = " ".join(text_without_secrets(without_secrets(text)).split())
    return text if len(text) <= _TEXT_SHOWN else f"{text[:_TEXT_SHOWN]}..."


def name_of(error: OSError | http.client.HTTPException) -> str:
    """Return the system's name of an error, such as ECONNRESET, or the name of its type if it has none."""
    if _wants_http2(error):
        return ONLY_HTTP2
    if isinstance(error, StreamEndedByServer):
        return ENDED_STREAM
    if isinstance(error, HeadersTooLarge):
        return HEADERS_TOO_LARGE
    if isinstance(error, DeadlinePassed):
        return TimeoutError.__name__
    has_own_numbers = isinstance(error, socket.gaierror | ssl.SSLError)
    number = error.errno if isinstance(error, OSError) and not has_own_numbers else None
    return errno.errorcode.get(number or 0, type(error).__name__)


def classify(error: OSError | http.client.HTTPException, stage: str) -> tuple[str, str]:
    """Return the class of a failed request, and say what happened at which stage. That may quote the server."""
    detail = f"{type(error).__name__} while in {stage}: {error}"
    if _wants_http2(error):
        return HTTP_ERROR, f"the server speaks only HTTP/2 while in {stage}"
    if isinstance(error, HeadersTooLarge):
        return HTTP_ERROR, str(error)
    # Must come first: RemoteDisconnected is also a ConnectionResetError, but the peer closed in good order.
    if isinstance(error, http.client.RemoteDisconnected):
        return CLOSED_EARLY, detail
    if isinstance(error, http.client.IncompleteRead) or _ends_in_status_line(error):
        return TRUNCATED, detail
    if isinstance(error, http.client.HTTPException):
        return HTTP_ERROR, detail
    if isinstance(error, TimeoutError):
        return TIMED_OUT, detail
    if isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError):
        return CLOSED_EARLY, detail
    if isinstance(error, ssl.SSLError):
        # The peer does not speak TLS, or no version that we do. The number of this error is not the system's.
        return HTTP_ERROR, detail
    if isinstance(error, socket.gaierror) or error.errno in _NOBODY_LISTENS:
        return REFUSED, detail
    if error.errno in _RESET_BY_PEER:
        return RESET, detail
    # The rest, such as no free port or no file descriptor, failed on our side before anything was sent.
    return (UNSENT if stage == "connect" else RESET), detail


def _wants_http2(error: Exception) -> bool:
    """Whether the server answers in HTTP/2, or refuses a client that offers TLS for HTTP/1.1 only."""
    if isinstance(error, http.client.BadStatusLine):
        return _SETTINGS.match(str(error)) is not None
    return isinstance(error, ssl.SSLError) and "no application protocol" in str(error).lower().replace("_", " ")


def _ends_in_status_line(error: Exception) -> bool:
    """Whether the answer ended within its first line. A complete line that is no status line is not HTTP."""
    return isinstance(error, http.client.BadStatusLine) and not str(error).endswith("\n")

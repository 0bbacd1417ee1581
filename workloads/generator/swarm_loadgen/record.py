"""The record of one request: the load generator writes it as a JSON line, and the ledger reads it. Pure."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Mapping
from typing import Any, NamedTuple

ANSWERED = "answered"
HTTP_ERROR = "http-error"
REFUSED = "refused"
RESET = "reset"
CLOSED_EARLY = "closed-early"
TRUNCATED = "truncated"
TIMED_OUT = "timed-out"
DUPLICATE = "duplicate"  # the service finished the request more than once; only its log shows that, never a client
UNSENT = "unsent"

LOST_CLASSES = (HTTP_ERROR, REFUSED, RESET, CLOSED_EARLY, TRUNCATED, TIMED_OUT)
CLASSES = (ANSWERED, *LOST_CLASSES, DUPLICATE, UNSENT)
"""Each request has exactly one of these classes."""

DENIALS = (401, 403, 419)
"""The statuses for a missing session or permission. The last is Laravel's for an expired token."""

# Values of `ClientRecord.error`.
WITHOUT_TEXT = "without-text"  # the response lacks the expected text
WITHOUT_END = "without-end"  # the response does not end with the expected text
ONLY_HTTP2 = "only-http2"  # an HTTP/1.1 request reached a server that supports only HTTP/2
ENDED_STREAM = "ended-stream"  # an HTTP/2 server reset the stream, as gRPC servers do for non-gRPC requests
HEADERS_TOO_LARGE = "headers-too-large"  # the response headers exceed the size that browsers accept
GRPC_STATUS = "grpc-"  # a prefix, followed by a gRPC status other than 0
MISSING_ASSET = "missing-file"  # an asset that the page references does not exist
MISSING_OLD_ASSET = "missing-old-file"  # an asset of the first page no longer exists, which breaks a tab left open
SIGNED_OUT = "signed-out"  # unlike earlier responses, this one requires a login or starts a new session
BAD_CERTIFICATE = "SSLCertVerificationError"  # the client rejected the server's certificate
ERROR_PAGE = "error-page"  # unlike earlier responses, this one shows an error despite its good status
REJECTED = "rejected"  # unlike earlier responses, this one is rejected by browsers despite its good status
ACCEPTED = "accepted"  # a Locust file reported the status as a failure, but the test expects it

# Values of `ClientRecord.credentials`.
WITH_TOKEN = "token"
WITH_COOKIES = "cookies"
ANONYMOUS = "none"

_OPTIONAL_FIELDS = (
    *("held_seconds", "server", "shape", "keeps", "sent_again", "imprint", "cached", "stalled"),
    *("values", "reading_limit", "is_baseline", "in_start", "credentials", "follows", "is_unacknowledged"),
)


class Instant(NamedTuple):
    """A time in seconds since the epoch, with the load generator's total stall time up to then."""

    time: float
    stalled: float = 0.0

    def since(self, earlier: Instant) -> float:
        """Return the elapsed seconds without the load generator's stalls, which are not downtime of the service."""
        return max(self.time - earlier.time - max(self.stalled - earlier.stalled, 0.0), 0.0)


@dataclasses.dataclass
class ClientRecord:
    """The outcome of one request, which the client fills in stage by stage.

    Timestamps are seconds since the epoch, except the monotonic ones, of which only differences are meaningful. A field
    is None if the request never reached its stage.
    """

    request_id: str
    target: str  # HOST:PORT
    scheduled: float  # when the request was due; latency counts from here
    started_monotonic: float  # `scheduled` on the monotonic clock
    lateness: float = 0.0  # seconds from `scheduled` until the client started the request
    method: str = "GET"
    path: str = "/"
    request_class: str = UNSENT
    stage: str = "connect"  # the last stage reached: connect, send, head, body or done
    connected: float | None = None
    sent: float | None = None
    finished: float = 0.0
    finished_monotonic: float = 0.0
    status: int | None = None
    body_bytes: int = 0
    connection: str | None = None
    nth_on_connection: int = 0
    reused: bool | None = False  # the connection had served an earlier request; None if the client does not report it
    connection_age: float = 0.0
    local_port: int | None = None
    version: str | None = None
    task: str | None = None
    error: str | None = None
    detail: str | None = None
    timed: bool = True  # False if `seconds` is meaningless: a custom locustfile may report no response time
    held_seconds: float | None = None  # how long the HTTP ingress held the request until a task was available
    server: str | None = None  # the Via and Server response headers
    shape: Shape | None = None  # None without a response, or if the client does not report it
    keeps: bool | None = None  # the client uses keep-alive although others in the same load do not
    sent_again: bool | None = None  # the request met a closing connection and was retried, as browsers do
    imprint: str | None = None
    """The fingerprint of a good response: dot-separated hashes of its stable parts. Only a sample has one."""
    cached: bool | None = None  # True if the response headers indicate a cache hit
    values: str | None = None
    """One comma-separated entry per key of the shape: a keyed hash of the value, `=` and a value that is safe to show
    (`=true`), or nothing if the value is expected to change. Separate from the shape, which many records share."""
    reading_limit: str | None = None  # the limit that left part of the response unchecked; see `reading_limits.py`
    is_baseline: bool | None = None
    """True for the first request for an asset of the first page: it counts as before the change, even if sent later."""
    stalled: float | None = None  # the load generator's total stall seconds when this request ended; None for 0
    in_start: bool | None = None  # True if a user of a Locust file sent the request before its first task
    credentials: str | None = None  # what a request of a Locust file carried; None if its client does not report it
    follows: str | None = None  # for a failed request, the id of the first that failed in the same run of a Locust task
    is_unacknowledged: bool | None = None  # True if the server closed the connection before its TCP took the request

    @classmethod
    def from_json(cls, line: Mapping[str, Any]) -> ClientRecord:
        """Build a record from a decoded line of `requests.jsonl`, ignoring unknown fields."""
        record = cls(**{name: value for name, value in line.items() if name in cls.__dataclass_fields__})
        if record.shape is not None:
            record.shape = Shape.from_json(line["shape"])
        return record

    def to_json(self) -> Mapping[str, Any]:
        # The deep copy in dataclasses.asdict takes three times as long as writing the line, and would slow the load.
        fields = vars(self).copy()
        for name in _OPTIONAL_FIELDS:
            if fields[name] is None:
                # Some older versions reject a record with an unknown field.
                del fields[name]
        if self.shape is not None:
            fields["shape"] = self.shape.to_json()
        return fields

    def altered(self, **changes: Any) -> ClientRecord:
        """Return a copy with another class, error, detail or version. The copy of a compact record is compact."""
        return dataclasses.replace(self, **changes)

    def count_from_sending(self) -> None:
        """Treat the request as due when it was sent."""
        self.scheduled += self.lateness
        self.started_monotonic += self.lateness
        self.lateness = 0.0

    @property
    def end(self) -> Instant:
        return Instant(self.finished, self.stalled or 0.0)

    @property
    def seconds(self) -> float:
        """The latency, measured from the scheduled time."""
        return self.finished_monotonic - self.started_monotonic


TYPES = {"n": "a number", "s": "a string", "l": "a list", "o": "an object"}
"""Booleans are omitted, because some languages return false for a missing value."""
OPENED = "opened"
CUT = "cut"
NOT_OPENED = "not-opened"


@dataclasses.dataclass(frozen=True)
class WebSocketEvent:
    """An event on one client's WebSocket: one line of `websockets.jsonl`."""

    client: int
    moment: float  # seconds since the epoch
    event: str  # OPENED, CUT, or NOT_OPENED for the first of consecutive failed attempts
    how: str = ""  # how the connection ended, such as `closed-1001` or `reset`, or why it did not open
    status: int | None = None  # of a response that refused the connection


@dataclasses.dataclass(frozen=True)
class Shape:
    """The comparable features of one response. Its status and its size are in the `ClientRecord`."""

    media_type: str = ""
    location: str = ""  # the redirect target, without possible secrets
    title: str = ""  # only one that suggests an error; any other may be a stored value
    title_hash: str = ""  # of any other, without its numbers
    asks_to_log_in: bool = False  # the page has a password field
    keys: tuple[str, ...] | None = None
    """The sorted JSON paths, such as `owner.name` and `items[].id`. None without JSON, or with too many keys."""
    replaced_cookies: tuple[str, ...] = ()  # request cookies to which the response assigns a new value
    had_cookies: bool = False  # the request had cookies; otherwise none could be replaced
    first_words: str = ""  # an excerpt of the body of a failed response
    types: str = ""  # for each of `keys`, a letter of `TYPES`, or `-` if the type is unknown or varies
    nullable: tuple[str, ...] = ()  # those of `keys` that are null in some items of a list, but not in all
    failure: str = ""  # how the body reports a failure, such as `"success": false`
    rejected: str = ""  # why a browser would reject the response, such as `redirects to itself`
    is_cut_off: bool = False  # the page lacks `</html>`
    signed_in: bool = False  # the page offers to sign out, or the JSON reports that the user is authenticated
    signed_out: bool = False  # the page offers to sign in, or the JSON reports that the user is not authenticated
    elements: tuple[str, ...] = ()  # which of a few common HTML elements the page has
    masked_signs: tuple[str, ...] = ()
    """What `patterns.py` recognised in an error message, or in a title, location or cookie name only before masking."""

    @property
    def types_by_key(self) -> Mapping[str, str]:
        """Empty for the records of earlier versions, which have no `types`."""
        return dict(zip(self.keys or (), self.types, strict=False))

    def to_json(self) -> Mapping[str, Any]:
        """Return the fields that differ from their defaults."""
        return {name: value for name, value in vars(self).items() if value != getattr(Shape, name, None)}

    @classmethod
    def from_json(cls, fields: Mapping[str, Any]) -> Shape:
        """Build a shape from the result of `to_json`. Equal shapes share one instance, to save memory."""
        known = {name: value for name, value in fields.items() if name in cls.__dataclass_fields__}
        return _interned_shape(
            tuple((name, tuple(value) if isinstance(value, list) else value) for name, value in known.items())
        )


@functools.lru_cache(maxsize=1024)
def _interned_shape(fields: tuple[tuple[str, Any], ...]) -> Shape:
    return Shape(**dict(fields))

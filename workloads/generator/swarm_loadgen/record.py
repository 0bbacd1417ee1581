"""The client's record of one request: the load container writes it, one JSON line each, and the ledger reads it.

A plain dataclass and nothing but the standard library, because the load container has neither this package nor
msgspec: `load/launcher.py` copies this file there.
"""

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
DUPLICATE = "duplicate"
"""The service finished the request more than once. Only its log shows that, so no client uses this class."""
UNSENT = "unsent"

LOST_CLASSES = (HTTP_ERROR, REFUSED, RESET, CLOSED_EARLY, TRUNCATED, TIMED_OUT)
CLASSES = (ANSWERED, *LOST_CLASSES, DUPLICATE, UNSENT)
"""Each request is in exactly one of them."""

WITHOUT_TEXT = "without-text"
"""The `error` of an answer that lacks the text which a good one has."""
WITHOUT_END = "without-end"
"""The `error` of an answer that does not end as a good one does."""
ONLY_HTTP2 = "only-http2"
"""The `error` of a request in HTTP/1.1 to a server that does not speak it."""
ENDED_STREAM = "ended-stream"
"""The `error` of a request in HTTP/2 to which a server says only that it is over, as gRPC does to what is no call."""
HEADERS_TOO_LARGE = "headers-too-large"
"""The `error` of a response with more header bytes than browsers accept."""
GRPC_STATUS = "grpc-"
"""The `error` of an answer of gRPC whose status is not 0 begins with this, and ends with that status."""
MISSING_FILE = "missing-file"
"""The `error` of a request for a file that a page names, where there is none."""
MISSING_OLD_FILE = "missing-old-file"
"""The same where only a page names it that was loaded when the load began, as in a tab that was left open."""
SIGNED_OUT = "signed-out"
"""The `error` of an answer that asks for a login, or begins another session, where earlier ones did not."""
BAD_CERTIFICATE = "SSLCertVerificationError"
"""The `error` of a request whose client did not accept the server's certificate."""
ERROR_PAGE = "error-page"
"""The `error` of an answer that has a good status and shows an error, where earlier ones did not."""
REJECTED = "rejected"
"""The `error` of a response that has a good status and that browsers reject, where they accepted earlier ones."""

_OPTIONAL_FIELDS = (
    *("held_seconds", "server", "shape", "keeps", "sent_again", "imprint", "cached", "stalled"),
    *("values", "reading_limit", "is_baseline"),
)


class Instant(NamedTuple):
    """A moment in seconds since the epoch, and for how long the load generator had been blocked until then."""

    time: float
    stalled: float = 0.0

    def since(self, earlier: Instant) -> float:
        """The seconds between them in which the load generator ran: its own stall is no downtime of the service."""
        return max(self.time - earlier.time - max(self.stalled - earlier.stalled, 0.0), 0.0)


@dataclasses.dataclass
class ClientRecord:
    """What became of one request. The client fills it in step by step.

    Moments are seconds since the epoch; those called monotonic are of a clock that never jumps, and only their
    differences mean anything. None stands for a step that the request never reached.
    """

    request_id: str
    target: str
    """HOST:PORT."""
    scheduled: float
    """When the request was due. Its time counts from here."""
    started_monotonic: float
    """The same moment on the monotonic clock."""
    lateness: float = 0.0
    """How many seconds after it was due the client began with it."""
    method: str = "GET"
    path: str = "/"
    request_class: str = UNSENT
    stage: str = "connect"
    """How far it got: connect, send, head, body or done."""
    connected: float | None = None
    sent: float | None = None
    finished: float = 0.0
    finished_monotonic: float = 0.0
    status: int | None = None
    body_bytes: int = 0
    connection: str | None = None
    nth_on_connection: int = 0
    reused: bool | None = False
    """Whether the connection had served another request before. None if the client does not say."""
    connection_age: float = 0.0
    local_port: int | None = None
    version: str | None = None
    task: str | None = None
    error: str | None = None
    detail: str | None = None
    timed: bool = True
    """Whether `seconds` means anything: a user's own Locust file may report a request without its time."""
    held_seconds: float | None = None
    """How long the HTTP ingress held the request until there was a task for it. None if it did not."""
    server: str | None = None
    """What the headers Server and Via of the answer say."""
    shape: Shape | None = None
    """What the answer looks like. None if there is none, or if the client does not say."""
    keeps: bool | None = None
    """Whether its client keeps its connections, where others of the same load do not."""
    sent_again: bool | None = None
    """Whether it had met a connection that was just being closed, and was sent once more, as browsers do."""
    imprint: str | None = None
    """Hashes of a good answer, of its headers and its text, without what changes by itself. Not each has one."""
    cached: bool | None = None
    """True if the headers of the response say that a cache served it."""
    values: str | None = None
    """An entry for each of the shape's `keys`, joined by commas: a keyed hash of the value, or `=` and a value that is
    safe to show, such as `=true`. It is empty where the value is expected to change. Not part of the shape, which many
    records share."""
    reading_limit: str | None = None
    """The limit because of which a part of the response was not checked: see `reading_limits.py`."""
    is_baseline: bool | None = None
    """True for the first request for an asset of the first page, if it may have been sent after the change began."""
    stalled: float | None = None
    """For how many seconds the load generator had been blocked, in total, when this request ended. None for 0."""

    @classmethod
    def from_json(cls, line: Mapping[str, Any]) -> ClientRecord:
        """Read one decoded line of `requests.jsonl`. A field that this version does not know is left out."""
        record = cls(**{name: value for name, value in line.items() if name in cls.__dataclass_fields__})
        if record.shape is not None:
            record.shape = Shape.from_json(line["shape"])
        return record

    def to_json(self) -> Mapping[str, Any]:
        """Return what is written as one line of `requests.jsonl`."""
        # Not dataclasses.asdict: its deep copy takes three times as long as the writing, and slows the load.
        fields = vars(self).copy()
        for added in _OPTIONAL_FIELDS:
            if fields[added] is None:
                # Not every version reads a record with a field that it does not know.
                del fields[added]
        if self.shape is not None:
            fields["shape"] = self.shape.to_json()
        return fields

    @property
    def end(self) -> Instant:
        """When the request ended."""
        return Instant(self.finished, self.stalled or 0.0)

    @property
    def seconds(self) -> float:
        """How long the request took, from the moment it was due."""
        return self.finished_monotonic - self.started_monotonic


TYPES = {"n": "a number", "s": "a string", "l": "a list", "o": "an object"}
"""Not whether it is true: some languages say false where there is nothing."""
OPENED, CUT, NOT_OPENED = "opened", "cut", "not-opened"


@dataclasses.dataclass(frozen=True)
class WebSocketEvent:
    """Something that happened to the WebSocket of a client, one line of `websockets.jsonl`."""

    client: int
    moment: float
    """In seconds since the epoch."""
    event: str
    """OPENED, CUT, or NOT_OPENED for the first try in a row that failed."""
    how: str = ""
    """How it was cut, such as `closed-1001` or `reset`; or why it was not opened."""


@dataclasses.dataclass(frozen=True)
class Shape:
    """The shape of one answer. Its status and its size are in the client's record."""

    media_type: str = ""
    """Such as `application/json`."""
    location: str = ""
    """Where a redirect leads, without what may be a secret."""
    title: str = ""
    """Of a page."""
    asks_to_log_in: bool = False
    """Whether the page has a field for a password."""
    keys: tuple[str, ...] | None = None
    """The names in its JSON, in order: `name`, `owner.name`, `items[].id`. None if it has no JSON, or too much."""
    replaced_cookies: tuple[str, ...] = ()
    """The names of cookies that the client sent, and to which the service has given another value."""
    had_cookies: bool = False
    """Whether the client sent any: else none could be replaced."""
    first_words: str = ""
    """What an answer that was not good says first."""
    types: str = ""
    """What each of `keys` is: a letter of `TYPES`, or `-` where that is unknown or varies."""
    failure: str = ""
    """How the body says that the request failed, such as `"success": false`."""
    rejected: str = ""
    """Why a browser would reject it, such as `redirects to itself`."""
    is_cut_off: bool = False
    """Whether the page lacks its `</html>`."""
    signed_in: bool = False
    """Whether the page offers to sign out, or the JSON says that the user is authenticated."""
    signed_out: bool = False
    """Whether the page offers to sign in, or the JSON says that the user is not authenticated."""
    masked_signs: tuple[str, ...] = ()
    """What `signs.py` recognised in the title, the location or a cookie's name only before they were masked."""

    @property
    def types_by_key(self) -> Mapping[str, str]:
        """Empty for the records of earlier versions, which have no `types`."""
        return dict(zip(self.keys or (), self.types, strict=False))

    def to_json(self) -> Mapping[str, Any]:
        """Return what differs from an empty shape."""
        return {name: value for name, value in vars(self).items() if value != getattr(Shape, name, None)}

    @classmethod
    def from_json(cls, fields: Mapping[str, Any]) -> Shape:
        """Read what `to_json` returned. Many answers have the same shape, which is kept once."""
        known = {name: value for name, value in fields.items() if name in cls.__dataclass_fields__}
        return _shared(tuple((name, tuple(each) if isinstance(each, list) else each) for name, each in known.items()))


@functools.lru_cache(maxsize=1024)
def _shared(fields: tuple[tuple[str, Any], ...]) -> Shape:
    return Shape(**dict(fields))

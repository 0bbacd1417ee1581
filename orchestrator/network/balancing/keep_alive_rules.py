"""Decides what happens to a draining task's keep-alive connections, which would otherwise never become idle.

* The next response on an HTTP/1.x connection gets `Connection: close`. Its client closes the connection, and sends its
  next request on a new one, to another task. The daemon closes nothing: a client may already be reusing the connection.
* Only the server can announce the close in TLS, in a pipeline, or in a response without a line to overwrite. Such
  connections are *never idle*, and do not delay its signal while they repeat requests like their earlier ones. A slower
  request, a stream and any other protocol are waited for.

This covers only connections that a load balancer has made: other clients would reconnect to the same task.

Pure. Times are seconds since the epoch.
"""

import re
from collections import defaultdict
from math import inf

from msgspec import Struct, field

from orchestrator.model.zero_loss import DEFAULT_DRAIN_IDLE_TIMEOUT_S
from orchestrator.network.balancing.connections_rules import (
    Activity,
    ConnectionKey,
    has_responded,
    is_awaiting_response,
)
from orchestrator.network.balancing.http_exchange_rules import HttpExchange, NotAnExchange
from orchestrator.network.balancing.segment_rules import Segment, Stream

OBSERVATION_S = 1.5
"""How long a connection must repeat requests to count as never idle. Meanwhile, a slow one or a stream shows itself."""
TOLERANCE, JITTER_S = 2, 0.1
"""A request is like earlier ones if it takes at most this many times as long, plus the jitter."""
_ATTEMPTS = 2
"""A connection that outlasts this many responses has no line to overwrite, or a client that ignores it."""
_OTHER_PROTOCOL_AFTER = 3
"""After this many messages in a row that begin no request, a connection is no longer inspected."""
_REQUEST_LINE = re.compile(rb"[A-Z-]{3,16} (/|\*|https?://)")
_TLS_DATA = b"\x17\x03"
_TLS_CONTROL_BYTES = 50
"""A TLS record of up to this length may be no request, but a ping or HTTP/2's window updates during a download."""


class _Connection(Struct):
    requests: Stream = field(default_factory=Stream)
    responses: Stream = field(default_factory=Stream)
    requested_at: float = 0.0
    """When the latest request began; 0 = unknown."""
    responded_at: float = 0.0
    """When the server last sent data; 0 if it has sent none since the latest request."""
    repeating_since: float = inf
    """The start of the first request that was seen, or of the first after an unusual one."""
    longest_interval: float = 0.0
    """The longest time from a request to the next."""
    longest_response: float = 0.0
    other_messages: int = 0
    has_unseen_request: bool = False
    """Whether the server had a request, and had not begun its response, when the inspection began."""
    is_opaque: bool = False
    """Whether the connection is encrypted, pipelined or upgraded. Its data then never changes."""
    exchange: HttpExchange | None = None
    """Set from the start of a request to the end of its response, unless data of that is missed."""
    attempts: int = 0
    """How many readable requests have begun."""

    def begin_request(self, at: float) -> None:
        self.repeating_since = min(self.repeating_since, at) if self._is_like_earlier(at) else at
        if self.requested_at:
            self.longest_interval = max(self.longest_interval, at - self.requested_at)
            self.longest_response = max(self.longest_response, self.responded_at - self.requested_at)
        self.requested_at, self.responded_at, self.other_messages = at, 0.0, 0

    def repeats_requests(self, now: float) -> bool:
        is_quick = self.longest_response < DEFAULT_DRAIN_IDLE_TIMEOUT_S
        return is_quick and now >= self.repeating_since + OBSERVATION_S and self._is_like_earlier(now)

    def _is_like_earlier(self, now: float) -> bool:
        """Compare the latest request, and the silence after it."""
        age, duration = now - self.requested_at, (self.responded_at or now) - self.requested_at
        return (
            not self.other_messages
            and age < min(TOLERANCE * self.longest_interval + JITTER_S, DEFAULT_DRAIN_IDLE_TIMEOUT_S)
            and duration < TOLERANCE * self.longest_response + JITTER_S
        )


class KeepAliveTracker:
    """The inspected connections of one draining task."""

    def __init__(self) -> None:
        self.announced: set[ConnectionKey] = set()
        self._connections = defaultdict[ConnectionKey, _Connection](_Connection)
        self._http_ports: set[int] = set()
        """The server's ports at which a request was seen. An unseen one there is HTTP, too."""

    def add(self, key: ConnectionKey, activity: Activity, at: float) -> None:
        """Begin with what the kernel knows of a connection that was already being inspected at that time."""
        connection = self._connections[key]
        connection.requested_at = connection.requested_at or at - activity.last_data_recv
        if connection.requests.end is not None or connection.responses.end is not None:
            return
        connection.has_unseen_request = is_awaiting_response(activity)
        if activity.has_sent and has_responded(activity) is not False:
            connection.responded_at = at - activity.last_data_sent

    def is_other_protocol(self, key: ConnectionKey) -> bool:
        return key in self._connections and self._connections[key].other_messages >= _OTHER_PROTOCOL_AFTER

    def never_idle(self, now: float) -> frozenset[ConnectionKey]:
        """The connections for which waiting cannot help."""
        return frozenset(
            key
            for key, connection in self._connections.items()
            if connection.repeats_requests(now) and (connection.is_opaque or connection.attempts > _ATTEMPTS)
        )

    def record(self, segment: Segment) -> bytes:
        """Record a segment before it passes, and return the data that it is to carry, of the same length."""
        connection = self._connections[segment.key]
        try:
            if segment.is_from_client:
                self._from_client(connection, segment)
            else:
                self._from_server(connection, segment)
        except NotAnExchange:
            connection.exchange, connection.is_opaque = None, True
        return segment.data if segment.is_from_client else connection.responses.patched(segment)

    def _from_client(self, connection: _Connection, segment: Segment) -> None:
        data, has_gap = connection.requests.advance(segment)
        if not data:
            return
        connection.has_unseen_request = False
        if connection.responded_at and self._record_message(connection, data, segment.at):
            self._http_ports.add(segment.key[2])
            connection.attempts += 1
            # The server's next data begins the response only if the client had all earlier data.
            if connection.exchange is None and connection.responses.acknowledge(segment.acknowledged):
                connection.exchange = HttpExchange()
        if connection.exchange is None:
            return
        if has_gap:
            connection.exchange.skip_request()
        connection.exchange.from_client(data)

    def _from_server(self, connection: _Connection, segment: Segment) -> None:
        data, has_gap = connection.responses.advance(segment)
        if not data:
            return
        connection.responded_at = segment.at
        if connection.has_unseen_request and segment.key[2] in self._http_ports:
            connection.exchange = HttpExchange()
            connection.exchange.skip_request()
        connection.has_unseen_request = False
        exchange, connection.exchange = connection.exchange, None
        if exchange is None or has_gap:
            return
        if (changed := exchange.from_server(data)) != data:
            connection.responses.patch(segment, changed)
            self.announced.add(segment.key)
        connection.exchange = None if exchange.is_complete else exchange

    def _record_message(self, connection: _Connection, data: bytes, at: float) -> bool:
        """Record the first data of a client after some of the server. Return whether it begins a readable request."""
        is_tls = data.startswith(_TLS_DATA)
        if is_tls and int.from_bytes(data[3:5]) <= _TLS_CONTROL_BYTES:
            return False
        if not is_tls and not _REQUEST_LINE.match(data):
            connection.responded_at = 0.0
            connection.other_messages += 1
            return False
        connection.is_opaque |= is_tls
        connection.begin_request(at)
        return not connection.is_opaque

"""Decides what happens to a draining task's keep-alive connections, which would otherwise never become idle.

* If the task's clients pause between their requests, an HTTP/1.x connection is closed behind its next complete
  response. The response's last segment is held until the FIN is sent, so the client sees both at once, and sends its
  next request on a new connection, to another task.
* Clients that never pause may reuse a connection without checking it, and TLS hides where a response ends. Only the
  server can close those connections safely. They are *never idle*, and do not delay its signal while they repeat
  requests like their earlier ones. A slower request, a stream and any other protocol are waited for.

This covers only connections that a load balancer has made: other clients would reconnect to the same task.

Pure. Times are seconds since the epoch.
"""

import re
import struct
from collections.abc import Iterable
from ipaddress import IPv4Address
from math import inf

from msgspec import Struct

from orchestrator.model.zero_loss import DEFAULT_DRAIN_IDLE_TIMEOUT_S
from orchestrator.network.balancing.connections_rules import WITHOUT_DATA, Activity, ConnectionKey, has_responded
from orchestrator.network.balancing.http_exchange_rules import HttpExchange, NotHttp

PAUSE_S = 0.005
"""Clients pause if their mean time from a response to the next request is this long."""
MAX_PAUSE_S, ASSUMED_WITHOUT_PAUSE = 0.25, 8
"""No single pause decides that mean: each counts this much at most, and the mean begins with some that are zero."""
OBSERVATION_S = 1.5
"""How long a connection must repeat requests to count as never idle. Meanwhile, a slow one or a stream shows itself."""
TOLERANCE, JITTER_S = 2, 0.1
"""A request is like earlier ones if it takes at most this many times as long, plus the jitter."""
_ATTEMPTS = 10
"""A connection that could not be closed after this many requests is left to the server."""
_OTHER_PROTOCOL_AFTER = 3
"""After this many messages in a row that begin no request, a connection is no longer inspected."""
_REQUEST_LINE = re.compile(rb"[A-Z-]{3,16} (/|\*|https?://)")
_TLS_DATA = b"\x17\x03"
_TLS_CONTROL_BYTES = 50
"""A TLS record of up to this length may be no request, but a ping or HTTP/2's window updates during a download."""
_SEQUENCE_SPACE = 1 << 32

QUEUE = 0x5344
_MARK = "0x40000000"
QUEUE_RULE = f"-m mark --mark {_MARK}/{_MARK} -j NFQUEUE --queue-num {QUEUE} --queue-bypass"
"""An `iptables` rule, because more kernels have its target than that of nftables. Without a daemon, packets pass."""
QUEUE_SCRIPT = f"*mangle\n-A INPUT {QUEUE_RULE}\n-A OUTPUT {QUEUE_RULE}\nCOMMIT\n"


class Segment(Struct, frozen=True):
    """A TCP segment with data."""

    key: ConnectionKey
    is_from_client: bool
    sequence: int
    data: bytes
    at: float


def parse_segment(packet: bytes, at: float, *, is_from_client: bool) -> Segment:
    """Parse an IPv4 packet that the rules of `mark_script` have selected."""
    tcp = 4 * (packet[0] & 0xF)
    source, destination, sequence, offset = struct.unpack_from(">HHI4xB", packet, tcp)
    key = (packet[12:16], source, destination) if is_from_client else (packet[16:20], destination, source)
    return Segment(key, is_from_client, sequence, packet[tcp + 4 * (offset >> 4) :], at)


def mark_script(keys: Iterable[ConnectionKey]) -> str:
    """The nftables script that selects the data of these connections for `QUEUE_RULE`, in the task's namespace."""
    elements = (f"{IPv4Address(address)} . {client} . {server}" for address, client, server in sorted(keys))
    additions = "".join(f"add element ip swarmd_drain inspected {{ {element} }}\n" for element in elements)
    # The chains stay, because the kernel drops the queued packets when one is deleted.
    return f"""\
table ip swarmd_drain
flush table ip swarmd_drain
table ip swarmd_drain {{
  set inspected {{ type ipv4_addr . inet_service . inet_service; }}
  chain requests {{
    type filter hook input priority mangle - 1
    {WITHOUT_DATA} accept
    ip saddr . tcp sport . tcp dport @inspected meta mark set meta mark | {_MARK}
  }}
  chain responses {{
    type filter hook output priority mangle - 1
    {WITHOUT_DATA} accept
    ip daddr . tcp dport . tcp sport @inspected meta mark set meta mark | {_MARK}
  }}
}}
flush set ip swarmd_drain inspected
{additions}"""


class _Connection(Struct):
    requested_at: float = 0.0
    """When the latest request began; 0 = unknown."""
    responded_at: float = 0.0
    """When the server last sent data; 0 if it has sent none since the latest request."""
    attempts: int = 0
    """How many requests began while the connection was to be closed."""
    repeating_since: float = inf
    """The start of the first request that was seen, or of the first after an unusual one."""
    longest_interval: float = 0.0
    """The longest time from a request to the next."""
    longest_response: float = 0.0
    is_tls: bool = False
    other_messages: int = 0
    exchange: HttpExchange | None = None
    """Set while all data since the start of a request has been parsed."""
    next_sequence: dict[bool, int] = {}
    """By `Segment.is_from_client`."""

    def new_data(self, segment: Segment) -> bytes:
        """The segment's data, without what is retransmitted. After a gap, the end of the response cannot be found."""
        expected = self.next_sequence.get(segment.is_from_client, segment.sequence)
        repeated = (expected - segment.sequence) % _SEQUENCE_SPACE
        if repeated >= _SEQUENCE_SPACE // 2:
            self.exchange, repeated = None, 0
        if data := segment.data[repeated:]:
            self.next_sequence[segment.is_from_client] = (segment.sequence + len(segment.data)) % _SEQUENCE_SPACE
        return data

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
        self.can_close = True
        self._connections: dict[ConnectionKey, _Connection] = {}
        self._pauses, self._paused_s = ASSUMED_WITHOUT_PAUSE, 0.0

    def add(self, key: ConnectionKey, activity: Activity, at: float) -> None:
        """Begin with what the kernel knows of a connection that was already being inspected at that time."""
        connection = self._connections.setdefault(key, _Connection())
        connection.requested_at = connection.requested_at or at - activity.last_data_recv
        if not connection.next_sequence and activity.has_sent and has_responded(activity) is not False:
            connection.responded_at = at - activity.last_data_sent

    def is_other_protocol(self, key: ConnectionKey) -> bool:
        return key in self._connections and self._connections[key].other_messages >= _OTHER_PROTOCOL_AFTER

    def never_idle(self, now: float) -> frozenset[ConnectionKey]:
        """The connections for which waiting cannot help."""
        return frozenset(
            key
            for key, connection in self._connections.items()
            if connection.repeats_requests(now) and not self._will_close(connection)
        )

    def record(self, segment: Segment) -> bool:
        """Record a segment before it passes, and return whether to close its connection."""
        connection = self._connections.setdefault(segment.key, _Connection())
        data = connection.new_data(segment)
        if not data:
            return False
        if not segment.is_from_client:
            connection.responded_at = segment.at
        elif connection.responded_at:
            self._record_message(connection, data, segment.at)
        if connection.exchange is None:
            return False
        try:
            if not segment.is_from_client:
                return connection.exchange.from_server(data)
            connection.exchange.from_client(data)
        except NotHttp:
            connection.exchange = None
        return False

    def _record_message(self, connection: _Connection, data: bytes, at: float) -> None:
        """Record the first data of a client after some of the server."""
        is_tls = data.startswith(_TLS_DATA)
        if is_tls and int.from_bytes(data[3:5]) <= _TLS_CONTROL_BYTES:
            return
        if not is_tls and not _REQUEST_LINE.match(data):
            connection.responded_at = 0.0
            connection.other_messages += 1
            return
        pause = max(at - connection.responded_at, 0.0)
        if not is_tls:
            self._pauses += 1
            self._paused_s += min(pause, MAX_PAUSE_S)
        connection.is_tls = is_tls
        connection.begin_request(at)
        connection.attempts += self._will_close(connection)
        # Without a pause, the request may be pipelined behind unseen ones, whose responses would pass for its own.
        if connection.exchange is None and pause >= PAUSE_S and self._will_close(connection):
            connection.exchange = HttpExchange()

    def _will_close(self, connection: _Connection) -> bool:
        do_clients_pause = self._paused_s >= PAUSE_S * self._pauses
        return self.can_close and do_clients_pause and not connection.is_tls and connection.attempts <= _ATTEMPTS

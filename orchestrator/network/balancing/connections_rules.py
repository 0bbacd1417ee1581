"""Interprets the kernel's socket tables (`/proc/<pid>/net/tcp` and `tcp6`): is a task ready, and is it in use?

Reading the tables needs no probes, so the service sees only connections of its clients. The format is described in the
kernel's Documentation/networking/proc_net_tcp.rst.

For a withdrawn task, this module also determines which connections have an in-flight request. Proxies, browsers and
pools keep idle connections open, and waiting for those would delay the stop indefinitely. The kernel records when data
was last received and sent (`tcp_info`):

* Received after sent: a request is being processed, however long that takes.
* Sent after received: the response was sent. It may be only a part, after which the server pauses. A connection is
  therefore idle only when it has been inactive for a while, and for longer than the response has taken so far: one that
  has sent intermittently for a minute is a stream.
* Both at the same time, because the kernel counts in steps of some milliseconds: a quick response, or a quick client
  whose next request followed immediately. ACKs distinguish the two. If the client sent a pure ACK soon after the
  response, it had no further request. If the server never sent a pure ACK, it has no in-flight request, because it
  would have acknowledged one by now. Otherwise the inactivity must last longer.

Two cases are wrongly considered idle: a response whose first part is followed by a longer pause, and a slow request
that shares its connection with others (HTTP/2) when these have ended. `swarm.drain-idle` sets the required inactivity.

A client that closes its connection and then leaves the network, as a removed container does, sends no reset. The kernel
retransmits the response for minutes, so such a connection is recognised by its unanswered retransmissions. A slow
client acknowledges them. One that has not closed its connection may only be cut off for a while, and is waited for.

Pure.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from enum import IntEnum
from ipaddress import IPv4Address, IPv6Address
from math import inf

from msgspec import Struct

Address = IPv4Address | IPv6Address
ConnectionKey = tuple[bytes, int, int]
"""A client's packed address and port, and the server's port."""

KEEP_ALIVE_AFTER_S = 0.02
"""A connection that is not keep-alive is closed within this time after a response."""
MAX_ACK_DELAY_S = 0.25
"""Both sides acknowledge data within this time. A later packet from a client may be only a keepalive probe."""
FIRST_REQUEST_TIMEOUT_S = 0.5
"""A client sends its first request within this time after connecting. Only browsers and pools preconnect."""
AMBIGUOUS_IDLE_FACTOR = 4
"""Multiplies the idle timeout when the order of request and response is unknown."""
GONE_AFTER_RETRIES = 5
GONE_AFTER_S = 6.0
"""A client that has closed is gone after this many retries and this long a silence. The retries take at least 6.2 s."""
_IP_HEADER_BYTES = 20
_HEADER_LENGTHS = ", ".join(f"{_IP_HEADER_BYTES + 4 * words} . {words}" for words in range(5, 16))
WITHOUT_DATA = f"ip length . tcp doff {{ {_HEADER_LENGTHS} }}"
"""The nftables match for a segment without data, such as an ACK or a FIN."""


class SocketState(IntEnum):
    """TCP states by the kernel's numbers (include/net/tcp_states.h)."""

    ESTABLISHED = 1
    SYN_SENT = 2
    SYN_RECV = 3
    FIN_WAIT1 = 4
    FIN_WAIT2 = 5
    TIME_WAIT = 6
    CLOSE = 7
    CLOSE_WAIT = 8
    LAST_ACK = 9
    LISTEN = 10
    CLOSING = 11
    NEW_SYN_RECV = 12


IN_FLIGHT_STATES = frozenset(
    {
        SocketState.SYN_RECV,
        SocketState.NEW_SYN_RECV,
        SocketState.ESTABLISHED,
        # The client has finished sending, and may still be waiting for the response.
        SocketState.CLOSE_WAIT,
        # The server has closed, but its peer has not yet acknowledged the last byte of the response.
        SocketState.FIN_WAIT1,
        SocketState.CLOSING,
        SocketState.LAST_ACK,
    }
)
"""States in which a client could lose its response if the server stopped."""
_CLOSED_BY_CLIENT = frozenset({SocketState.CLOSE_WAIT, SocketState.CLOSING, SocketState.LAST_ACK})


class Activity(Struct, frozen=True):
    """A connection's activity as seen from one side. Times are seconds since the event."""

    last_data_sent: float
    last_data_recv: float
    last_ack_recv: float
    """Time since the peer's latest packet, with or without data."""
    pure_acks: int = 1
    """The number of packets without data that this side has sent. The first belongs to the handshake."""
    has_received: bool = True
    has_sent: bool = True
    """`has_received` and `has_sent` refer to data, not to pure ACKs."""
    has_pending_data: bool = False
    """Whether the socket has unread or unacknowledged data."""
    retries: int = 0
    """The number of consecutive retransmissions or probes that the peer has not acknowledged."""


class TcpSocket(Struct, frozen=True):
    local_address: Address
    local_port: int
    remote_address: Address
    state: SocketState
    activity: Activity | None = None
    """The connection's activity; None if the socket was read from `/proc`. The next field is then 0."""
    remote_port: int = 0

    @property
    def key(self) -> ConnectionKey:
        return self.remote_address.packed, self.remote_port, self.local_port


def parse_sockets(table: str) -> list[TcpSocket]:
    """The sockets of one `/proc/<pid>/net/tcp` or `tcp6`, as its text; the header line is skipped."""
    return [_parse_line(line) for line in table.splitlines()[1:] if line]


def accepts_on(sockets: Iterable[TcpSocket], port: int | None) -> bool:
    """Whether a socket listens on the port (None = any), and not only on the loopback."""
    ports = accepting_ports(sockets)
    return bool(ports) if port is None else port in ports


def accepting_ports(sockets: Iterable[TcpSocket]) -> tuple[int, ...]:
    """The sorted ports with a listener that is not restricted to the loopback."""
    found = {
        socket.local_port
        for socket in sockets
        if socket.state is SocketState.LISTEN
        and isinstance(socket.local_address, IPv4Address)
        and not socket.local_address.is_loopback
    }
    return tuple(sorted(found))


def count_in_flight(
    sockets: Sequence[TcpSocket],
    ports: Iterable[int] = (),
    idle_timeout: float = inf,
    ingress_sockets: Set[tuple[str, int]] = frozenset(),
    min_request_age: float = 0.0,
) -> int:
    """Count the connections from other hosts that may have an in-flight request.

    Servers are identified by port: those with a listener now, and `ports`, which had one before. These do not count:

    * connections within the namespace, which end with the task in any case;
    * connections whose client has closed them, and is gone;
    * connections that have been idle for `idle_timeout` seconds;
    * connections at one of the `ingress_sockets` whose latest request has a response;
    * requests that have been in flight for less than `min_request_age` seconds.
    """
    return sum(
        not _is_idle(
            socket,
            0.0 if (str(socket.local_address), socket.local_port) in ingress_sockets else idle_timeout,
            min_request_age,
        )
        for socket in active_connections(sockets, ports)
    )


def keep_alive_connections(sockets: Sequence[TcpSocket]) -> frozenset[tuple[str, str]]:
    """(local address, server address) of the idle IPv4 keep-alive connections of clients in the namespace."""
    server_ports = frozenset(listening_ports(sockets))
    return frozenset(
        (str(socket.local_address), str(socket.remote_address))
        for socket in sockets
        if socket.state is SocketState.ESTABLISHED
        and socket.local_port not in server_ports
        and socket.remote_address.version == 4
        and not socket.remote_address.is_loopback
        and socket.activity is not None
        and is_keep_alive(socket.activity)
    )


def active_connections(sockets: Sequence[TcpSocket], ports: Iterable[int]) -> Iterator[TcpSocket]:
    """The open connections of other hosts to the servers; see `count_in_flight`."""
    server_ports = frozenset(listening_ports(sockets)).union(ports)
    return (
        socket
        for socket in sockets
        if socket.state in IN_FLIGHT_STATES
        and socket.local_port in server_ports
        and not socket.remote_address.is_loopback
        and socket.remote_address != socket.local_address
        and not _is_client_gone(socket)
    )


def _is_client_gone(socket: TcpSocket) -> bool:
    if socket.state not in _CLOSED_BY_CLIENT or socket.activity is None:
        return False
    return socket.activity.retries >= GONE_AFTER_RETRIES and socket.activity.last_ack_recv >= GONE_AFTER_S


def _is_idle(socket: TcpSocket, idle_timeout: float, min_request_age: float) -> bool:
    # A client that has half-closed is waiting for the response, not keeping the connection alive.
    if socket.state is not SocketState.ESTABLISHED or socket.activity is None:
        return False
    return is_idle(socket.activity, idle_timeout, min_request_age)


def listening_ports(sockets: Iterable[TcpSocket]) -> list[int]:
    """The ports with a listener, sorted."""
    return sorted({socket.local_port for socket in sockets if socket.state is SocketState.LISTEN})


def _parse_line(line: str) -> TcpSocket:
    _, local, remote, state = line.split(maxsplit=4)[:4]
    local_address, _, local_port = local.partition(":")
    remote_address, _, _ = remote.partition(":")
    return TcpSocket(
        _parse_address(local_address), int(local_port, 16), _parse_address(remote_address), SocketState(int(state, 16))
    )


def _parse_address(text: str) -> Address:
    """Parse an address in the table: 32-bit words, each in host byte order (here always little-endian)."""
    return unmap_address(b"".join(bytes.fromhex(text[start : start + 8])[::-1] for start in range(0, len(text), 8)))


def unmap_address(packed: bytes) -> Address:
    """The address of a socket, from its 4 or 16 bytes.

    IPv4 in an IPv6 socket becomes plain IPv4. So does the IPv6 wildcard, because such a socket accepts IPv4, too.
    """
    if len(packed) == 4:
        return IPv4Address(packed)
    address = IPv6Address(packed)
    if address.ipv4_mapped is not None:
        return address.ipv4_mapped
    return IPv4Address(0) if address.is_unspecified else address


def has_responded(activity: Activity) -> bool | None:
    """Whether the response to the latest request has at least begun; None if that is ambiguous."""
    if activity.has_pending_data or not activity.has_sent:
        return not activity.has_received and not activity.has_pending_data
    if activity.last_data_sent != activity.last_data_recv:
        return activity.last_data_sent < activity.last_data_recv
    if 0 < activity.last_data_sent - activity.last_ack_recv <= MAX_ACK_DELAY_S:
        return True
    is_ack_overdue = activity.last_data_sent > MAX_ACK_DELAY_S
    return True if is_ack_overdue and activity.pure_acks <= 1 else None


def is_awaiting_response(activity: Activity) -> bool:
    """Whether the server has certainly sent nothing since the client's latest data."""
    return activity.has_received and (not activity.has_sent or activity.last_data_recv < activity.last_data_sent)


def is_idle(activity: Activity, idle_timeout: float, min_request_age: float = 0.0) -> bool:
    """Whether the connection can be closed without loss. `idle_timeout` is the minimum inactivity, in seconds.

    A request that arrived less than `min_request_age` seconds ago does not count.
    """
    responded = has_responded(activity)
    if not activity.has_received and activity.last_data_recv < FIRST_REQUEST_TIMEOUT_S:
        responded = False
    if not responded and activity.last_data_recv < min_request_age:
        return True
    if responded is False:
        return False
    if not idle_timeout:
        return responded or activity.last_data_sent > MAX_ACK_DELAY_S
    response_duration = activity.last_data_recv - activity.last_data_sent
    return (
        activity.last_data_sent >= idle_timeout * (1 if responded else AMBIGUOUS_IDLE_FACTOR)
        and activity.last_data_sent > response_duration
    )


def is_keep_alive(activity: Activity) -> bool:
    """Whether the client side of a connection is an idle keep-alive connection."""
    return (
        activity.has_received
        and not activity.has_pending_data
        and KEEP_ALIVE_AFTER_S <= activity.last_data_recv <= activity.last_data_sent
    )


def block_requests_script(ports: Iterable[int]) -> str:
    """The nftables script that blocks further requests on the connections of a task that is about to stop.

    A client that sends its next request right after each response is never idle. These rules force an idle state: once
    the task has responded on a connection, further data from the client is dropped, and the client's kernel keeps
    retransmitting it. In-flight requests and their responses pass completely. When the container exits, each client
    sees its connection closed like an idle one, and retries its request, which the task never received.

    `ports` are the task's server ports. The rules live in the container's network namespace, and disappear with it.
    """
    server_ports = ", ".join(map(str, sorted(ports)))
    return f"""\
table ip swarmd_hold
delete table ip swarmd_hold
table ip swarmd_hold {{
  set answered {{ type ipv4_addr . inet_service; flags dynamic; size 65535; }}
  chain answers {{
    type filter hook output priority filter
    {WITHOUT_DATA} accept
    oifname != "lo" tcp sport {{ {server_ports} }} add @answered {{ ip daddr . tcp dport }}
  }}
  chain requests {{
    type filter hook input priority filter
    {WITHOUT_DATA} accept
    iifname != "lo" tcp dport {{ {server_ports} }} ip saddr . tcp sport @answered drop
  }}
}}
"""

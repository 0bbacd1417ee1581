"""Interprets the kernel's socket tables (`/proc/<pid>/net/tcp` and `tcp6`): is a task ready, and is it in use?

Reading the tables needs no probes, so the service sees only connections of its clients. The format is described in the
kernel's Documentation/networking/proc_net_tcp.rst.

For a withdrawn task, this module also determines which connections have an in-flight request. Proxies, browsers and
pools keep idle connections open, and waiting for those would delay the stop indefinitely. The kernel records when data
was last received and sent (`tcp_info`):

* Received after sent: a request is being processed, however long that takes.
* Sent after received: the response was sent. It may be only a part, after which the server pauses. A connection is
  therefore idle only when it has been silent for a while, and for longer than the response has taken so far: one that
  has sent intermittently for a minute is a stream.
* Both at the same time, because the kernel counts in steps of some milliseconds: a quick response, or a quick client
  whose next request followed immediately. ACKs distinguish the two. If the client sent a bare ACK soon after the
  response, it had no further request. If the server never sent a bare ACK, it has no in-flight request, because it
  would have acknowledged one by now. Otherwise the silence must last longer.

Two cases are wrongly considered idle: a response whose first part is followed by a longer pause, and a slow request
that shares its connection with others (HTTP/2) when these have ended. `swarm.drain-idle` sets how long the silence must
last.

Pure.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from enum import IntEnum
from ipaddress import IPv4Address, IPv6Address
from math import inf

from msgspec import Struct

Address = IPv4Address | IPv6Address

KEPT_S = 0.02
"""After an answer: a connection that is not kept is closed by then."""
ACKNOWLEDGED_WITHIN_S = 0.25
"""Both sides acknowledge data by then. What a client sends later may only ask whether the server still lives."""
FIRST_REQUEST_S = 0.5
"""A client that has just connected sends its request by then. Only browsers and pools connect ahead."""
UNCLEAR_FACTOR = 4
"""How many times as long the silence must last when the order of request and answer is not known."""
_IP_HEADER_BYTES = 20
_TCP_HEADER_WORDS = range(5, 16)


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


UNDER_WAY = frozenset(
    {
        SocketState.SYN_RECV,
        SocketState.NEW_SYN_RECV,
        SocketState.ESTABLISHED,
        # The client has sent everything, and may still be waiting for the answer.
        SocketState.CLOSE_WAIT,
        # The server has closed, but its peer has not yet acknowledged the last byte of the answer.
        SocketState.FIN_WAIT1,
        SocketState.CLOSING,
        SocketState.LAST_ACK,
    }
)
"""States in which a client could lose its answer if the server stopped."""


class Exchange(Struct, frozen=True):
    """What went over a connection, as one side sees it. Times are seconds ago."""

    sent: float
    received: float
    acknowledged: float
    """When the other side's latest packet came, with data or without."""
    bare_acknowledgements: int = 1
    """Packets without data that this side has sent. The first belongs to the beginning of the connection."""
    has_received: bool = True
    has_sent: bool = True
    """Any data."""
    is_under_way: bool = False
    """This side has yet to read something, or the other to acknowledge it."""


class TcpSocket(Struct, frozen=True):
    local_address: Address
    local_port: int
    remote_address: Address
    state: SocketState
    exchange: Exchange | None = None
    """What went over it. `/proc` does not say."""


def parse_sockets(table: str) -> list[TcpSocket]:
    """The sockets of one `/proc/<pid>/net/tcp` or `tcp6`, as its text; the header line is skipped."""
    return [_parse_line(line) for line in table.splitlines()[1:] if line]


def accepts_on(sockets: Iterable[TcpSocket], port: int | None) -> bool:
    """Whether a socket listens on the port (None = any), and not only on the loopback."""
    ports = accepting_ports(sockets)
    return bool(ports) if port is None else port in ports


def accepting_ports(sockets: Iterable[TcpSocket]) -> tuple[int, ...]:
    """The ports with a socket that listens, and not only on the loopback, sorted."""
    found = {
        socket.local_port
        for socket in sockets
        if socket.state is SocketState.LISTEN
        and isinstance(socket.local_address, IPv4Address)
        and not socket.local_address.is_loopback
    }
    return tuple(sorted(found))


def count_under_way(
    sockets: Sequence[TcpSocket],
    ports: Iterable[int] = (),
    idle_after: float = inf,
    known: Set[tuple[str, int]] = frozenset(),
    in_hand_for: float = 0.0,
) -> int:
    """The number of connections from other hosts whose answers may still be under way.

    Servers are identified by port: those with a listener now, and `ports`, which had one before. Connections within the
    namespace do not count: they end with the task in any case. Nor do those that are idle for `idle_after` seconds, or
    at a `known` (address, port) since the latest answer; nor a request that has not been in hand for `in_hand_for`.
    """
    return sum(
        not _is_idle(
            socket, 0.0 if (str(socket.local_address), socket.local_port) in known else idle_after, in_hand_for
        )
        for socket in _under_way(sockets, ports)
    )


def kept_by_clients(sockets: Sequence[TcpSocket]) -> frozenset[tuple[str, str]]:
    """(own address, server's address) of IPv4 connections that clients here keep for later requests."""
    served = frozenset(listening_ports(sockets))
    return frozenset(
        (str(socket.local_address), str(socket.remote_address))
        for socket in sockets
        if socket.state is SocketState.ESTABLISHED
        and socket.local_port not in served
        and socket.remote_address.version == 4
        and not socket.remote_address.is_loopback
        and socket.exchange is not None
        and is_kept(socket.exchange)
    )


def _under_way(sockets: Sequence[TcpSocket], ports: Iterable[int]) -> Iterator[TcpSocket]:
    served = frozenset(listening_ports(sockets)).union(ports)
    return (
        socket
        for socket in sockets
        if socket.state in UNDER_WAY
        and socket.local_port in served
        and not socket.remote_address.is_loopback
        and socket.remote_address != socket.local_address
    )


def _is_idle(socket: TcpSocket, idle_after: float, in_hand_for: float) -> bool:
    # A client that has closed its half waits for the answer. It keeps no connection for later.
    if socket.state is not SocketState.ESTABLISHED or socket.exchange is None:
        return False
    return is_idle(socket.exchange, idle_after, in_hand_for)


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
    """An address of the table: 32-bit words, each in the byte order of the machine (here always little-endian)."""
    return plain_address(b"".join(bytes.fromhex(text[start : start + 8])[::-1] for start in range(0, len(text), 8)))


def plain_address(packed: bytes) -> Address:
    """The address of a socket, from its 4 or 16 bytes.

    IPv4 in an IPv6 socket becomes plain IPv4. So does the IPv6 wildcard, because such a socket accepts IPv4, too.
    """
    if len(packed) == 4:
        return IPv4Address(packed)
    address = IPv6Address(packed)
    if address.ipv4_mapped is not None:
        return address.ipv4_mapped
    return IPv4Address(0) if address.is_unspecified else address


def is_answered(exchange: Exchange) -> bool | None:
    """Whether the answer to the latest request is out, or at least its beginning. None: that is unclear."""
    if exchange.is_under_way or not exchange.has_sent:
        return not exchange.has_received and not exchange.is_under_way
    if exchange.sent != exchange.received:
        return exchange.sent < exchange.received
    if 0 < exchange.sent - exchange.acknowledged <= ACKNOWLEDGED_WITHIN_S:
        return True
    is_settled = exchange.sent > ACKNOWLEDGED_WITHIN_S
    return True if is_settled and exchange.bare_acknowledgements <= 1 else None


def is_idle(exchange: Exchange, idle_after: float, in_hand_for: float = 0.0) -> bool:
    """Whether nobody loses anything if the connection ends. `idle_after` is the shortest silence, in seconds.

    A request that came less than `in_hand_for` seconds ago does not count.
    """
    answered = is_answered(exchange)
    if not exchange.has_received and exchange.received < FIRST_REQUEST_S:
        answered = False
    if not answered and exchange.received < in_hand_for:
        return True
    if answered is False:
        return False
    if not idle_after:
        return answered or exchange.sent > ACKNOWLEDGED_WITHIN_S
    answer_took = exchange.received - exchange.sent
    return exchange.sent >= idle_after * (1 if answered else UNCLEAR_FACTOR) and exchange.sent > answer_took


def is_kept(exchange: Exchange) -> bool:
    """Whether a client, whose side this is, keeps the connection for later requests."""
    return exchange.has_received and not exchange.is_under_way and KEPT_S <= exchange.received <= exchange.sent


def hold_script(ports: Iterable[int]) -> str:
    """The nftables script that holds back what clients ask after the last answers of a task that is about to stop.

    A client that sends its next request right after each answer never leaves a moment without any. These rules make
    one: once the task has answered on a connection, what the client sends there is dropped, and its kernel sends it
    again and again. Requests in hand arrive whole, and so do their answers. When the container ends, each client sees
    its connection closed, as an idle one, and knows that it has to repeat what it had sent. The task never got it.

    The rules are in the container's own network namespace, whose servers have these ports, and end with it.
    """
    served = ", ".join(map(str, sorted(ports)))
    # Acknowledgements, and the beginning and the end of a connection, always pass.
    without_data = ", ".join(f"{_IP_HEADER_BYTES + 4 * words} . {words}" for words in _TCP_HEADER_WORDS)
    return f"""\
table ip swarmd_hold
delete table ip swarmd_hold
table ip swarmd_hold {{
  set answered {{ type ipv4_addr . inet_service; flags dynamic; size 65535; }}
  chain answers {{
    type filter hook output priority filter
    ip length . tcp doff {{ {without_data} }} accept
    oifname != "lo" tcp sport {{ {served} }} add @answered {{ ip daddr . tcp dport }}
  }}
  chain requests {{
    type filter hook input priority filter
    ip length . tcp doff {{ {without_data} }} accept
    iifname != "lo" tcp dport {{ {served} }} ip saddr . tcp sport @answered drop
  }}
}}
"""

"""Socket tables as the kernel prints them."""

from ipaddress import IPv4Address, IPv6Address

import pytest

from orchestrator.model.replacing import replace
from orchestrator.network.balancing.connections_rules import (
    Activity,
    SocketState,
    TcpSocket,
    accepts_on,
    count_in_flight,
    keep_alive_connections,
    listening_ports,
    parse_sockets,
)

HEADER = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
REST = " 00000000:00000000 00:00000000 00000000     0        0 23042 1 0000000000000000 100 0 0 10 0"
ANY = "00000000:0000"
TASK = "0B01000A"
CLIENT = "0201000A"
LISTEN_80 = f"00000000:0050 {ANY} 0A"
WILDCARD_6 = f"{'0' * 32}:0050 {'0' * 32}:0000 0A"


def table(*sockets: str) -> list[TcpSocket]:
    return parse_sockets(HEADER + "".join(f"   {number}: {line}{REST}\n" for number, line in enumerate(sockets)))


def test_a_line_is_read_with_its_byte_order() -> None:
    assert table(f"{TASK}:0050 {CLIENT}:C9F8 01") == [
        TcpSocket(IPv4Address("10.0.1.11"), 80, IPv4Address("10.0.1.2"), SocketState.ESTABLISHED)
    ]


def test_ipv4_in_an_ipv6_table_is_ipv4() -> None:
    mapped = f"0000000000000000FFFF0000{TASK}:0050 0000000000000000FFFF0000{CLIENT}:C9F8 01"
    assert table(mapped) == table(f"{TASK}:0050 {CLIENT}:C9F8 01")


def test_other_ipv6_addresses_are_unchanged() -> None:
    assert table(f"B80D0120000000000000000001000000:0050 {'0' * 32}:0000 0A")[0].local_address == IPv6Address(
        "2001:db8::1"
    )


@pytest.mark.parametrize(
    ("line", "accepts"),
    [
        (LISTEN_80, True),
        (WILDCARD_6, True),
        (f"{TASK}:0050 {ANY} 0A", True),
        (f"0100007F:0050 {ANY} 0A", False),
        (f"00000000000000000000000001000000:0050 {'0' * 32}:0000 0A", False),
        (f"00000000:0051 {ANY} 0A", False),
        (f"{TASK}:0050 {CLIENT}:C9F8 01", False),
    ],
)
def test_a_port_accepts_when_other_hosts_reach_a_listener(line: str, accepts: bool) -> None:
    assert accepts_on(table(line), 80) is accepts


@pytest.mark.parametrize(
    ("line", "accepts"),
    [(LISTEN_80, True), (f"0100007F:0050 {ANY} 0A", False), (f"{TASK}:0050 {CLIENT}:C9F8 01", False)],
)
def test_without_a_port_any_listener_counts(line: str, accepts: bool) -> None:
    assert accepts_on(table(line), None) is accepts


@pytest.mark.parametrize(
    ("state", "count"),
    [
        (SocketState.ESTABLISHED, 1),
        (SocketState.SYN_RECV, 1),
        (SocketState.CLOSE_WAIT, 1),
        (SocketState.FIN_WAIT1, 1),
        (SocketState.LAST_ACK, 1),
        (SocketState.CLOSING, 1),
        (SocketState.FIN_WAIT2, 0),
        (SocketState.TIME_WAIT, 0),
        (SocketState.SYN_SENT, 0),
    ],
)
def test_connection_counts_while_its_response_may_be_in_flight(state: SocketState, count: int) -> None:
    assert count_in_flight(table(LISTEN_80, f"{TASK}:0050 {CLIENT}:C9F8 {state:02X}")) == count


def test_outgoing_connections_do_not_count() -> None:
    assert count_in_flight(table(LISTEN_80, f"{TASK}:C9F8 {CLIENT}:0050 01")) == 0


@pytest.mark.parametrize("line", ["0100007F:0050 0100007F:C9F8 01", f"{TASK}:0050 {TASK}:C9F8 01"])
def test_connections_within_the_namespace_do_not_count(line: str) -> None:
    assert count_in_flight(table(LISTEN_80, line)) == 0


def test_port_of_a_closed_listener_still_counts() -> None:
    sockets = table(f"{TASK}:0050 {CLIENT}:C9F8 01")
    assert count_in_flight(sockets) == 0
    assert count_in_flight(sockets, [80]) == 1


def test_listening_ports_are_sorted_and_unique() -> None:
    assert listening_ports(table(f"00000000:0051 {ANY} 0A", LISTEN_80, WILDCARD_6)) == [80, 81]


def idle_socket(address: str, port: int, idle_s: float) -> TcpSocket:
    """The server side of a connection whose request has a response."""
    activity = Activity(idle_s, idle_s + 0.05, idle_s)
    return TcpSocket(IPv4Address(address), port, IPv4Address("10.0.1.9"), SocketState.ESTABLISHED, activity)


def test_idle_connections_are_not_in_flight() -> None:
    sockets = [idle_socket("10.0.1.11", 80, 1.0), idle_socket("10.0.1.11", 80, 9.0)]
    assert count_in_flight(sockets, [80]) == 2
    assert count_in_flight(sockets, [80], idle_timeout=5.0) == 1
    assert count_in_flight(sockets, [80], idle_timeout=5.0, ingress_sockets={("10.0.1.11", 80)}) == 0


def test_half_closed_client_counts_as_in_flight() -> None:
    assert count_in_flight([replace(idle_socket("10.0.1.11", 80, 9.0), state=SocketState.CLOSE_WAIT)], [80], 5.0) == 1


@pytest.mark.parametrize(
    ("state", "retries", "silent_s", "count"),
    [
        pytest.param(SocketState.LAST_ACK, 5, 7.0, 0, id="gone"),
        pytest.param(SocketState.CLOSE_WAIT, 5, 7.0, 0, id="gone during a stream"),
        pytest.param(SocketState.LAST_ACK, 4, 7.0, 1, id="a few lost packets"),
        pytest.param(SocketState.LAST_ACK, 5, 1.0, 1, id="still acknowledges"),
        pytest.param(SocketState.LAST_ACK, 0, 50.0, 1, id="reads slowly"),
        pytest.param(SocketState.ESTABLISHED, 7, 50.0, 1, id="cut off"),
        pytest.param(SocketState.FIN_WAIT1, 7, 50.0, 1, id="cut off after the server closed"),
    ],
)
def test_only_a_client_that_closed_and_fell_silent_is_gone(
    state: SocketState, retries: int, silent_s: float, count: int
) -> None:
    activity = Activity(0.5, 60.0, silent_s, has_pending_data=True, retries=retries)
    socket = replace(idle_socket("10.0.1.11", 80, 0.0), state=state, activity=activity)
    assert count_in_flight([socket], [80], idle_timeout=5.0) == count


def test_keep_alive_connections_of_clients() -> None:
    def of_client(last_data_recv: float, last_data_sent: float) -> TcpSocket:
        activity = Activity(last_data_sent, last_data_recv, last_data_recv)
        return TcpSocket(IPv4Address("10.0.1.9"), 40000, IPv4Address("10.0.1.11"), SocketState.ESTABLISHED, activity)

    assert keep_alive_connections([of_client(last_data_recv=1.0, last_data_sent=1.05)]) == {("10.0.1.9", "10.0.1.11")}
    assert (
        keep_alive_connections(
            [of_client(last_data_recv=1.0, last_data_sent=0.5), of_client(last_data_recv=0.0, last_data_sent=0.05)]
        )
        == frozenset()
    )

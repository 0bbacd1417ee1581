"""Which conntrack entries delay a withdrawn task's stop."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orchestrator.model.replacing import replace
from orchestrator.network.balancing.flow_rules import (
    IDLE_TIMEOUT_S,
    PROTOCOL_TCP,
    SYN_REPLY_TIMEOUT_S,
    UDP_REPLY_TIMEOUT_S,
    Flow,
    FlowAction,
    Phase,
    TcpState,
    action_for_terminating,
    action_for_withdrawn,
    classify,
    covering_mark,
    idle_time,
)

TCP = Flow(PROTOCOL_TCP, "10.0.1.11", TcpState.ESTABLISHED, True, False, b"tuple", 1)
UDP = Flow(17, "10.0.1.11", 0, False, False, b"tuple", 1)


@pytest.mark.parametrize(
    ("state", "fate"),
    [
        (TcpState.SYN_SENT, FlowAction.OPEN),
        (TcpState.SYN_RECV, FlowAction.OPEN),
        (TcpState.ESTABLISHED, FlowAction.OPEN),
        (TcpState.FIN_WAIT, FlowAction.OPEN),
        (TcpState.CLOSE_WAIT, FlowAction.OPEN),
        (TcpState.LAST_ACK, FlowAction.OPEN),
        (TcpState.SYN_SENT2, FlowAction.OPEN),
        (TcpState.TIME_WAIT, FlowAction.IGNORE),
        (TcpState.CLOSE, FlowAction.DELETE),
    ],
)
def test_a_connection_is_open_until_both_sides_ended_it(state: TcpState, fate: FlowAction) -> None:
    assert action_for_withdrawn(replace(TCP, state=state), 0.0) is fate


def test_connection_closed_by_the_server_does_not_delay_the_stop() -> None:
    closed_by_server = replace(TCP, state=TcpState.CLOSE_WAIT, server_closed_first=True)
    assert action_for_withdrawn(closed_by_server, 0.0) is FlowAction.WATCH
    assert action_for_withdrawn(replace(closed_by_server, state=TcpState.FIN_WAIT), 0.0) is FlowAction.OPEN


@pytest.mark.parametrize("state", [TcpState.CLOSE_WAIT, TcpState.LAST_ACK])
def test_a_connection_closed_by_its_client_is_soon_left_to_the_node_of_the_task(state: TcpState) -> None:
    assert action_for_withdrawn(replace(TCP, state=state), IDLE_TIMEOUT_S / 2) is FlowAction.OPEN
    assert action_for_withdrawn(replace(TCP, state=state), IDLE_TIMEOUT_S) is FlowAction.WATCH


def test_only_the_node_of_the_task_counts_an_idle_connection() -> None:
    week = 432_000
    established = TcpState.ESTABLISHED
    assert idle_time(established, week - 1, week) < IDLE_TIMEOUT_S <= idle_time(established, week - 2, week)
    assert action_for_withdrawn(replace(TCP, idle_s=IDLE_TIMEOUT_S), 0.0) is FlowAction.WATCH
    assert action_for_withdrawn(replace(TCP, state=TcpState.LAST_ACK, idle_s=IDLE_TIMEOUT_S), 0.0) is FlowAction.OPEN


def test_a_connection_attempt_that_the_task_does_not_accept_is_not_waited_for() -> None:
    assert action_for_withdrawn(replace(TCP, state=TcpState.SYN_SENT), SYN_REPLY_TIMEOUT_S) is FlowAction.DELETE
    assert action_for_withdrawn(replace(TCP, state=TcpState.SYN_RECV), SYN_REPLY_TIMEOUT_S) is FlowAction.OPEN


def test_entry_with_unacknowledged_data_is_not_idle() -> None:
    """The kernel lowers such an entry's timeout to five minutes."""
    assert idle_time(TcpState.ESTABLISHED, 299, 432_000) == 0
    assert idle_time(TcpState.ESTABLISHED, 1000, 0) == idle_time(TcpState.LAST_ACK, 20, 0) == 0


def test_closed_connection_is_deleted_before_the_engine_deletes_it() -> None:
    """The engine would mistake a new connection from the same port for the closed one."""
    just_now = replace(TCP, state=TcpState.TIME_WAIT, idle_s=idle_time(TcpState.TIME_WAIT, 59, 60))
    long_ago = replace(just_now, idle_s=idle_time(TcpState.TIME_WAIT, 58, 60))
    on_its_node = classify([just_now, long_ago], Phase.DRAINING, is_local=True)
    assert (on_its_node[FlowAction.IGNORE], on_its_node[FlowAction.DELETE]) == ([just_now], [long_ago])
    assert classify([just_now, long_ago], Phase.DRAINING)[FlowAction.IGNORE] == [just_now, long_ago]


def test_unreplied_datagram_counts_for_a_few_seconds() -> None:
    assert action_for_withdrawn(UDP, 0.0) is FlowAction.OPEN
    assert action_for_withdrawn(UDP, UDP_REPLY_TIMEOUT_S) is FlowAction.DELETE
    assert action_for_withdrawn(replace(UDP, seen_reply=True), 0.0) is FlowAction.DELETE


def test_pending_handshake_to_a_lingering_endpoint_is_rebalanced() -> None:
    assert action_for_terminating(replace(TCP, state=TcpState.SYN_SENT)) is FlowAction.UNREPLIED
    assert action_for_terminating(replace(TCP, state=TcpState.CLOSE)) is FlowAction.DELETE
    assert action_for_terminating(TCP) is FlowAction.IGNORE
    assert action_for_terminating(UDP) is FlowAction.DELETE


@given(st.lists(st.integers(0, 0xFFFFFFFF), min_size=1))
def test_a_covering_mark_selects_all_marks(marks: list[int]) -> None:
    mark, mask = covering_mark(marks)
    assert all(other & mask == mark for other in marks)


def test_a_single_mark_covers_itself_alone() -> None:
    assert covering_mark([0x5300010B]) == (0x5300010B, 0xFFFFFFFF)

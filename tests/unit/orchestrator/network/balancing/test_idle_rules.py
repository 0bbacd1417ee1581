"""Which connections of a withdrawn task have an in-flight request."""

import pytest

from orchestrator.model.replacing import replace
from orchestrator.network.balancing.connections_rules import (
    AMBIGUOUS_IDLE_FACTOR,
    Activity,
    has_responded,
    is_idle,
    is_keep_alive,
)

RESPONDED = Activity(last_data_sent=10.0, last_data_recv=10.1, last_ack_recv=9.96)


def test_connection_is_idle_after_a_response_and_inactivity() -> None:
    assert is_idle(RESPONDED, 5.0)
    assert not is_idle(RESPONDED, 10.5)


def test_request_is_in_flight_however_long_it_takes() -> None:
    in_flight = replace(RESPONDED, last_data_sent=40.0, last_data_recv=30.0, last_ack_recv=30.0)
    assert has_responded(in_flight) is False
    assert not is_idle(in_flight, 0.0)


def test_new_connection_is_expected_to_send_a_request() -> None:
    connected = Activity(last_data_sent=0.1, last_data_recv=0.1, last_ack_recv=0.1, has_received=False, has_sent=False)
    assert not is_idle(connected, 0.0)
    assert is_idle(replace(connected, last_data_sent=1.0, last_data_recv=1.0), 0.0)


def test_recent_request_can_be_ignored() -> None:
    in_flight = replace(RESPONDED, last_data_sent=40.0, last_data_recv=0.5, last_ack_recv=0.5)
    assert is_idle(in_flight, 0.0, min_request_age=1.0)
    assert not is_idle(replace(in_flight, last_data_recv=1.5), 0.0, min_request_age=1.0)


def test_pending_data_counts_as_in_flight() -> None:
    assert has_responded(replace(RESPONDED, has_pending_data=True)) is False


def test_unused_connection_has_nothing_in_flight() -> None:
    """Browsers preconnect."""
    unused = Activity(last_data_sent=6.0, last_data_recv=6.0, last_ack_recv=6.0, has_received=False, has_sent=False)
    assert is_idle(unused, 5.0)
    assert not is_idle(replace(unused, has_received=True), 0.0)


@pytest.mark.parametrize(
    ("acknowledged", "pure_acks", "responded"),
    [
        pytest.param(10.0, 1, True, id="a request would have been acknowledged by now"),
        pytest.param(9.96, 9, True, id="the client acknowledged the response, and sent no request"),
        pytest.param(10.0, 2, None, id="an acknowledgement, or the next request"),
        pytest.param(3.0, 2, None, id="the client sent a keepalive probe"),
    ],
)
def test_request_and_response_within_one_tick(acknowledged: float, pure_acks: int, responded: bool | None) -> None:
    """The kernel counts these times in ticks, and fast servers respond within one."""
    activity = Activity(10.0, 10.0, acknowledged, pure_acks)
    assert has_responded(activity) is responded
    assert is_idle(activity, 5.0) is bool(responded)
    assert is_idle(activity, 10.0 / AMBIGUOUS_IDLE_FACTOR)


def test_a_stream_is_not_idle_while_it_pauses() -> None:
    """The request arrived half a minute ago, and the server has sent data every ten seconds."""
    stream = Activity(last_data_sent=9.0, last_data_recv=30.0, last_ack_recv=9.0)
    assert not is_idle(stream, 5.0)
    assert is_idle(replace(stream, last_data_sent=25.0, last_data_recv=46.0), 5.0)


def test_with_zero_idle_timeout_a_response_is_enough() -> None:
    assert is_idle(replace(RESPONDED, last_data_sent=0.0, last_data_recv=3.0), 0.0)


def test_connection_is_keep_alive_only_after_a_response() -> None:
    """For a client that awaits its first response, the kernel reports equal send and receive times."""
    responded = Activity(last_data_sent=3.0, last_data_recv=2.9, last_ack_recv=2.9)
    assert is_keep_alive(responded)
    assert not is_keep_alive(replace(responded, last_data_sent=0.05, last_data_recv=0.05, has_received=False))

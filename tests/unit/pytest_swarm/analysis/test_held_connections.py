"""Which WebSocket disconnects an update is blamed for."""

from __future__ import annotations

from pytest_swarm.analysis.held_connections import WebSockets, websockets_of
from swarm_loadgen.record import CUT, OPENED, WebSocketEvent


def held(*lives: tuple[float, str], away: float = 0.1) -> WebSockets:
    """One client whose successive WebSockets have these lifetimes and close reasons."""
    events, now = [], 0.0
    for seconds, how in lives:
        events += [WebSocketEvent(0, now, OPENED), WebSocketEvent(0, now + seconds, CUT, how)]
        now += seconds + away
    return websockets_of([*events, WebSocketEvent(0, now, OPENED)], now + 1)


def test_a_disconnect_at_the_same_age_and_with_the_same_reason_as_before_is_periodic() -> None:
    found = held((3.0, "closed-4408"), (3.2, "closed-4408"), (1.0, "closed-4408"), (3.0, "closed-1001"))
    filtered = found.without_periodic(began=5.0)
    assert [round(cut.age, 3) for cut in filtered.by_itself] == [3.0, 3.2]
    assert [(round(cut.age, 3), cut.how) for cut in filtered.cuts] == [(1.0, "closed-4408"), (3.0, "closed-1001")]


def test_two_updates_in_a_row_are_not_periodic_disconnects() -> None:
    found = held((3.0, "closed-1001"), (3.0, "closed-1001"))
    assert found.without_periodic(began=2.0) == found


def test_a_client_that_does_not_reconnect_soon_was_cut() -> None:
    found = held((3.0, "closed-4408"), (3.0, "closed-4408"), away=2.0)
    assert found.without_periodic(began=4.0) == found

"""When a WebSocket counts as cut without a close frame."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from websocket import ABNF, WebSocketTimeoutException

from swarm_loadgen import held_connections
from swarm_loadgen.held_connections import HeldWebSocket


class Quiet:
    """A WebSocket whose server responds to a limited number of pings, and sends a close frame after `last` more."""

    def __init__(self, pongs: int, last: int) -> None:
        self._pongs = pongs
        self._last = last
        self.pings = 0

    def ping(self) -> None:
        self.pings += 1

    def recv_data_frame(self, control_frame: bool) -> tuple[int, Any]:
        if 0 < self.pings <= self._pongs:
            self._pongs -= 1
            return ABNF.OPCODE_PONG, SimpleNamespace(data=b"")
        if self.pings > self._last:
            return ABNF.OPCODE_CLOSE, SimpleNamespace(data=b"")
        raise WebSocketTimeoutException


def test_a_server_that_stops_responding_to_pings_is_gone() -> None:
    quiet: Any = Quiet(pongs=1, last=1000)
    assert HeldWebSocket(quiet, timeout=0.0).wait_for_disconnect() == "silent"


def test_a_server_that_never_responded_to_one_is_still_there() -> None:
    quiet: Any = Quiet(pongs=0, last=3)
    assert HeldWebSocket(quiet, timeout=0.0).wait_for_disconnect() == "closed"


def test_heartbeats_are_sent_periodically(monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[str] = []
    quiet: Any = Quiet(pongs=0, last=3)
    quiet.send = sent.append
    HeldWebSocket(quiet, timeout=0.0, heartbeat="2").wait_for_disconnect()
    assert sent == []
    monkeypatch.setattr(held_connections, "HEARTBEAT_SECONDS", 0.0)
    HeldWebSocket(quiet, timeout=0.0, heartbeat="2").wait_for_disconnect()
    assert sent == ["2"]

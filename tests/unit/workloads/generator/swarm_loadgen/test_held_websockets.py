"""When a WebSocket counts as cut although nobody says so."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from websocket import ABNF, WebSocketTimeoutException

from swarm_loadgen import held_connections
from swarm_loadgen.held_connections import HeldWebSocket


class Quiet:
    """A WebSocket whose server answers so many pings, and says goodbye after `last` more."""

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


def test_a_server_that_answers_no_pings_any_more_is_gone() -> None:
    quiet: Any = Quiet(pongs=1, last=1000)
    assert HeldWebSocket(quiet, patience=0.0).until_cut() == "silent"


def test_a_server_that_never_answered_one_is_still_there() -> None:
    quiet: Any = Quiet(pongs=0, last=3)
    assert HeldWebSocket(quiet, patience=0.0).until_cut() == "closed"


def test_a_server_is_told_now_and_then_that_its_client_is_there(monkeypatch: pytest.MonkeyPatch) -> None:
    said: list[str] = []
    quiet: Any = Quiet(pongs=0, last=3)
    quiet.send = said.append
    HeldWebSocket(quiet, patience=0.0, heartbeat="2").until_cut()
    assert said == []
    monkeypatch.setattr(held_connections, "HEARTBEAT_SECONDS", 0.0)
    HeldWebSocket(quiet, patience=0.0, heartbeat="2").until_cut()
    assert said == ["2"]

"""A link follows the engine's clock, and records what would spoil a measurement."""

from __future__ import annotations

import contextlib
import socket
import time
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.lifecycle import link as module
from pytest_swarm.cluster.lifecycle.link import BROKEN, Link
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.unit.pytest_swarm.local_relay import Host, listening

pytestmark = [pytest.mark.integration, pytest.mark.timeout(60)]

SHIFTED = "import pathlib, time; real = time.time; time.time = lambda: real() + int(pathlib.Path({!r}).read_text())\n"


def test_the_engine_s_clock_is_used_and_its_jump_is_recorded(tmp_path: Path) -> None:
    shift = tmp_path / "shift"
    shift.write_text("60")
    host: Any = Host(SHIFTED.format(str(shift)))

    with contextlib.closing(Link(host, "node:1", Owner.current(), [])) as link:
        assert clock.now() - time.time() == pytest.approx(60, abs=5)
        assert link.interruptions == []
        (tmp_path / "later").write_text("3660")
        (tmp_path / "later").replace(shift)
        link.check()

        assert clock.now() - time.time() == pytest.approx(3660, abs=5)
        (interruption,) = link.interruptions
        assert interruption.startswith("the engine's clock jumped by +3")

    assert clock.now() - time.time() == pytest.approx(0, abs=5)


def test_a_break_is_recorded_and_the_ports_work_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "_HEARTBEAT_SECONDS", 0.01)
    host: Any = Host()

    with contextlib.closing(Link(host, "node:1", Owner.current(), [])) as link, listening() as server:
        address = link.forward(*server.getsockname())
        host.created[0].disconnect()
        wait_until(
            lambda: Done(None) if link.interruptions and link.check() else NotYet("broken"),
            what="a new relay",
            timeout=30,
            interval=0.01,
        )

        assert link.interruptions == [BROKEN]
        with socket.create_connection(address, 10), server.accept()[0]:
            pass

"""Sends a few requests a second to the control target during a load, and records them."""

from __future__ import annotations

import time
from pathlib import Path

import gevent
from gevent.event import Event

from swarm_loadgen.config import CONTROL_FILE, Config
from swarm_loadgen.http_client import Settings, SingleShotClient
from swarm_loadgen.record import ANSWERED
from swarm_loadgen.role import Role
from swarm_loadgen.targets import parse_target

_PAUSE_SECONDS = 0.25
_START_SECONDS = 20.0
"""How long initial failures are ignored: the control target starts with the load, and may not listen yet."""


class ControlProbe:
    """Sends requests until `stop`, each on a new connection."""

    def __init__(self, config: Config, timeouts: Settings, role: Role) -> None:
        self._timeouts = timeouts
        self._records = role.open_records(Path(config.results, CONTROL_FILE))
        self._stopped = Event()
        self._greenlet = gevent.spawn(self._probe, config.control)

    def stop(self) -> None:
        """Stop, and wait for the last response, so that the records cover the end of the load."""
        self._stopped.set()
        self._greenlet.join(self._timeouts.connect_timeout + self._timeouts.read_timeout + _PAUSE_SECONDS)
        self._records.close()

    def _probe(self, target: str) -> None:
        client = SingleShotClient("control", self._timeouts)
        start_deadline = time.monotonic() + _START_SECONDS
        recorded = 0
        while target and not self._stopped.is_set():
            record = client.send(f"control-{recorded + 1:06d}", *parse_target(target))
            if recorded or record.request_class == ANSWERED or time.monotonic() > start_deadline:
                recorded += 1
                self._records.write(record)
                # These records are also the load generator's heartbeat.
                self._records.flush()
            self._stopped.wait(_PAUSE_SECONDS)

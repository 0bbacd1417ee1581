"""Asks the control target a few times a second while a load runs, and records each request as the load does."""

from __future__ import annotations

import pathlib
import time

import gevent
from gevent.event import Event

from swarm_loadgen.http_client import Settings, SingleShotClient
from swarm_loadgen.record import ANSWERED
from swarm_loadgen.record_files import RecordFile

_PAUSE_SECONDS = 0.25
_START_SECONDS = 20.0  # the target starts together with the load, and may take longer


class ControlWatch:
    """Asks until `stop`, each time on a new connection and with the timeouts of the load."""

    def __init__(self, host: str, port: int, timeouts: Settings, records: pathlib.Path) -> None:
        self._host = host
        self._port = port
        self._timeouts = timeouts
        self._records = RecordFile(records)
        self._stopped = Event()
        self._asker = gevent.spawn(self._ask_until_stopped)

    def stop(self) -> None:
        """Stop asking, and wait for the last answer: the end of a load is when trouble matters most."""
        self._stopped.set()
        self._asker.join(self._timeouts.connect_timeout + self._timeouts.read_timeout + _PAUSE_SECONDS)
        self._records.close()

    def _ask_until_stopped(self) -> None:
        client = SingleShotClient("control", self._timeouts)
        give_up = time.monotonic() + _START_SECONDS
        is_up = False
        number = 0
        while not self._stopped.is_set():
            record = client.send(f"control-{number + 1:06d}", self._host, self._port)
            is_up = is_up or record.request_class == ANSWERED or time.monotonic() > give_up
            if is_up:
                number += 1
                self._records.write(record)
                # These records also show that the load generator still works.
                self._records.flush()
            self._stopped.wait(_PAUSE_SECONDS)

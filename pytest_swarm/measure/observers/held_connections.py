"""Reads what the load generator records about the WebSockets or streams that it holds open."""

from __future__ import annotations

import contextlib
import dataclasses
import json
from collections.abc import Iterable
from pathlib import Path

from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.held_connections import WebSockets, websockets_of
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.load.generator import InvalidRun
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from swarm_loadgen.config import HELD_CLIENTS, STREAMS_FILE, WEBSOCKETS_FILE
from swarm_loadgen.record import NOT_OPENED, OPENED, WebSocketEvent

WEBSOCKETS = "WebSockets"
STREAMS = "streams"
_FILES = {WEBSOCKETS: WEBSOCKETS_FILE, STREAMS: STREAMS_FILE}
_OPEN_SECONDS = 30.0
_WRONG_ORIGIN_STATUSES = (403, 404)


class HeldConnections:
    """The connections of one `kind` (WEBSOCKETS or STREAMS), read from the generator's file of events."""

    def __init__(self, kind: str, results: Path) -> None:
        self.kind = kind
        self._file = results / _FILES[kind]
        self._file.unlink(missing_ok=True)

    @property
    def exist(self) -> bool:
        return self._file.exists()

    def wait(self, path: str) -> None:
        """Wait until each client has a connection. Raises InvalidRun if one cannot be opened."""
        failed = wait_until(self._opened, what=f"the {self.kind}", timeout=_OPEN_SECONDS)
        if failed is None:
            return
        template = "no stream could be opened: {path} {how}; the server accepts fewer than {clients} streams"
        if self.kind == STREAMS and not any(event.event == OPENED for event in self._events()):
            template = "no stream could be opened: {path} {how}"
        if self.kind == WEBSOCKETS:
            template = "no WebSocket could be opened: {path} {how}; use another {use.websocket}"
            if failed.status in _WRONG_ORIGIN_STATUSES:
                template += ", or send your pages' origin with {use.headers}, such as 'Origin: https://shop.example'"
        raise InvalidRun(Message(template, path=path.partition("?")[0], how=failed.how, clients=HELD_CLIENTS))

    def read(self, finished: float) -> WebSockets:
        """Return the connections of a run that ended at the time `finished`."""
        return websockets_of(self._events(), finished)

    def _opened(self) -> Done[WebSocketEvent | None] | NotYet:
        events = self._events()
        failed = next((event for event in events if event.event == NOT_OPENED), None)
        opened = len({event.client for event in events})
        return Done(failed) if failed or opened == HELD_CLIENTS else NotYet(f"{opened} of {HELD_CLIENTS} are open")

    def _events(self) -> list[WebSocketEvent]:
        events = []
        with contextlib.suppress(FileNotFoundError):
            for line in self._file.read_text(encoding="utf-8").splitlines():
                # The last line may be half written.
                with contextlib.suppress(ValueError):
                    events.append(WebSocketEvent(**json.loads(line)))
        return events


def add_disconnects(
    ledger: Ledger, connections: Iterable[HeldConnections], since: float, ended: float
) -> tuple[Ledger, list[RunFinding]]:
    """Return the ledger with the disconnects during the change, and findings for those between `since` and it."""
    began = ledger.untouched_until
    during_change: dict[str, WebSockets] = {}
    findings = []
    for held in connections:
        if held.exist:
            whole_run = held.read(ended).without_periodic(began).since(since)
            during_change[held.kind] = whole_run.since(began)
            if count := len(whole_run.cuts) - len(during_change[held.kind].cuts):
                findings.append(Code.CUT_BEFORE(connections=held.kind, count=count))
    ledger = dataclasses.replace(ledger, websockets=during_change.get(WEBSOCKETS), streams=during_change.get(STREAMS))
    return ledger, findings

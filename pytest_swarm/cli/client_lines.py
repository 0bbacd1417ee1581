"""What the kinds of clients have met: those that keep their connections, those that hold one open, and the others."""

from __future__ import annotations

import contextlib
import json
import math
from collections.abc import Sequence
from pathlib import Path

from pytest_swarm.analysis.changes import some_of
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.held_connections import WebSockets, websockets_of
from pytest_swarm.load.generator import InvalidRun
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from swarm_loadgen.config import HELD_CLIENTS
from swarm_loadgen.record import ANSWERED, MISSING_OLD_FILE, NOT_OPENED, UNSENT, WebSocketEvent

WEBSOCKETS, STREAMS = "WebSockets", "streams"
"""What clients hold."""
_OPEN_SECONDS = 30.0
_ORIGIN_STATUSES = ("answers 403", "answers 404")
"""What servers say to a page of another site."""
_OWN_CODES = "closed-4"
KEPT_EVERY = 4
"""So many requests are one over a kept connection. The others see more: a port that is closed turns only them away."""
_PERIOD = 2 * KEPT_EVERY
"""So many consecutive requests meet the service in about the same state."""


def lines_of_clients(pages: Sequence[Entry], began: float) -> list[str]:
    """Say which clients lost pages, if that is no chance, and how often one was asked for again since `began`."""
    sent = [entry for entry in pages if entry.request_class != UNSENT]
    kept = [entry for entry in sent if entry.record.keeps]
    lines = []
    if _differ([sent]) and _differ(_periods(sent)):
        others = [entry for entry in sent if not entry.record.keeps]
        lines.append(
            f"clients that keep their connections, as browsers do, lost {_lost(kept)}; those that open a new one for "
            f"each request {_lost(others)}"
        )
    if again := sum(bool(entry.record.sent_again) and entry.record.scheduled >= began for entry in sent):
        requests, were = ("1 request", "was") if again == 1 else (f"{again} requests", "were")
        lines.append(
            f"{requests} met a kept connection that was just being closed, and {were} sent again, as browsers do"
        )
    return lines


def _periods(sent: Sequence[Entry]) -> list[Sequence[Entry]]:
    """Split the requests into short periods, without those in which all were lost.

    Totals mislead: while the service stalls, the few keep-alive clients are waiting and send hardly any requests.
    """
    ordered = sorted(sent, key=lambda entry: entry.record.scheduled)
    periods = (ordered[start : start + _PERIOD] for start in range(0, len(ordered), _PERIOD))
    return [period for period in periods if not all(entry.is_lost for entry in period)]


def _differ(periods: Sequence[Sequence[Entry]]) -> bool:
    """Whether keep-alive clients lost more or less than their share of each period, by two standard deviations."""
    excess = variance = 0.0
    for period in periods:
        kept = [entry for entry in period if entry.record.keeps]
        lost, share = sum(entry.is_lost for entry in period), len(kept) / max(len(period), 1)
        excess += sum(entry.is_lost for entry in kept) - lost * share
        variance += lost * share * (1 - share)
    return abs(excess) > 2 * math.sqrt(variance)


def lines_of_old_files(files: Sequence[Entry]) -> list[str]:
    """Say which files visitors lack who had the page open before the update. `files` are all requests for some."""
    last = {entry.record.path: entry.record for entry in files}
    missing = dict.fromkeys(entry.record.path for entry in files if entry.record.error == MISSING_OLD_FILE)
    if not missing:
        return []
    is_over = all(last[path].request_class == ANSWERED for path in missing)
    when = "for a while" if is_over else "and still did in the end"
    return [f"visitors who had the page open before lacked files of it, {when}: {some_of(list(missing))}"]


def lines_of_held(kind: str, held: WebSockets) -> list[str]:
    """Say what the server does to connections of this kind whatever is deployed, and what it may mean by it."""
    lines = []
    if own := held.by_itself:
        ways = ", ".join(dict.fromkeys(cut.how for cut in own))
        age = sum(cut.age for cut in own) / len(own)
        lines.append(
            f"the server itself ends {kind} after about {age:.1f} s ({ways}): it did so before the command, too, and "
            f"these {len(own)} are not counted"
        )
    if any(cut.how.startswith(_OWN_CODES) for cut in (*held.cuts, *own)):
        lines.append(
            "codes from 4000 on are the service's own: it may wait for a message, which --websocket-message and "
            "--websocket-heartbeat send"
        )
    return lines


def _lost(entries: Sequence[Entry]) -> str:
    return f"{sum(entry.is_lost for entry in entries)} of {len(entries)}"


class HeldConnections:
    """WebSockets or streams that the load holds open, as it writes down in a file; `kind` is what they are called."""

    def __init__(self, kind: str, file: Path) -> None:
        self._kind = kind
        self._file = file
        file.unlink(missing_ok=True)

    @property
    def are_there(self) -> bool:
        """Whether the load holds any."""
        return self._file.exists()

    def wait(self, path: str) -> None:
        """Wait until each client has one. Raises InvalidRun if one gets none."""
        failure = wait_until(self._opened, what=f"the {self._kind}", timeout=_OPEN_SECONDS)
        if failure:
            shown = path.partition("?")[0]
            one, advice = "stream", "its server takes fewer than the clients that hold one"
            if self._kind == WEBSOCKETS:
                one, advice = "WebSocket", "use another --websocket"
                if failure in _ORIGIN_STATUSES:
                    advice += ", or the origin of your pages: --header 'Origin: https://shop.example'"
            raise InvalidRun(f"no {one} was opened before the update: {shown} {failure}; {advice}")

    def read(self, finished: float) -> WebSockets:
        """What became of them until the run ended."""
        return websockets_of(self._events(), finished)

    def _opened(self) -> Done[str] | NotYet:
        events = self._events()
        if failed := next((event for event in events if event.event == NOT_OPENED), None):
            return Done(failed.how)
        opened = len({event.client for event in events})
        return Done("") if opened == HELD_CLIENTS else NotYet(f"{opened} of {HELD_CLIENTS} are open")

    def _events(self) -> list[WebSocketEvent]:
        events = []
        with contextlib.suppress(FileNotFoundError):
            for line in self._file.read_text(encoding="utf-8").splitlines():
                # The last one may be half written.
                with contextlib.suppress(ValueError):
                    events.append(WebSocketEvent(**json.loads(line)))
        return events

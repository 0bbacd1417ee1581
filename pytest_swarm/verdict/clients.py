"""Renders what each kind of client saw: keep-alive connections, assets, WebSockets and streams. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.held_connections import WebSockets
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.resolution import milliseconds
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.runtime.messages import counted
from swarm_loadgen.record import ANSWERED, MISSING_ASSET, MISSING_OLD_ASSET, UNSENT

_APPLICATION_CLOSE = "closed-4"  # the prefix of WebSocket close codes 4000 to 4999, which applications define
_REQUESTS_PER_PERIOD = 8
"""Few enough that the service's state hardly changes within a period, and enough to include two keep-alive requests."""


def format_duration(seconds: float) -> str:
    return milliseconds(seconds) if seconds < 1 else f"{seconds:.1f} s"


def keep_alive_lines(pages: Sequence[Entry], began: float) -> Iterator[str]:
    """Compare the losses of keep-alive and new connections if they differ, and count the retries since `began`."""
    sent = [entry for entry in pages if entry.request_class != UNSENT]
    if _loss_rates_differ([sent]) and _loss_rates_differ(_periods(sent)):
        reused, new = (
            _share_lost([entry for entry in sent if bool(entry.record.keeps) is keeps]) for keeps in (True, False)
        )
        yield f"clients with keep-alive connections, such as browsers, lost {reused}; clients with new ones lost {new}"
    if retried := sum(bool(entry.record.sent_again) and entry.record.scheduled >= began for entry in sent):
        requests = counted(retried, "request")
        were = "was" if retried == 1 else "were"
        yield f"{requests} met a keep-alive connection that was closing, and {were} retried, as browsers do"


def _share_lost(entries: Sequence[Entry]) -> str:
    return f"{sum(entry.is_lost for entry in entries)} of {len(entries)}"


def _periods(sent: Sequence[Entry]) -> list[Sequence[Entry]]:
    """Split the requests into short periods, without those in which all were lost.

    Totals mislead: while the service stalls, the few keep-alive clients are waiting and send hardly any requests.
    """
    ordered = sorted(sent, key=lambda entry: entry.record.scheduled)
    periods = (ordered[start : start + _REQUESTS_PER_PERIOD] for start in range(0, len(ordered), _REQUESTS_PER_PERIOD))
    return [period for period in periods if not all(entry.is_lost for entry in period)]


def _loss_rates_differ(periods: Sequence[Sequence[Entry]]) -> bool:
    """Whether keep-alive clients lost more or less than their share of each period, by two standard deviations."""
    excess = variance = 0.0
    for period in periods:
        reused = [entry for entry in period if entry.record.keeps]
        lost = sum(entry.is_lost for entry in period)
        share = len(reused) / max(len(period), 1)
        excess += sum(entry.is_lost for entry in reused) - lost * share
        variance += lost * share * (1 - share)
    return abs(excess) > 2 * math.sqrt(variance)


def asset_count(assets: Sequence[Entry]) -> str:
    if not assets:
        return "the page has no script, style or image on its own host"
    missing = sum(entry.record.error == MISSING_ASSET for entry in assets)
    paths = {entry.record.path for entry in assets}
    return f"assets: {len(paths)}, requested {len(assets)} times, missing {missing} times"


def broken_asset_lines(assets: Sequence[Entry]) -> Iterator[str]:
    """Name the assets that a page from before the deploy can no longer load."""
    last = {entry.record.path: entry.record for entry in assets}
    if old := list(dict.fromkeys(entry.record.path for entry in assets if entry.record.error == MISSING_OLD_ASSET)):
        when = "for a while" if all(last[path].request_class == ANSWERED for path in old) else "until the end"
        yield f"pages that were opened before the deploy could not load these assets {when}: {format_paths(old)}"


def cut_lines(ledger: Ledger) -> Iterator[str]:
    """Describe the WebSockets and streams that the deploy disconnected."""
    for kind, held in _held(ledger):
        if held.cuts:
            times = f" {len(held.cuts)} times" if len(held.cuts) > held.clients_cut else ""
            how = ", ".join(f"{count} {name}" for name, count in held.kinds.items())
            longest = f"longest disconnection: {format_duration(held.longest_gap)}"
            away = f"; {held.away} had not reconnected by the end" if held.away else ""
            yield f"{held.clients_cut} of {held.clients} {kind} were cut{times}: {how}; {longest}{away}"


def held_lines(ledger: Ledger) -> Iterator[str]:
    for kind, held in _held(ledger):
        if not held.cuts:
            yield f"all {held.clients} {kind} stayed open"
        yield from _server_close_lines(kind, held)


def _held(ledger: Ledger) -> list[tuple[str, WebSockets]]:
    return [(kind, held) for kind, held in (("WebSockets", ledger.websockets), ("streams", ledger.streams)) if held]


def _server_close_lines(kind: str, held: WebSockets) -> Iterator[str]:
    if periodic := held.by_itself:
        ways = ", ".join(dict.fromkeys(cut.how for cut in periodic))
        age = sum(cut.age for cut in periodic) / len(periodic)
        yield (
            f"the server closes {kind} after about {age:.1f} s ({ways}), and did so before the deploy, too: these "
            f"{len(periodic)} are not counted"
        )
    if any(cut.how.startswith(_APPLICATION_CLOSE) for cut in (*held.cuts, *periodic)):
        yield (
            "close codes from 4000 are the application's own: it may expect a message, which --websocket-message and "
            "--websocket-heartbeat send"
        )

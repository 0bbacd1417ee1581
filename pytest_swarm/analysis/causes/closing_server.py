"""Finds the losses of a server that closes each connection after one response, but does not announce that. Pure."""

from __future__ import annotations

from pytest_swarm.analysis.causes.traffic import MIN_KEEP_ALIVE_SECONDS, Traffic
from pytest_swarm.analysis.entry import Entry
from swarm_loadgen.record import CLOSED_EARLY, RESET

_MIN_LOSSES = 3


def cut_by_closing_server(traffic: Traffic) -> list[Entry]:
    """Return the requests that were cut on a reused connection, provided that no reused connection ever worked."""
    reusing = [entry for entry in traffic.entries if entry.record.nth_on_connection > 1]
    if any(entry.record.status for entry in reusing):
        return []
    cut = [
        entry
        for entry in reusing
        if entry.request_class in (RESET, CLOSED_EARLY)
        and traffic.pauses.get(entry.record.request_id, 0.0) < MIN_KEEP_ALIVE_SECONDS
    ]
    return cut if len(cut) >= _MIN_LOSSES else []

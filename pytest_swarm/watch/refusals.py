"""Recognises a balancer that sends some of the new connections to a server that does not listen. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby, pairwise

from pytest_swarm.analysis.entry import Entry

_REFUSED = "refused-no-listener"
_MIN_SHARE = 0.75  # of the losses; a listener that closes also resets the connections in its backlog
_MAX_STREAK = 8  # more refusals in a row are an outage, and more successes a recovery
_MIN_RELAPSES = 2  # a quick restart also refuses only a few connections, but only once
_PAUSE_SECONDS = 2.0  # this long without a refusal ends a burst
_MAX_BURST_SECONDS = 15.0  # a server that refuses for longer is down


def are_partial_refusals(losses: Sequence[Entry], entries: Sequence[Entry]) -> bool:
    """Whether the losses are short bursts of refused connections, during which other new connections succeeded."""
    # Keep-alive connections prove nothing: a single server keeps serving them after it has closed its listener.
    new = [entry for entry in entries if entry.kind == _REFUSED or not (entry.is_lost or entry.record.reused)]
    new.sort(key=lambda entry: entry.record.scheduled)
    streaks = [list(streak) for _, streak in groupby(new, lambda entry: entry.is_lost)]
    short = [streak for streak in streaks[1:-1] if len(streak) <= _MAX_STREAK]
    refused = [entry.record.scheduled for streak in short for entry in streak if entry.is_lost]
    relapses = sum(not streak[0].is_lost for streak in short)
    if not refused or len(refused) < _MIN_SHARE * len(losses) or relapses < _MIN_RELAPSES:
        return False
    began = refused[0]
    for moment, following in pairwise([*refused, new[-1].record.scheduled]):
        if moment - began > _MAX_BURST_SECONDS:
            return False
        if following - moment >= _PAUSE_SECONDS:
            began = following
    return began > refused[-1]  # the last burst has ended

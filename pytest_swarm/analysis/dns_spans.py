"""What each node's DNS queries returned over time. Pure.

All times are seconds since the epoch.
"""

from __future__ import annotations

import dataclasses
import enum


class DnsFault(enum.StrEnum):
    """What is wrong with a DNS response, the worst first."""

    WRONG = "wrong"
    MISSING = "missing"
    INCOMPLETE = "incomplete"
    STALE = "stale"


@dataclasses.dataclass(frozen=True)
class DnsSpan:
    """Consecutive queries of one node that had the same response. A pause of the node has no queries."""

    started: float
    finished: float
    queries: int
    addresses: tuple[str, ...] = ()
    faults: tuple[DnsFault, ...] = ()


@dataclasses.dataclass(frozen=True)
class DnsLane:
    """The responses that one node got for one name."""

    name: str
    node: str
    spans: tuple[DnsSpan, ...]

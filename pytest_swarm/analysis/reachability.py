"""Whether a count of losses says anything about an update: it may have replaced nothing, or nobody asked it. Pure.

A run is valid all the same, and its figures are right. What is missing is said in the same line as the verdict.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import Operation

GATEWAY_STATUSES = (502, 503, 504)
"""What a proxy answers for a service that it did not get an answer from."""


@dataclasses.dataclass(frozen=True)
class Arrivals:
    """What came in at a service's tasks in a part of a run in which so many requests were sent, to whomever."""

    requests: int
    packets: int

    @property
    def are_too_few(self) -> bool:
        """Whether not even one packet came for each request. Each needs several; other programs may send some, too."""
        return self.requests > 0 and self.packets < self.requests


@dataclasses.dataclass(frozen=True)
class Route:
    """How requests come to the updated service."""

    service: str
    is_proxied: bool = False
    """Whether another service gets them first, which may answer them itself."""
    arrivals: Arrivals | None = None
    """None where it could not be counted."""
    clings: bool | None = False
    """Whether a proxy still sent to ended tasks at the end; None if that is not known."""
    has_lost_its_address: bool = False
    """Whether its name leads to its tasks only because this kernel lacks the fixed address it has elsewhere."""
    is_own_file: bool = False
    """Whether a Locust file of the user's own says what is asked for."""


def gaps(ledger: Ledger, operations: Iterable[Operation], way: Route) -> list[str]:
    """Return one sentence for each reason why the losses of this run, or their absence, are not those of the update."""
    updates = [each for each in operations if each.name == "update"]
    found = []
    if updates and not any(each.replacements or each.images for each in updates):
        found.append("the update replaced no task: this image ran already")
    if is_reached(ledger, way) is False:
        remedy = (
            "let the locustfile ask for what it serves"
            if way.is_own_file
            else "use path=, or url= if the proxy goes by the name"
        )
        found.append(f"no request reached {way.service}; {remedy}")
    if way.clings and not ledger.lost:
        found.append(
            f"the proxy keeps sending to tasks of {way.service} that have ended, and soon nobody answers there: let it "
            "look for the name again, or ask for the service's own name"
        )
    if way.is_proxied and way.has_lost_its_address and ledger.lost:
        found.append(
            f"this kernel has no IPVS, so {way.service} has no fixed address here: a proxy that looks its name up once "
            "loses requests that it would not lose on your servers"
        )
    return found


def doubt_about(ledger: Ledger, way: Route, proxy: str) -> str:
    """Say what nothing could tell of a service behind this proxy; empty if there is no such thing."""
    if is_reached(ledger, way) is None:
        return f"whether requests reached {way.service} behind {proxy} is not shown"
    if way.clings is None and not ledger.lost:
        return f"whether {proxy} still sends to tasks of {way.service} that have ended is not known"
    return ""


def is_reached(ledger: Ledger, way: Route) -> bool | None:
    """Whether requests came to the service, by its log, by the answers or by its packets. None if nothing tells."""
    if (
        not way.is_proxied
        or ledger.is_logged
        or len(ledger.versions) > 1
        or any(entry.record.status in GATEWAY_STATUSES for entry in ledger.losses)
    ):
        return True
    return None if way.arrivals is None else not way.arrivals.are_too_few

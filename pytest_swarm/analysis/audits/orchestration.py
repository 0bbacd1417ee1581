"""What a test observed of the orchestrator during a load: its DNS responses and its leader failovers. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.metrics import FAILOVER_KEY, STALE_KEY


class DnsCounts(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The responses of one DNS watch, summed over all nodes."""

    name: str
    queries: int
    changes: Annotated[int, Meta(description="How often a node saw the set of addresses change.")]
    ttl_seconds: Annotated[int, Meta(description="The longest TTL of a response.")]
    wrong: Annotated[int, Meta(description="Responses with an address that no container had used.")]
    stale: Annotated[int, Meta(description="Responses with a container that stopped before their TTL expired.")]
    incomplete: Annotated[int, Meta(description="Responses that omitted a running container.")]
    gaps: Annotated[int, Meta(description="Periods in which a node received no address.")]
    unexpected_stale: Annotated[int, Meta(description="The stale responses of swarmd that no fault explains.")] = 0
    examples: Annotated[tuple[str, ...], Meta(description="The first bad response of each kind.")] = ()

    def __str__(self) -> str:
        counts = f"{self.wrong} wrong, {self.stale} stale, {self.incomplete} incomplete, {self.gaps} gaps"
        seen = f"{self.changes} changes" if self.changes else "no change, which proves nothing"
        return f"DNS for {self.name}: {self.queries} queries saw {seen}; {counts}"


class OrchestrationAudit(Audit, frozen=True, kw_only=True):
    """The DNS watches that ended during the load, and the leader failovers during it."""

    dns: tuple[DnsCounts, ...] = ()
    failover_seconds: tuple[float, ...] = ()
    stall_seconds: tuple[float, ...] = ()
    """For each failover during an update, how long that update stood still."""

    def metrics(self) -> Mapping[str, float]:
        """Without a change, a watch can show a fault, but not that there is none."""
        has_change = any(watch.changes for watch in self.dns)
        fields = ("wrong", "stale", "incomplete", "gaps")
        counts = {f"dns_{name}": sum(getattr(watch, name) for watch in self.dns) for name in fields}
        counts = {key: count for key, count in counts.items() if count or has_change}
        return {**counts, FAILOVER_KEY: max(self.failover_seconds)} if self.failover_seconds else counts

    def covered(self) -> set[str]:
        """Return the budget keys without a default in this run."""
        return set() if any(watch.unexpected_stale for watch in self.dns) else {STALE_KEY}

    def dns_faults(self) -> list[str]:
        """Return each kind of fault that the watches found, with its count, such as `3 stale`."""
        counts = {name: self.metrics().get(f"dns_{name}", 0) for name in ("wrong", "stale", "incomplete", "gaps")}
        return [f"{count} {name.removesuffix('s') if count == 1 else name}" for name, count in counts.items() if count]

    def facts(self) -> list[str]:
        return [
            *(line for watch in self.dns for line in (str(watch), *watch.examples)),
            *(f"leader failover: {seconds:.2f} s" for seconds in self.failover_seconds),
            *(f"the update stood still for {seconds:.1f} s after it lost its leader" for seconds in self.stall_seconds),
        ]

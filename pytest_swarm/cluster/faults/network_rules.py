"""Translates network faults into nftables rules, and ranks the managers by connectivity. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Mapping, Sequence

from pytest_swarm.runtime.values import BadArgument

# A separate table leaves the orchestrator's rules, and therefore the data path, unchanged.
TABLE = "inet swarm_faults"
SILENCE = f"table {TABLE} {{\nchain leaving {{\ntype filter hook postrouting priority raw; policy drop;\n}}\n}}"
"""The nft script after which a node sends no packet, not even those of its tasks."""
_MAX_RANDOM = 2**32 - 1
_MIN_PERCENT = 0.0001


@dataclasses.dataclass(frozen=True)
class Cut:
    """Drops `percent` of the packets from the `sources` to the `targets`, which are node names.

    Loopback traffic, Unix sockets and clients outside the cluster are not affected.
    """

    sources: tuple[str, ...]
    targets: tuple[str, ...]
    percent: float = 100.0

    @property
    def is_total(self) -> bool:
        return self.percent >= 100.0


def smaller_sides(cuts: Iterable[Cut]) -> tuple[str, ...]:
    """Return the nodes on the smaller side of any cut, or on either if they are equal. Each lost packet has one."""
    nodes: set[str] = set()
    for cut in cuts:
        size = min(len(cut.sources), len(cut.targets))
        nodes.update(node for side in (cut.sources, cut.targets) if len(side) == size for node in side)
    return tuple(sorted(nodes))


def partition_cuts(a: Sequence[str], b: Sequence[str], *, one_way: bool) -> tuple[Cut, ...]:
    """Drop all packets from `a` to `b`, and back unless `one_way`. Raises BadArgument for invalid sides."""
    _require_sides(a, b)
    forward = Cut(tuple(a), tuple(b))
    return (forward,) if one_way else (forward, Cut(tuple(b), tuple(a)))


def drop_cuts(percent: float, a: Sequence[str], b: Sequence[str]) -> tuple[Cut, ...]:
    """Drop `percent` of the packets between `a` and `b`, in both directions. Raises BadArgument for invalid input."""
    if not _MIN_PERCENT <= percent <= 100.0:
        raise BadArgument(f"percent must be at least {_MIN_PERCENT:g} and at most 100, not {percent:g}")
    _require_sides(a, b)
    return Cut(tuple(a), tuple(b), percent), Cut(tuple(b), tuple(a), percent)


def rule_set(node: str, cuts: Iterable[Cut], addresses: Mapping[str, str]) -> str:
    """Return the nft script that atomically replaces a node's fault rules, or removes them if no cut affects it.

    Only receivers drop packets: a drop in the sender's kernel returns an error, which a broken link never does.
    """
    rules = [
        f"ip saddr {addresses[source]} {_verdict(cut)}" for cut in cuts if node in cut.targets for source in cut.sources
    ]
    # Deleting a missing table fails, so create it first.
    lines = [f"table {TABLE} {{ }}", f"delete table {TABLE}"]
    if rules:
        # Run before connection tracking, so that dropped packets leave no entries.
        hook = "type filter hook prerouting priority raw; policy accept;"
        lines += [f"table {TABLE} {{", "chain arriving {", hook, *rules, "}", "}"]
    return "\n".join(lines)


def usable_managers(managers: Sequence[str], down: Collection[str], cuts: Iterable[Cut]) -> list[str]:
    """Return the managers that are up, those with the most reachable peers first.

    If all are down, return them all: a connection error is more informative than an empty list.
    """
    peers = _reachable_peers(managers, down, cuts)
    return sorted(peers, key=lambda name: -peers[name]) or list(managers)


def has_quorum(managers: Sequence[str], down: Collection[str], cuts: Iterable[Cut]) -> bool:
    """Whether any manager that is up forms a majority with those that it reaches."""
    return any(2 * (1 + peers) > len(managers) for peers in _reachable_peers(managers, down, cuts).values())


def _reachable_peers(managers: Sequence[str], down: Collection[str], cuts: Iterable[Cut]) -> dict[str, int]:
    """Count, for each manager that is up, the others that it reaches."""
    severed = {
        frozenset((source, target)) for cut in cuts if cut.is_total for source in cut.sources for target in cut.targets
    }
    up = [name for name in managers if name not in down]
    return {name: sum(frozenset((name, other)) not in severed for other in up if other != name) for name in up}


def _require_sides(a: Sequence[str], b: Sequence[str]) -> None:
    if not a or not b:
        raise BadArgument("each side needs a node")
    if both := [name for name in a if name in b]:
        raise BadArgument(f"{', '.join(both)} cannot be on both sides")


def _verdict(cut: Cut) -> str:
    if cut.is_total:
        return "drop"
    return f"meta random < {round(cut.percent / 100 * _MAX_RANDOM)} drop"

"""Finds the metrics of a node that grew during repeated changes to a cluster. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence


@dataclasses.dataclass(frozen=True)
class Sample:
    """A node's metrics, with the elapsed seconds and the number of updates so far."""

    seconds: float
    updates: int
    values: Mapping[str, int]


@dataclasses.dataclass(frozen=True)
class Trend:
    """One metric of one node: its values at the start, after the warm-up and at the end."""

    node: str
    measure: str
    start: int
    settled: int
    end: int
    per_hundred: float
    """The growth per hundred updates between `settled` and `end`."""
    has_grown: bool

    @property
    def message(self) -> str:
        """What grew, on which node, and by how much."""
        return (
            f"{self.measure} of {self.node} grew from {self.settled} to {self.end}: "
            f"by {self.per_hundred:.1f} for each hundred updates"
        )


def trends(
    node: str, samples: Sequence[Sample], tolerance: Mapping[str, int], *, warm_up: float, period: float
) -> list[Trend]:
    """Return the trend of each metric in `tolerance`, which gives the growth that does not count as a leak.

    File compaction and expiring connections make a metric rise and fall, but a leak raises its minimum. This compares
    the minimums of the first `period` after the warm-up and of the last one. In a short run, each period is two thirds
    of the time after the warm-up.
    """
    later = [sample for sample in samples if sample.seconds >= warm_up]
    if len(later) < 2:
        raise ValueError("there is nothing to compare: fewer than two samples follow the warm-up")
    first, last = later[0].seconds, later[-1].seconds
    period = min(period, (last - first) * 2 / 3)
    after_warm_up = [sample for sample in later if sample.seconds <= first + period]
    at_the_end = [sample for sample in later if sample.seconds >= last - period]
    found = []
    for measure, allowed in tolerance.items():
        settled, end = (min(part, key=lambda each: each.values[measure]) for part in (after_warm_up, at_the_end))
        growth = end.values[measure] - settled.values[measure]
        found.append(
            Trend(
                node,
                measure,
                samples[0].values[measure],
                settled.values[measure],
                end.values[measure],
                per_hundred=100 * growth / max(1, end.updates - settled.updates),
                has_grown=growth > allowed,
            )
        )
    return found

"""Finds the smallest sets of faults that explain all losses. Pure."""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from typing import TypeVar

Fault = TypeVar("Fault", bound=Hashable)
Options = tuple[tuple[Fault, int], ...]
"""The faults that can explain a loss, each with the number of doubts about that."""
_MAX_PARTIAL_SETS = 200  # beyond that, the result may not be the smallest


def best_covers(losses: Mapping[Options[Fault], int]) -> list[frozenset[Fault]]:
    """Return the smallest sets with the fewest doubts; several are a tie. `losses` counts those with equal options."""
    needs = sorted((dict(options) for options in losses), key=len)
    partial: list[frozenset[Fault]] = [frozenset()]
    while True:  # each round adds a fault to every set
        complete = []
        larger = []
        for chosen in partial:
            unexplained = next((need for need in needs if chosen.isdisjoint(need)), None)
            if unexplained is None:
                complete.append(chosen)
            else:
                larger += [chosen | {fault} for fault in unexplained]
        if complete:
            fewest = min(_doubts(cover, losses) for cover in complete)
            return [cover for cover in complete if _doubts(cover, losses) == fewest]
        partial = list(dict.fromkeys(larger))[:_MAX_PARTIAL_SETS]


def _doubts(cover: frozenset[Fault], losses: Mapping[Options[Fault], int]) -> int:
    total = 0
    for options, count in losses.items():
        total += count * min(doubts for fault, doubts in options if fault in cover)
    return total

"""The number of seeds per test: few by default, multiplied by `SIMULATION_TIMES`."""

from __future__ import annotations

import os
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from typing import TypeVar

T = TypeVar("T")

TIMES = int(os.environ.get("SIMULATION_TIMES", "1"))


def seeds(count: int) -> range:
    """`count` times `SIMULATION_TIMES` seeds, always starting from 0."""
    return range(count * TIMES)


def each(run: Callable[[int], T], chosen: range) -> list[T]:
    """Map `run` over the seeds. Many seeds use all cores; for a few, starting processes would cost more."""
    if TIMES == 1:
        return list(map(run, chosen))
    with ProcessPoolExecutor(mp_context=get_context("spawn")) as pool:
        return list(pool.map(run, chosen, chunksize=5))

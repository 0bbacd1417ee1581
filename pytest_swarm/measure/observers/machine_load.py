"""Reads how busy the machine of a local cluster is."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator

from pytest_swarm.analysis.cpu_pressure import CpuSample, parse_sample
from pytest_swarm.cluster.lifecycle.link import Link
from pytest_swarm.runtime.background import in_background, raise_if_failed

_SAMPLE_SECONDS = 1.0


class CpuSampler:
    """Samples the CPU counters of the engine's machine. A kernel without pressure stall information gives none."""

    def __init__(self) -> None:
        self.samples: list[CpuSample] = []

    @contextlib.contextmanager
    def watching(self, link: Link) -> Iterator[None]:
        """Collect the `samples` during the block. The link survives the faults of nodes, and starts no process."""
        has_ended = threading.Event()

        def poll() -> None:
            self._read(link)
            while not has_ended.wait(_SAMPLE_SECONDS):
                self._read(link)

        polling = in_background(poll, "CPU samples")
        try:
            yield
        finally:
            has_ended.set()
        raise_if_failed(polling)

    def _read(self, link: Link) -> None:
        with contextlib.suppress(OSError):  # the load reports a broken link
            counters = link.cpu_counters()
            if sample := parse_sample(counters, link.clock.now()):
                self.samples.append(sample)

"""What a run has shown about one cause, as input for its advice. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.stops import Stop
from pytest_swarm.analysis.phases import Operation


class AdviceContext(NamedTuple):
    facts: ServiceFacts
    max_latency: float
    stale_seconds: float
    stop: Stop
    operations: Sequence[Operation] = ()
    """For each loss, those in progress, or else the last one before it."""
    services: Sequence[ServiceFacts] = ()
    """Those on the requests' paths."""
    is_of_locust_file: bool = False

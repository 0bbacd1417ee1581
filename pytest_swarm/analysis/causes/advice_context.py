"""What a run has shown about one cause, as input for its advice. Pure."""

from __future__ import annotations

from typing import NamedTuple

from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.stops import Stop


class AdviceContext(NamedTuple):
    facts: ServiceFacts
    max_latency: float
    stale_seconds: float
    stop: Stop

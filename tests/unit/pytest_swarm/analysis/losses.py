"""An update that replaces one of two tasks, and a request that it loses, for the tests of the causes."""

from __future__ import annotations

import dataclasses
import math

from pytest_swarm.analysis.causes.causes import ServiceFacts
from pytest_swarm.analysis.ledger import ClientRecord
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from tests.unit.pytest_swarm.books import record

UPDATE = Operation("update", 20.0, 40.0)
OLD = TaskLifetime(1, 0.0, 25.0)
NEW = TaskLifetime(1, 26.0, math.inf)
OTHER = TaskLifetime(2, 0.0, math.inf)
TWO = ServiceFacts(replicas=2, order="stop-first", has_healthcheck=False, target_port=8000)


def lost(fate: str, at: float, stage: str = "head", status: int | None = None) -> ClientRecord:
    return dataclasses.replace(record(2, fate, at=at, seconds=0.5), stage=stage, status=status)

"""The services of the benchmark, and the test that a team would write for each. It has no marker."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import pytest


class Kind(NamedTuple):
    start_ms: int = 0
    request_ms: int = 0
    is_graceful: bool = True
    has_healthcheck: bool = False

    def __str__(self) -> str:
        stop = "graceful" if self.is_graceful else "abrupt"
        return f"start-{self.start_ms}-request-{self.request_ms}-{stop}" + "-healthcheck" * self.has_healthcheck


KINDS = (
    *(Kind(start_ms=start) for start in (0, 25, 50, 100, 200, 1000, 3000)),
    *(Kind(request_ms=request, is_graceful=stop) for request in (1000, 5000) for stop in (True, False)),
    *(Kind(start, request, has_healthcheck=True) for start in (0, 3000) for request in (0, 5000)),
)


@pytest.fixture(scope="session")
def swarm_images():
    return {"start-times:1": Path("image")}


@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_update(swarm, load, kind):
    env = {"START_MS": str(kind.start_ms), "REQUEST_MS": str(kind.request_ms), "GRACEFUL": str(int(kind.is_graceful))}
    health = {"test": ["/server", "--check"], "interval": "1s", "retries": 10} if kind.has_healthcheck else None
    web = swarm.deploy("start-times:1", replicas=1, order="start-first", env=env, healthcheck=health)
    with load(web, rate=20):
        web.update(env={**env, "RELEASE": "2"})

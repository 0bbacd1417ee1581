"""A load that never finishes: `test_interruption` runs this file in a separate pytest process and interrupts it."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from pathlib import Path

from pytest_swarm import Load
from pytest_swarm.cluster.services.service import Service

LONGEST_SECONDS = 60.0


def test_load_until_interrupted(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=1)

    with load(web, users=2, requests=1000):
        Path(os.environ["UNDER_LOAD"]).touch()
        threading.Event().wait(LONGEST_SECONDS)

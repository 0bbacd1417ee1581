"""An ordinary Locust file, written without this project in mind, drives the load unchanged."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.services.service import Service
from tests.cluster.conftest import QUICK

pytestmark = pytest.mark.cluster


@pytest.mark.loss_budget(lost=0, p99="5s")
def test_custom_locustfile_loses_nothing_in_an_update(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=2, order="start-first", env=QUICK)

    with load(web, locustfile=Path(__file__).with_name("visitors.py"), users=5) as run:
        web.update(image="docker-swarm-test:2")

    assert run.versions == {"1", "2"}
    assert run.ledger.sent > 50
    assert run.not_checked == ["the locustfile's requests have no id: duplicates cannot be detected"]

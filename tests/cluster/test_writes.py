"""Reading writes back from a service, beside a load of several routes."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.plugin.load import Load
from tests.cluster.conftest import IMAGE, NEXT_IMAGE, command_of

pytestmark = pytest.mark.cluster

ROUTES = (RouteSettings(path="/", name="/"), RouteSettings(path="/none", name="/none", expect=frozenset({404})))


@pytest.mark.loss_budget(lost="any", writes_lost="any")
def test_an_update_loses_the_writes_that_the_old_task_kept_in_memory(swarm: Cluster, load: Load) -> None:
    web = swarm.deploy(f"{IMAGE}:1", name="web", command=command_of("forgetful_server.py"), replicas=1)
    keywords = {"method": "POST", "path": "/{id}", "body": "", "read_back": "/{id}", "read_back_timeout": 2}
    settings = dataclasses.replace(parse_settings({"rate": 20, **keywords}), routes=ROUTES)

    with load.prepare(web, settings, None) as run:
        web.update(image=NEXT_IMAGE)

    succeeded = [each.record for each in run.ledger.entries if not each.is_lost]
    writes = [each for each in succeeded if each.method == "POST"]
    old = sum(each.version == writes[0].version for each in writes)
    assert {(each.path, each.status) for each in succeeded} == {("/{id}", 200), ("/", 200), ("/none", 404)}
    assert (run.writes.acknowledged, run.writes.lost) == (len(writes), old), run.explain()
    assert 0 < old < len(writes)

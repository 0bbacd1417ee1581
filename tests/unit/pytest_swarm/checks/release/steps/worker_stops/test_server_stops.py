"""A simulated server writes an invoice some time after its response, and the real probe follows its SQLite file."""

import contextlib
from types import SimpleNamespace as Fake
from unittest import mock

import pytest

from pytest_swarm.analysis.audits.release.jobs import JobsAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.table import ObservationTable
from pytest_swarm.checks.release.observers.effects import job_effects
from pytest_swarm.checks.release.observers.effects.problems import EffectProblem, EffectsExplainer
from pytest_swarm.checks.release.stages.swarm.call_graph import Call, CallGraph
from pytest_swarm.checks.release.steps.worker_stops import server_stops
from tests.unit.pytest_swarm.checks.release.schedules.under_load.test_job_effects import (
    INVOICE,
    UPDATE,
    pytestmark,
    shop,
)

__all__ = ["pytestmark", "shop"]


@pytest.fixture
def stopped(shop, monkeypatch):
    def run(at_stop, *, delay=2):
        """Return the harms, and the services that were stopped."""
        shop.delay = delay
        shop.tables.start = lambda: None
        stops = []

        def stop_copy(_copy, name, _grace):
            stops.append(name)
            at_stop()

        observer = Fake(effects=Fake(known=[]), of_servers=[], roles=Fake(containers=list))
        observer.growth = Fake(control={"orders": (1, 2)})
        stack = mock.Mock(observer=lambda _: observer, table=ObservationTable())
        stack.cluster.limit_factor = 1
        stack.timeline.is_rolled_back = False
        stack.release = Fake(changes=["api"], added=[], services={"api": Fake(name="shop_api")})
        stage = Fake(graph=CallGraph([Call("proxy", "api", 80)], copyable=["api"]), entrance="proxy")
        stage.enter = lambda _: contextlib.nullcontext(Fake(servers=object(), address="copy"))
        stage.spec_of = lambda *_: {"TaskTemplate": {"ContainerSpec": {}}}
        files = Fake(cause_jobs=lambda *_: (shop.order(), shop.order()))
        monkeypatch.setattr(server_stops, "TableWatch", lambda *_: shop.tables)
        monkeypatch.setattr(job_effects, "pause", lambda _: None)  # the stack has no worker
        monkeypatch.setattr(server_stops, "stop_copy", stop_copy)
        server_stops.ServerStops(stack, stage, files).run()
        jobs = JobsAudit(summary="").with_effects(observer.of_servers)
        sweeps = Fake(jobs=jobs, cells=stack.table.cells(State.WORKER_STOP))
        return list(EffectsExplainer().harms(Fake(audits=Fake(sweeps=sweeps)))), stops

    return run


@pytest.mark.integration
@pytest.mark.parametrize("statement", [INVOICE, UPDATE])
def test_a_stop_that_cuts_the_work_after_a_response_fails(shop, stopped, statement):
    shop.job = lambda _: [statement]

    (harm,), stops = stopped(shop.queue.clear)

    assert (harm.claim.cause, stops) == ((EffectProblem.LATE_WRITES_LOST, "api"), ["shop_api"] * 4)


def test_a_server_that_waits_for_its_work_is_stopped_once(shop, stopped):
    assert stopped(lambda: shop.sleep(2)) == ([], ["shop_api"])


def test_a_server_that_writes_before_its_response_is_not_stopped(shop, stopped):
    assert stopped(shop.queue.clear, delay=0) == ([], [])

"""The check records each watched service during a load, and adds their audit."""

import contextlib
import dataclasses
import itertools
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.checks.policy.check import PolicyCheck
from pytest_swarm.cluster.services.service_spec import version_of_tasks
from pytest_swarm.measure.check import EndedLoad
from pytest_swarm.measure.result import MeasureConfig
from pytest_swarm.runtime import clock
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.checks.policy.histories import history, new, old
from tests.unit.pytest_swarm.checks.policy.judging import kill

UNCHANGED = [old("a1")]
KEPT = [old("a1", 20.0), new("b1", 10.0, 11.0, 20.0)]
BROKEN = [old("a1", 15.0), new("b1", 10.0, 11.0, 20.0)]
NODES = [{"ID": "n1", "Description": {"Hostname": "worker"}, "Status": {"State": "ready"}}]


def template(version):
    return {"ContainerSpec": {"Image": version}}


def service_json(version, state=None):
    spec = {"TaskTemplate": template(version), "UpdateConfig": {"Order": "start-first"}}
    return {"Spec": spec, "UpdateStatus": {"State": state}}


class ScriptedService:
    """A service and its observer. A start-first update to version b is in progress from the first poll on."""

    def __init__(self, name, tasks, polled_until=40.0):
        script = [
            dataclasses.replace(each, version=version_of_tasks(template(each.version)))
            for each in history(*tasks).transitions
        ]
        self.name = name
        self.observer = self
        self.transitions = [each for each in script if each.time < 0.0]
        self.polled = 0.0
        self._coming = script[len(self.transitions) :]
        self._polled_until = polled_until

    def inspect(self):
        return service_json("b", "updating")

    @contextlib.contextmanager
    def listen(self, listener):
        self._listener = listener
        yield

    def play(self):
        for time, transitions in itertools.groupby(self._coming, lambda each: each.time):
            self.transitions += transitions
            self.polled = time
            self._listener([])
        self.polled = self._polled_until


@pytest.fixture(autouse=True)
def load_begins_at_zero(monkeypatch):
    monkeypatch.setattr(clock, "now", lambda: 0.0)


def checked(*services, budget="lost=0", nodes=lambda: NODES, operations=(), on_path=("web",)):
    """Run the check through a load of 40 s, which loses a request at 17 s."""
    swarm = SimpleNamespace(api=SimpleNamespace(nodes=nodes), engine=SimpleNamespace(name="swarmd"))
    load = SimpleNamespace(swarm=swarm, config=MeasureConfig("test", Path(), Budget.parse(budget)))
    watched = [SimpleNamespace(name=each.name, service=each, before=service_json("a")) for each in services]
    check = PolicyCheck()
    with check.during_load(load, SimpleNamespace(watched=watched)):
        for service in services:
            service.play()
    phases = split_into_phases(0.0, 40.0, [kill("n8", 1.0, 2.0), *operations])
    ledger = balance([record(1, "refused", at=17.0)], [], phases, 1)
    ended = EndedLoad(
        output=None,
        ledger=ledger,
        ledger_of=None,
        operations=operations,
        audits=Audits(),
        causes=(proofs.found(Cause.ALL_REPLICAS, 1, (), "", losses=ledger.losses),),
        diagnosed=[(None, SimpleNamespace(full_name=name)) for name in on_path],
    )
    return check.after_diagnosis(ended)


def test_the_audit_has_the_measured_service_and_the_others_that_were_updated():
    tasks = {"web": UNCHANGED, "db": UNCHANGED, "api": KEPT, "worker": BROKEN}

    audit = checked(*itertools.starmap(ScriptedService, tasks.items())).audits.policy

    assert [(each.service, each.violation_count) for each in audit.services] == [("web", 0), ("api", 0), ("worker", 1)]


def test_another_service_that_replaced_no_task_may_still_break_or_hide_a_rule():
    added = [new("b2", 10.0, 11.0, None, (14.0, "failed/shutdown"))]
    services = ScriptedService("db", added), ScriptedService("cache", [new("b2", 10.0, 11.0)], polled_until=12.0)

    _, broken, untested = checked(ScriptedService("web", KEPT), *services).audits.policy.services

    assert (broken.violation_count, untested.violation_count, bool(untested.untested)) == (1, 0, True)


@pytest.mark.parametrize(("on_path", "blamed"), [(["web"], {"web": 1}), (["proxy"], {})])
def test_only_a_service_on_the_requests_path_is_blamed_for_their_loss(on_path, blamed):
    ended = checked(ScriptedService("web", BROKEN), on_path=on_path)

    assert {service: len(requests) for service, requests in ended.losses_of_policies.items()} == blamed
    assert [found.cause for found in ended.causes] == [Cause.ALL_REPLICAS]


def test_a_loss_in_the_outages_of_two_services_counts_for_the_first():
    ended = checked(ScriptedService("web", BROKEN), ScriptedService("api", BROKEN), on_path=["web", "api"])

    assert list(ended.losses_of_policies) == ["web"]
    assert [service.violations[0].lost for service in ended.audits.policy.services] == [1, 0]


def test_a_load_without_an_update_has_an_audit_only_if_the_budget_counts_the_replicas():
    counted = checked(ScriptedService("web", UNCHANGED), budget="min_replicas=1", operations=[kill("worker", 12.0)])

    assert counted.audits.metrics()["min_replicas"] == 0
    assert checked(ScriptedService("web", UNCHANGED)).audits.policy is None


def test_a_load_may_begin_while_no_manager_responds():
    def refuse():
        raise ConnectionRefusedError

    assert checked(ScriptedService("web", BROKEN), nodes=refuse).audits.policy.violation_count == 1

"""From the end of a test with faults to its verdict, on a scripted stack: proxy -> web -> db."""

import dataclasses
import itertools
from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.faults import (
    Discrepancy,
    ExpectedLossesAudit,
    NodeOutage,
    RecoveryAspect,
    RecoveryAudit,
)
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.checks.faults import application
from pytest_swarm.checks.faults.problems import FaultsExplainer
from pytest_swarm.measure.failure_causes import tolerated_faults
from pytest_swarm.plugin import recovery
from pytest_swarm.plugin.load import LoadRun
from pytest_swarm.plugin.run import BudgetBroken
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.checks.budgets import SEARCH_FOR_HARM, STRICT_SEARCH
from tests.unit.pytest_swarm.rollouts import STARTED
from tests.unit.pytest_swarm.verdict.releases import UPDATE, release

KILL = Operation.of(OperationKind.FAULT, STARTED + 16, STARTED + 17, subject="n3 killed", killed=("n3",))
PORTS = {"proxy": {80}, "web": {8000}, "worker": set(), "db": {5432}}
CALLERS = {"proxy": [], "web": ["proxy"], "worker": [], "db": ["web", "worker"]}
OUTAGE = (Cause.NODE_DIED, range(160, 200))
UNTIL_THE_END = (Cause.NODE_DIED, range(160, 350))
SURPLUS = Discrepancy(aspect=RecoveryAspect.TASKS, message="web has 4 running tasks", is_surplus=True)
EMPTY = Discrepancy(
    aspect=RecoveryAspect.TASKS, message="web has 2 of 3", service="web", restart_policy="condition: none"
)


class Service:
    is_declared_one_shot = False

    def __init__(self, name, stack):
        self.name = self.id = name
        self.deployment = Fake(stack="")
        self.transitions = [Transition(STARTED - 9, "first", 1, "n3", "running", "running")]
        if name == "db":
            self.transitions.append(Transition(STARTED + 20, "second", 1, "n3", "running", "running"))
        self._stack = stack

    def tasks(self):
        return [{"DesiredState": "running", "Status": {"State": "running"}}]

    def update(self, force):
        self._stack.restarted.append(self.name)


class Run(LoadRun):
    def __init__(self, result, services):
        self._result = result
        self.breach = BudgetBroken() if result.broken else None
        self._with_block = None
        self._measurement = Fake(config=result.config)
        self.service = services["web"]
        self.entrance = services["proxy"]


@dataclasses.dataclass
class Stack:
    patch: pytest.MonkeyPatch
    losses: tuple = (OUTAGE,)
    unexpected: int = 0
    status: int = 500
    cured_by: str = ""
    """The restart that new users need."""
    failing_trials: int = 0
    discrepancies: tuple = ()
    outages: tuple = ()
    budget: Budget = STRICT_SEARCH

    def end_test(self):
        self.restarted = []
        services = {name: Service(name, self) for name in PORTS}
        self.run = Run(self._result(), services)
        connections = Fake(
            ports_of=lambda service: PORTS[service.name], reach=lambda service: bool(PORTS[service.name])
        )
        connections.callers_of = lambda service: [{"ServiceID": name} for name in CALLERS[service.name]]
        self.patch.setattr(application, "RecentConnections", lambda _: connections)
        self.patch.setattr(application, "time", Fake(monotonic=itertools.count(0, 5).__next__))
        self.patch.setattr(application.ApplicationCheck, "_send_requests", self._requests)
        audit = RecoveryAudit(seconds=9, discrepancies=self.discrepancies)
        self.patch.setattr(recovery, "check_recovery", lambda *_, **__: audit)
        cluster = Fake(operations=[], services=list(services.values()), progress=Progress(None))
        check = recovery.RecoveryAfterTest(None, cluster, lambda: [self.run], lambda: self.budget, ("", 0))
        cluster.operations.append(KILL)
        error = self.run.breach
        if error:
            check.after_failure(error)
            check.after_pass()  # as for a cause that the search accepts
        else:
            try:
                check.after_pass()
            except BudgetBroken as raised:
                error = raised
        assert (error is not None) == bool(self.run.broken)
        assert check.has_failed == any(verdict.key == "unrecovered" for verdict in self.run.broken)
        assert len(self.run.broken) == len({verdict.key for verdict in self.run.broken})
        self.problems = [problem for problem in problems_of(self.run.result) if not problem.is_allowed]
        self.titles = [problem.title for problem in self.problems]
        self.broken = {verdict.key: verdict.seen for verdict in self.run.broken}
        return self

    def _result(self):
        expected = ExpectedLossesAudit(expected={}, unexpected=self.unexpected, outages=self.outages)
        result = release(Audits(expected_losses=expected), *self.losses, operations=(UPDATE, KILL))
        for entry in result.ledger.losses:
            entry.record.status = self.status
        expected = frozenset(entry.record.request_id for entry in result.ledger.losses[self.unexpected :])
        config = dataclasses.replace(result.config, budget=self.budget, explainers=[FaultsExplainer()])
        judged = self.budget.judge(result.ledger, result.audits.metrics(), has_fault=True)
        verdicts = tuple(verdict for verdict in judged if verdict.key != "unrecovered")  # the check defers it
        settings = dataclasses.replace(result.settings, cookies=True)
        return dataclasses.replace(
            result, config=config, verdicts=verdicts, settings=settings, expected_losses=expected
        )

    def _requests(self):
        self.failing_trials -= 1
        fails = self.failing_trials >= 0 or (self.cured_by and self.cured_by not in self.restarted)
        success = self.run.result.ledger.entries[0].record
        return [success, success.altered(request_class="http-error", status=500) if fails else success]


@pytest.fixture
def stack(monkeypatch):
    return lambda **script: Stack(monkeypatch, **script).end_test()


@pytest.mark.parametrize("failing_trials", [0, 3], ids=["at once", "after a backoff"])
def test_an_application_that_reconnects_has_recovered(stack, failing_trials):
    ended = stack(failing_trials=failing_trials)

    assert (ended.broken, ended.restarted) == ({}, [])
    assert "the requests work again" in ended.run.result.audits.recovery.headline


@pytest.mark.parametrize("unexpected", [0, 190], ids=["its losses were expected", "the load has failed"])
def test_the_restart_that_cures_a_lasting_failure_names_its_service(stack, unexpected):
    ended = stack(cured_by="web", losses=(UNTIL_THE_END,), unexpected=unexpected)

    assert ended.restarted == ["proxy", "web"]
    assert ended.titles == ["Requests to web fail after db has restarted, until web is restarted too"]
    assert (ended.broken["unrecovered"], ended.problems[0].lost) == (1, unexpected)


def test_without_a_cure_no_cause_is_named_and_no_store_is_restarted(stack):
    ended = stack(cured_by="db")

    assert ended.restarted == ["proxy", "web"]
    assert [problem.code for problem in ended.problems] == ["still-failing"]


@pytest.mark.parametrize(
    ("losses", "status", "code"),
    [
        (range(160, 350), 419, "sessions-lost"),
        (range(160, 350), 500, "rejected-by-application"),
        (range(160, 280), 419, "rejected-by-application"),
        (range(150, 350), 419, "rejected-by-application"),
    ],
    ids=["rejected since the restart", "an outage", "they signed in again", "rejected before it too"],
)
def test_a_store_has_lost_the_sessions_only_if_earlier_users_stay_rejected(stack, losses, status, code):
    ended = stack(losses=((Cause.REJECTED, losses),), unexpected=len(losses), status=status)

    assert ([problem.code for problem in ended.problems], ended.restarted) == ([code], [])


@pytest.mark.parametrize("budget", [SEARCH_FOR_HARM, Budget()], ids=["search", "no marker"])
def test_an_empty_slot_is_the_fault_of_its_restart_policy(stack, budget):
    ended = stack(discrepancies=(EMPTY,), budget=budget)

    assert ended.titles == ["A task of web is not replaced, because its restart_policy has condition: none"]


def test_a_surplus_task_names_the_setting_with_which_it_only_warns(stack):
    assert "Without --swarm-search-fail-on=any" in stack(discrepancies=(SURPLUS,)).problems[0].fix
    assert "--swarm-search-fail-on" not in stack(discrepancies=(SURPLUS, EMPTY)).run.explain()

    ended = stack(discrepancies=(SURPLUS,), budget=SEARCH_FOR_HARM)

    assert ended.broken == {}
    assert "warning: after the faults, web has 4 running tasks" in ended.run.explain()
    assert tolerated_faults(ended.run.result) == {"a surplus task remained after the faults": SURPLUS.message}


@pytest.mark.parametrize(("budget", "broken"), [(Budget(), {}), (Budget.parse("unrecovered=0"), {"unrecovered": 1})])
def test_a_surplus_task_fails_a_test_only_if_it_names_the_key(stack, budget, broken):
    assert stack(discrepancies=(SURPLUS,), budget=budget).broken == broken


@pytest.mark.parametrize(
    ("replicas", "confined_by", "title"),
    [
        (
            3,
            "the volume files",
            "All replicas of web stop with the node n3, because the volume files keeps them there",
        ),
        (1, "the volume files", "The service web is down while n3 is drained, because the volume files keeps it there"),
        (1, "", "The service web had no task after the test drained n3"),
    ],
)
def test_an_avoidable_outage_gets_its_losses(stack, replicas, confined_by, title):
    times = {"since": STARTED + 16, "until": STARTED + 21}
    outage = NodeOutage(service="web", node="n3", replicas=replicas, confined_by=confined_by, disturbance="", **times)

    ended = stack(outages=(outage,), unexpected=40)

    assert (ended.titles, ended.problems[0].lost, ended.broken) == ([title], 40, {"unexpected_losses": 40})


@pytest.mark.parametrize("budget", [SEARCH_FOR_HARM, Budget()], ids=["search", "no marker"])
def test_a_surplus_task_excuses_no_other_fault(stack, budget):
    assert "unrecovered" in stack(discrepancies=(SURPLUS, EMPTY), budget=budget).broken

"""The verdict on the budget key `abandoned`, which is added after the load."""

import dataclasses

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.rehearsal import RehearsalAudit
from pytest_swarm.analysis.audits.release.release import ReleaseAudit
from pytest_swarm.analysis.audits.shutdown import Exemption, ShutdownAudit, ShutdownFault, TaskStop
from pytest_swarm.analysis.budget import Budget, Verdict
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.shutdown.check import ShutdownCheck, add_audit
from pytest_swarm.measure.result import Observation
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.rollouts import books, load_run
from tests.unit.pytest_swarm.verdicts import conclusion_of

RUN = load_run(books(10)[0], [])
OF_RELEASE = Audits(release=ReleaseAudit())


def judged(audit, audits, budget="abandoned=0"):
    config = dataclasses.replace(RUN.config, budget=Budget.parse(budget))
    return add_audit(dataclasses.replace(RUN, config=config, audits=audits), audit)


@pytest.mark.parametrize(
    ("fields", "audits", "seen"),
    [
        ({"abandoned": 2}, Audits(), [2]),
        ({}, OF_RELEASE, [0]),
        ({"not_tested": "it did not start"}, OF_RELEASE, [None]),
        ({"not_tested": "it did not start"}, Audits(rehearsal=RehearsalAudit()), [None]),
        ({"not_tested": Exemption.UNCHANGED}, Audits(), [None]),
        ({"not_tested": Exemption.UNCHANGED}, OF_RELEASE, []),
        ({"not_tested": Exemption.REHEARSED, "abandoned": 1}, OF_RELEASE, [1]),
        ({"not_tested": Exemption.DOWNTIME_ACCEPTED}, Audits(), []),
    ],
)
def test_a_shutdown_that_was_not_tested_fails_unless_it_is_exempt(fields, audits, seen):
    audit = ShutdownAudit(service="web", **fields)

    result = judged(audit, audits)

    assert result.verdicts == (*RUN.verdicts, *(Verdict("abandoned", 0, each, audit.not_tested) for each in seen))
    assert result.audits.shutdown == audit


def test_the_requests_that_a_rehearsal_has_lost_count_too(monkeypatch):
    monkeypatch.setattr(RehearsalAudit, "metrics", lambda _: {"abandoned": 3})

    result = judged(ShutdownAudit(service="web", abandoned=2), Audits(rehearsal=RehearsalAudit()))

    assert [verdict.seen for verdict in result.broken] == [5]


def test_without_a_fault_or_an_audit_there_is_no_verdict():
    assert judged(ShutdownAudit(service="web", abandoned=2), Audits(), "lost=0").verdicts == RUN.verdicts
    assert judged(None, Audits()).verdicts == RUN.verdicts


def faulty(image="shop:2", *, is_certain=True):
    fault = ShutdownFault(code="exits-at-once", title="it exits", seen="", cost="", fix="Wait.", is_certain=is_certain)
    stop = TaskStop(
        signal="SIGTERM", exit_seconds=0.1, exit_code=0, was_killed=False, abandoned=2, completed=0, rejected=0
    )
    return ShutdownAudit(service="web", image=image, abandoned=2, fault=fault, stops=(stop,))


def test_a_certain_fault_fails_by_default():
    result = judged(faulty(), Audits(), "lost=0")

    (problem,) = problems_of(result)
    assert (result.status, problem.code) == ("over-budget", "exits-at-once")
    assert problem.accepted_by == '@pytest.mark.loss_budget(abandoned="any")'


@pytest.mark.parametrize(
    ("audit", "budget"),
    [
        pytest.param(faulty(), "abandoned=any", id="accepted"),
        pytest.param(faulty(is_certain=False), "lost=0", id="uncertain"),
        pytest.param(faulty("docker-swarm-test:2"), "lost=0", id="the sample"),
    ],
)
def test_another_fault_only_warns_unless_the_key_has_a_limit(audit, budget):
    result = judged(audit, Audits(), budget)

    assert (result.status, problems_of(result)) == ("passed", [])
    assert "it exits (2 abandoned" in conclusion_of(result).warnings[0]
    assert judged(audit, Audits()).broken == [Verdict("abandoned", 0, 2)]


@pytest.mark.parametrize("image", ["docker-swarm-test-shop:2", "team/docker-swarm-test:2"])
def test_an_image_with_a_similar_name_is_not_the_sample(image):
    assert judged(faulty(image), Audits(), "lost=0").status == "over-budget"


def test_the_sample_excuses_no_other_service():
    audit = structs.replace(faulty("docker-swarm-test:2"), others=(structs.replace(faulty(), service="api"),))

    assert judged(audit, Audits(), "lost=0").status == "over-budget"


def test_the_check_is_on_and_defers_its_key():
    check = ShutdownCheck()
    observed = Observation(LoadSettings(), RUN.ledger, (), None, deferred_keys=("unrecovered",))

    assert check.is_turned_off is False
    assert check.before_verdict(observed, RUN.config).deferred_keys == ("unrecovered", "abandoned")

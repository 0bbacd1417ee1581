"""The verdict of a release marks the problems that its old version has too."""

from dataclasses import replace

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.release import VersionNames
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.checks.shutdown.test_same_stop import AUDIT, FAULT
from tests.unit.pytest_swarm.verdict.releases import RELEASE, release
from tests.unit.pytest_swarm.verdicts import conclusion_of, evidence

FROM_MAIN = structs.replace(RELEASE, names=VersionNames("main", "the working tree"))


def with_old_loss(cause, audits, **settings):
    run = release(audits, (cause, range(160, 165)), **settings)
    return replace(run, inferred=(proofs.revised(run.inferred[0], preexisting="the same policy", full_name="web"),))


def test_a_preexisting_loss_names_the_ref_and_its_evidence_and_still_fails():
    (problem,) = problems_of(with_old_loss(Cause.ONE_REPLICA, Audits(release=FROM_MAIN)))

    assert problem.heading.endswith("(5 requests lost); already in main")
    assert (evidence(problem, "origin"), problem.is_allowed) == (["the same policy"], False)


def test_a_change_that_is_no_release_has_no_old_version():
    run = with_old_loss(Cause.ONE_REPLICA, Audits())

    (problem,) = problems_of(replace(run, audits=Audits()))

    assert (problem.already_in, evidence(problem, "origin")) == ("", [])


def test_the_downtime_of_a_failed_update_is_not_preexisting():
    (problem,) = problems_of(with_old_loss(Cause.ONE_REPLICA, Audits(), failure="paused"))

    assert (problem.lost, problem.already_in) == (5, "")


@pytest.mark.parametrize(
    ("service", "fields", "is_restart", "already_in"),
    [
        ("shop_web", {}, False, ""),
        ("shop_web", {"is_in_old": True}, False, "main"),
        ("shop_web", {}, True, "main"),
        ("shop_proxy", {}, False, "main"),
        ("shop_proxy", {"changed": "the old version shuts down correctly"}, False, ""),
    ],
)
def test_a_shutdown_fault_is_marked_as_a_problem_and_as_a_warning(service, fields, is_restart, already_in):
    shutdown = structs.replace(AUDIT, service=service, fault=structs.replace(FAULT, **fields))
    audits = Audits(release=structs.replace(FROM_MAIN, is_restart=is_restart), shutdown=shutdown)

    (problem,) = problems_of(release(audits, budget="abandoned=0"))

    assert problem.already_in == already_in
    assert ("already in main" in conclusion_of(release(audits, budget="abandoned=any")).warnings[0]) == bool(already_in)


def test_a_problem_is_marked_only_if_all_its_symptoms_are_preexisting():
    shutdown = structs.replace(AUDIT, fault=structs.replace(FAULT, is_in_old=True))
    run = with_old_loss(Cause.STOPPED_BUSY, Audits(shutdown=shutdown), budget="abandoned=0")

    assert [problem.already_in for problem in problems_of(run)] == ["the old version"]
    run = replace(run, inferred=(proofs.revised(run.inferred[0], preexisting=""),))
    assert [problem.already_in for problem in problems_of(run)] == [""]

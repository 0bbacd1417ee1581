"""A release is safe only with each piece of evidence."""

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import OF_A_RELEASE, Combination
from pytest_swarm.analysis.audits.release.proof import Exercised
from pytest_swarm.analysis.audits.release.release import (
    MigrationRun,
    ReleaseAudit,
    ReleasedService,
    SameCode,
    SkippedMigration,
)
from pytest_swarm.analysis.audits.release.skew import SkewAudit
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of

WEB = ReleasedService("web", "shop:1", "shop:2", is_healthy=True)


@pytest.mark.parametrize(
    ("release", "exercised", "codes"),
    [
        ({}, {"tests": 3, "tests_judged": 2, "reached": {Combination.NEW: True}}, []),
        ({"same_code": (SameCode("web"),)}, {}, ["same-image"]),
        ({"same_code": (SameCode("web"),), "migrations": (MigrationRun("migrate", "sql:2", False, 1),)}, {}, []),
        ({"same_code": (SameCode("web", "/app/src"),)}, {}, ["code-hidden"]),
        ({"skipped_migrations": (SkippedMigration("migrate", "has 0 replicas"),)}, {}, ["migration-skipped"]),
        ({"services": (ReleasedService("web", "shop:1", "shop:2", is_healthy=False),)}, {}, ["health-unknown"]),
        ({}, {"reached": {Combination.OLD: True, Combination.NEW: False}}, ["not-reached"]),
        ({}, {"tests": 3, "tests_judged": 1}, ["tests-not-judged"]),
    ],
)
def test_missing_evidence_makes_both_steps_unproven(release, exercised, codes):
    skew = SkewAudit(
        old="shop:1", new="shop:2", methods=(), combinations=OF_A_RELEASE, exercised=Exercised(**exercised)
    )
    audits = Audits(release=ReleaseAudit(**{"services": (WEB,), **release}), skew=skew)

    assert [each.code for each in audits.doubts()] == codes
    assert all(": " in str(each) for each in audits.doubts())
    assert set(conclusion_of(audited(audits)).safety.values()) == {"unproven" if codes else "safe"}


def test_a_pass_names_the_services_that_it_has_not_tested():
    services = (WEB, ReleasedService("api", "api:1", "api:2", was_reached=False))
    skew = SkewAudit(old="shop:1", new="shop:2", methods=(), combinations=OF_A_RELEASE)
    audits = Audits(release=ReleaseAudit(services=services, same_code=(SameCode("web"),)), skew=skew)

    same, unreached = conclusion_of(audited(audits)).warnings

    assert ("web have the same image" in same, "api received no request" in unreached) == (True, True)

"""The first failing combination, and how it fails, decide which fix the verdict advises."""

import pytest

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.judging.evidence import Occurrence, SkewSymptom, SymptomKind, VersionAge
from pytest_swarm.checks.release.judging.skew_diagnosis import diagnose, problems_of
from pytest_swarm.checks.release.plan import Layout


@pytest.mark.parametrize(
    ("evidence", "passing", "cause"),
    [
        (Occurrence(status=500), [], SkewCause.MIGRATION),
        (Occurrence(status=500), [Combination.OLD_RESTARTED], SkewCause.CACHED_SCHEMA),
        (Occurrence(status=302), [], SkewCause.SCHEMA_REFUSED),
        (Occurrence(status=302), [Combination.OLD_RESTARTED], SkewCause.SCHEMA_REFUSED),
        (Occurrence(status=302, is_signed_out=True), [], SkewCause.MIGRATION),
    ],
)
def test_a_failure_of_the_old_version_after_the_migration(evidence, passing, cause):
    layout = Layout(old="shop:1", new="shop:2", has_migration=True)
    assert diagnose({Combination.OLD: evidence}, passing, layout) is cause


LAYOUT = Layout("shop:1", "shop:2", has_migration=True, workers=("worker",))


@pytest.mark.parametrize(
    ("evidence", "cause"),
    [
        (Occurrence(status=500), SkewCause.NEW_VERSION),
        (Occurrence(status=422), SkewCause.CHANGED_REQUEST),
        (Occurrence(), SkewCause.CHANGED_RESPONSE),
        (Occurrence(status=401, is_signed_out=True, is_login=True), SkewCause.OLD_PASSWORDS),
        (Occurrence(status=401, age=VersionAge.NEW, is_signed_out=True, is_of_old_data=True), SkewCause.OLD_SESSIONS),
    ],
)
def test_a_failure_of_the_new_version_alone(evidence, cause):
    assert diagnose({Combination.NEW: evidence}, [], LAYOUT) is cause


@pytest.mark.parametrize(
    ("combinations", "logger", "cause", "outlasts_rollback"),
    [
        ("new updated old-web", VersionAge.OLD, "services", True),
        ("new", None, "services", True),
        ("old-web", VersionAge.NEW, "services", False),
        ("both-workers old-web", VersionAge.NEW, "services", False),
        ("both-workers updated old-web rolled-back", None, "workers", False),
        ("old-writes alternating-old updated", None, "old-data", False),
        ("new-writes updated", None, "new-data", True),
    ],
)
def test_later_combinations_inherit_the_damage(combinations, logger, cause, outlasts_rollback):
    failing = [Combination(each) for each in combinations.split()]
    failures = {SkewSymptom(SymptomKind.TEST, "test_job"): dict.fromkeys(failing, Occurrence())}
    if logger:
        failures[SkewSymptom(SymptomKind.LOG, "TypeError")] = {failing[0]: Occurrence(age=logger, service="worker")}

    (problem,) = problems_of(failures, lambda _: set(Combination) - set(failing), LAYOUT)

    assert (problem.cause, problem.outlasts_rollback) == (cause, outlasts_rollback)

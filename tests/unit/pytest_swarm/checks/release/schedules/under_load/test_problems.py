"""What the sweeps contribute to a verdict and to its budget."""

import dataclasses

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.replay import MissingAsset
from pytest_swarm.analysis.audits.release.schema import SchemaAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import (
    GrowingQueue,
    MixedServices,
    ServiceError,
    SweepAudit,
    SweepProblem,
    SweptTask,
    TaskFailure,
    Visitor,
)
from pytest_swarm.analysis.causes.advice import VERSION_SKEW_CAUSES, Cause
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.conclusion import verdict_of
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.verdict.releases import DROPPED, MISSING, logged, release

GRANTS = TaskFailure(task="Agent.list", visitor=Visitor.NEW, route="GET /grants", status=500, detail="returns 500")
SCRIPT = MissingAsset(path="/app.js", status=404)


def problem(cause, state, *failures, version="", line=""):
    errors = (ServiceError(service="web", version=version, line=line, states=(state,)),) if line else ()
    return SweepProblem(
        cause=cause, message=cause, fix="fix it", version=version, states=(state,), failures=failures, errors=errors
    )


def swept(*losses, budget="lost=0", schema=None, **fields):
    audit = SweepAudit(**{"states": (State.OLD, State.NEW), **fields})
    return release(Audits(sweeps=audit, schema=schema), *losses, budget=budget)


def test_the_losses_of_a_route_that_fails_in_a_steady_state_belong_to_it():
    found = problem("new-version", State.NEW, GRANTS, version="new")

    (only,) = verdict_of(swept((Cause.OWN_FAILURE, range(160, 170)), problems=(found,)), KEYWORDS)[1]

    assert (only.code, only.lost) == ("new-version", 10)
    assert [evidence.text for evidence in only.evidence] == [
        "GET /grants returns 500",
        "on the new version",
        "Locust's Agent.list, for new users",
    ]


def test_a_cause_that_the_load_finds_too_keeps_its_code():
    found = problem("migration", State.MIGRATED, GRANTS, version="old")

    (only,) = verdict_of(swept((Cause.OLD_VERSION_MIGRATED, range(160, 170)), problems=(found,)), KEYWORDS)[1]

    assert (only.code, only.lost) == ("old-version-failed-after-migration", 10)


@pytest.mark.parametrize("cause", sorted(VERSION_SKEW_CAUSES, key=str))
def test_any_version_skew_of_the_load_gets_a_verdict_beside_the_sweeps(cause):
    (only,) = verdict_of(swept((cause, range(160, 170))), KEYWORDS)[1]

    assert (only.code, only.lost) == (cause.code, 10)


def test_a_failed_rollback_keeps_its_code():
    found = problem("new-data", State.ROLLED_BACK, GRANTS, version="old")

    (only,) = verdict_of(swept((Cause.NO_WAY_BACK, range(160, 170)), problems=(found,)), KEYWORDS)[1]

    assert (only.code, only.lost) == ("rollback-failed", 10)


def test_other_losses_keep_their_own_cause():
    found = problem("new-version", State.NEW, GRANTS, version="new")

    problems = verdict_of(swept((Cause.ONE_REPLICA, range(160, 170)), problems=(found,)), KEYWORDS)[1]

    assert [(each.code, each.lost) for each in problems] == [("new-version", 0), (Cause.ONE_REPLICA.code, 10)]


def test_a_logged_error_names_the_schema_change():
    found = problem("migration", State.MIGRATED, GRANTS, version="old", line=MISSING)

    run = swept(problems=(found,), schema=SchemaAudit(compared=("db",), changes=(DROPPED,)))

    assert verdict_of(run, KEYWORDS)[1][0].title.startswith("The migration drops grants.legacy_code")
    assert [limit.key for limit in run.broken] == ["routes_failed"]


@pytest.mark.parametrize(
    ("fields", "key"),
    [
        ({"problems": (problem("services", State.OLD_WEB, line="TypeError: a"),)}, "errors_logged"),
        ({"stalled_queues": (GrowingQueue(service="redis", name="a", waiting=3, state=State.NEW),)}, "queues_stalled"),
        ({"missing_assets": (SCRIPT,), "fails_on_assets": True}, "assets_missing"),
    ],
)
def test_each_symptom_fails_unless_its_key_allows_it(fields, key):
    run = swept(**fields)

    assert [limit.key.partition(".")[0] for limit in run.broken] == [key]
    assert len(verdict_of(run, KEYWORDS)[1]) == 1
    assert swept(budget=f"lost=0,{key}=1", **fields).status == "passed"


@pytest.mark.parametrize(("failures", "blames_proxy"), [((), False), ((GRANTS,), True)])
def test_a_failed_job_is_no_failure_of_the_servers_that_sent_it(failures, blames_proxy):
    mixes = {
        State.OLD_WEB: MixedServices(("worker",), ("app",), is_subject_new=True),
        State.OLD_CALLEES: MixedServices(("nginx",), ("app",), is_subject_new=True),
    }
    error = ServiceError(service="worker", version="new", line="TypeError", states=tuple(mixes), is_of_job=True)
    found = SweepProblem(cause="services", message="", fix="", states=tuple(mixes), failures=failures, errors=(error,))

    (only,) = verdict_of(swept(problems=(found,), mixes=mixes), KEYWORDS)[1]

    assert only.title.startswith("The new worker fails with the old app")
    assert ("nginx fails" in only.title) == blames_proxy


def test_a_missing_asset_is_a_warning_by_default():
    conclusion, problems = verdict_of(swept(missing_assets=(SCRIPT,)), KEYWORDS)

    assert (conclusion.result, problems) == ("passed", [])
    assert "GET /app.js, 404; assets=True makes this a failure" in conclusion.warnings[0]


def test_the_verdict_says_what_was_covered_and_what_was_not():
    tasks = [SweptTask(name=name, cells={}) for name in ("Agent.on_start", "Agent.list")]
    tasks.append(SweptTask(name="Agent.idle", cells={}, not_judged="no request was sent"))
    run = swept(tasks=tuple(tasks), untested={State.OLD_WEB: "a copy has exited"})

    assert verdict_of(run, KEYWORDS)[0].totals.endswith("Ran 1 of 2 Locust tasks in 2 states of the release.")
    assert list(map(str, run.audits.sweeps.findings())) == [
        "the Locust tasks were not swept on the old web service beside the new version: a copy has exited",
        "the sweeps did not test Agent.idle: no request was sent",
    ]


def test_the_grid_shows_a_state_in_which_only_a_job_failed():
    mixed = (State.OLD_WORKERS,)
    error = ServiceError(service="worker", version="old", line="TypeError", states=mixed)
    problem = SweepProblem(cause="services", message="", fix="", states=mixed, errors=(error,))

    audit = SweepAudit(states=(State.NEW, *mixed), problems=(problem,))

    assert audit.background_cells() == {State.NEW: "passed", State.OLD_WORKERS: "failed"}


@pytest.mark.parametrize(("status", "code"), [(502, "stale-upstream"), (500, "old-data")])
def test_gateway_errors_of_a_sweep_belong_to_the_stale_route_that_the_load_shows(status, code):
    found = problem("old-data", State.NEW, structs.replace(GRANTS, status=status), version="new")
    if status == 502:
        found = structs.replace(found, message=SkewCause.UNKNOWN)
    run = swept((Cause.PROXY, range(160, 170)), problems=(found,))
    for entry in run.ledger.losses:
        entry.record.status = status

    (only,) = verdict_of(run, KEYWORDS)[1]

    assert (only.code, only.lost) == (code, 10)


@pytest.mark.parametrize("cause", [Cause.OWN_FAILURE, Cause.UNEXPLAINED, Cause.HANGS])
@pytest.mark.parametrize("failures", [(), (structs.replace(GRANTS, route="GET /export"),)])
@pytest.mark.parametrize(("line", "lost"), [("IndexError: a", [10]), ("KeyError: b", [0, 10])])
def test_losses_without_a_cause_belong_to_the_problem_with_their_exception(cause, failures, line, lost):
    found = problem("new-version", State.NEW, *failures, version="new", line="IndexError: a")

    run = logged(swept((cause, range(160, 170)), problems=(found,)), line, "shop:2")

    assert [each.lost for each in verdict_of(run, KEYWORDS)[1]] == lost


@pytest.mark.parametrize(("rests_on_timing", "lost"), [(True, [10]), (False, [0, 10])])
def test_a_shared_exception_outweighs_a_cause_that_only_timing_suggests(rests_on_timing, lost):
    found = problem("new-version", State.NEW, structs.replace(GRANTS, route="GET /"), version="new", line="KeyError: a")
    run = logged(swept((Cause.HEALTHY_TOO_EARLY, range(160, 170)), problems=(found,)), "KeyError: a", "shop:2")
    evidence = (("tasks", "task 2 starting for 3.5 s"),)
    cause = proofs.revised(run.inferred[0], rests_on_timing=rests_on_timing, evidence=evidence)

    problems = verdict_of(dataclasses.replace(run, inferred=(cause,)), KEYWORDS)[1]

    assert [each.lost for each in problems] == lost
    assert not any("starting" in each.text for each in problems[0].evidence)


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("pq: cached plan must not change result type", SkewCause.CACHED_SCHEMA),
        ('sql: Scan error on column "note": converting NULL to string is unsupported', SkewCause.NULL_IN_ROWS),
    ],
)
def test_a_known_error_gets_the_catalogues_fix_from_a_sweep_and_from_the_load(line, cause):
    found = structs.replace(problem("migration", State.MIGRATED, GRANTS, line=line), message=SkewCause.MIGRATION)
    of_load = logged(release(Audits(), (Cause.OLD_VERSION_MIGRATED, range(100, 170))), line)

    for run, code in ((swept(problems=(found,)), "migration"), (of_load, "old-version-failed-after-migration")):
        (only,) = verdict_of(run, KEYWORDS)[1]
        assert (only.code, only.fix.lower()) == (code, f"{cause.fix.lower()}.")


def test_a_known_error_is_one_problem_whichever_users_meet_it():
    error = 'Scan error on column "note": converting NULL to string is unsupported'
    export = structs.replace(GRANTS, route="GET /export")
    of_users = problem("old-data", State.NEW, GRANTS, version="new", line=f"list orders: {error}")
    of_pages = problem("new-version", State.OLD_TO_NEW, export, version="new", line=f"get order: {error}")
    found = (
        structs.replace(of_users, message=SkewCause.OLD_USERS),
        structs.replace(of_pages, message=SkewCause.OLD_PAGE),
    )

    (only,) = verdict_of(swept(problems=found), KEYWORDS)[1]

    assert "NULL" in only.title
    assert sum(evidence.label == "fails" for evidence in only.evidence) == 2


@pytest.mark.parametrize(("line", "count"), [("KeyError: 7", 1), (MISSING, 2)])
def test_deleted_rows_are_one_problem_unless_the_schema_breaks_the_old_version_too(line, count):
    export = structs.replace(GRANTS, route="GET /export", status=404)
    lost = structs.replace(problem("data-lost", State.MIGRATED, export), message=SkewCause.DATA_LOST)
    broken = problem("migration", State.MIGRATED, GRANTS, version="old", line=line)

    run = swept(problems=(lost, structs.replace(broken, message=SkewCause.MIGRATION)))

    assert [each.code for each in verdict_of(run, KEYWORDS)[1]] == ["data-lost", "migration"][:count]

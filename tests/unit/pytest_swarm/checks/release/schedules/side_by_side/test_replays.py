"""A recording is replayed against both versions of a shop on the loopback."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import OF_A_RELEASE, Combination, Outcome
from pytest_swarm.analysis.audits.release.replay import ReplayAudit
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.plan import Choices, Layout
from pytest_swarm.checks.release.probes.replay.explorer import Scope
from pytest_swarm.checks.release.probes.replay.recording import NothingRecorded, Recorder
from pytest_swarm.checks.release.schedules.side_by_side.control import Visit, recording
from pytest_swarm.checks.release.stages.stages import Stages
from pytest_swarm.plugin.markers import COMBINATIONS, CONTROL
from pytest_swarm.stack.client.versions import CopyFailed, Version
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.checks.release.probes.replay.shop import NOT_NULL, PASSWORD, Database, running, visit
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.loopback import WORKLOAD, Loopback, check_release
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of, evidence, figures

Check = Callable[..., tuple[Audits, LoadSettings, Database]]
WITHOUT_OTHER_SERVICES = [
    each for each in OF_A_RELEASE if each not in ("new-web", "both-workers", "updated", "old-web")
]


@pytest.fixture
def check() -> Check:
    def run(*faults: str, allow_writes: bool = True, logs_in: bool = True, has_overlap: bool = True) -> Any:
        database = Database(set(faults))

        def start(version: int, is_copy: bool) -> Version:
            if is_copy and (
                "exclusive lock" in faults or ("no restart" in faults and database.is_migrated and version == 1)
            ):
                raise CopyFailed("unknown revision", has_exited=True)
            return servers.enter_context(running(database, version))

        with contextlib.ExitStack() as servers:
            layout = Layout("shop:1", "shop:2", has_migration=True, has_overlap=has_overlap, is_disposable=True)
            stages = Stages(Loopback(layout, start, database.log, lambda _: setattr(database, "is_migrated", True)))
            with recording(stages, WORKLOAD, recorder := Recorder(Scope(allow_writes))) as base_url:
                visit(base_url, logs_in=logs_in)
            audits, workload = check_release(stages, Visit(recorder, 0.0), Choices(rollback=True))
        return audits, workload, database

    return run


def failures(audit: ReplayAudit) -> set[tuple[str, str]]:
    return {(f"{each.method} {each.route}", each.combination.value) for each in audit.failures}


def codes(audit: ReplayAudit) -> list[str]:
    return [each.code for each in audit.findings()]


def test_a_safe_release_passes_on_all_routes_that_repeat(check: Check) -> None:
    audits, workload, _ = check()
    audit = audits.replay

    assert audit.combinations == WITHOUT_OTHER_SERVICES
    assert (problems_of(audited(audits)), codes(audit), audit.is_logged_in) == ([], [], True)
    assert figures(Audits(replay=audit)) == {"routes_failed": 0, "assets_missing": 0}
    assert {outcome for row in audit.routes for outcome in row.cells.values()} == {Outcome.PASSED}
    # These need a new session, the id of a new order, and a user name that is not taken.
    assert {"/orders/*/delete", "/users", "/users/bob", "/logout"} <= {row.route for row in audit.routes}
    assert [(each.route, each.reason) for each in audit.excluded] == [
        ("/coupon", "returns 410 instead of 302 to /orders")
    ]
    load = [(each.method, each.name) for each in workload.routes]
    assert {each for each in load if each[0] == "POST"} == {("POST", "/orders")}
    assert (load.count(("POST", "/orders")), ("GET", "/orders/*") in load) == (1, True)


@pytest.mark.integration
def test_a_write_that_the_old_version_cannot_make_is_named_with_its_exception(check: Check) -> None:
    audits, workload, database = check("required column")
    audit = audits.replay

    alternating = {each for each in failures(audit) if each[1].startswith("alternating")}
    assert len(alternating) == 1
    on_old = ("old", "old-writes", "old-restarted", "rolled-back")
    assert failures(audit) - alternating == {("POST /orders", each) for each in on_old}
    (problem,) = problems_of(audited(audits))
    assert (len(audit.routes), evidence(problem, "fails")) == (9, ["POST /orders returns 500 instead of 201"])
    assert evidence(problem, "when")[0].startswith("on old after the migration")
    assert [each.partition(": ")[2] for each in evidence(problem, "log")] == [f"{NOT_NULL}: (private-item, *)"]
    assert audit.causes() == {("POST", "/orders", 500): Cause.OLD_VERSION_MIGRATED}
    (read,) = (row for row in audit.routes if row.route == "/orders/*")
    assert read.cells[Combination.OLD] is Outcome.SKIPPED
    shown = json.dumps(msgspec.to_builtins([audit, problem])) + repr(workload)
    assert not [each for each in (PASSWORD, *database.sessions) if each in shown]


def test_the_old_version_reads_what_the_new_one_wrote(check: Check) -> None:
    audits, *_ = check("new format")
    audit = audits.replay

    assert {each for each in failures(audit) if "alternating" not in each[1]} == {("GET /orders/*", "new-writes")}
    assert audit.failures[0].exception == "ValueError: unknown format of private-item"
    assert (audit.failures[0].version, audit.failures[0].after) == ("shop:1", "POST /orders")


@pytest.mark.integration
def test_a_route_that_fails_beside_a_second_task_is_a_failure(check: Check) -> None:
    audits, *_ = check("second task")
    audit = audits.replay

    (problem,) = problems_of(audited(audits))
    assert (len(audit.routes), evidence(problem, "fails")) == (9, ["GET /orders/* returns 500 instead of 200"])
    assert evidence(problem, "when")[0].startswith("on a second task of old")
    assert [each.partition(": ")[2] for each in evidence(problem, "log")] == ["OperationalError: database is locked"]


def test_a_route_that_no_copy_can_serve_is_named_and_sent_to_the_updated_stack(check: Check) -> None:
    audits, *_ = check("second task", has_overlap=False)
    audit = audits.replay

    assert "not-on-copies" in codes(audit)
    assert ("GET /orders/*", "updated") in failures(audit)
    assert Combination.SECOND_TASK not in audit.combinations


@pytest.mark.integration
def test_an_old_version_that_cannot_start_again_fails_all_routes(check: Check) -> None:
    audits, *_ = check("no restart")
    audit = audits.replay

    (problem,) = problems_of(audited(audits))
    assert problem.title.startswith("The old version cannot start again")
    assert evidence(problem, "log") == ["old: unknown revision"]
    assert figures(Audits(replay=audit))["routes_failed"] == len(audit.routes)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("fault", "response"),
    [
        ("renamed script", "404"),
        pytest.param("fallback page", "200 with another type of content", marks=pytest.mark.weekly),
    ],
)
def test_a_script_that_the_new_version_lacks_has_its_own_limit(check: Check, fault: str, response: str) -> None:
    audits, *_ = check(fault)
    audit = audits.replay

    (problem,) = problems_of(audited(audits))
    assert problem.title == "Pages of one version load assets that the other version lacks"
    assert evidence(problem, "fails") == [f"GET /app.js, {response}"]
    assert figures(Audits(replay=audit)) == {"routes_failed": 0, "assets_missing": 1}


@pytest.mark.integration
def test_a_script_that_fails_on_the_old_version_is_a_warning(check: Check) -> None:
    audits, *_ = check("broken script")

    assert (problems_of(audited(audits)), codes(audits.replay)) == ([], ["assets-fail-on-old"])
    assert "such as /app.js" in conclusion_of(audited(audits)).warnings[0]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("fault", "notes"),
    [
        ("quota", []),
        ("script in memory", []),
        ("sessions in memory", ["local-state"]),
        ("exclusive lock", ["not-side-by-side"]),
    ],
)
def test_what_is_not_version_skew_raises_no_alarm(check: Check, fault: str, notes: list[str]) -> None:
    audits, *_ = check(fault)
    audit = audits.replay

    assert (problems_of(audited(audits)), codes(audit)) == ([], notes)
    assert Combination.NEW in audit.combinations
    assert all(each.severity is Severity.NOTE for each in audit.findings())


def test_a_quota_is_not_judged_if_no_other_version_can_be_compared(check: Check) -> None:
    audits, *_ = check("quota", "exclusive lock")
    audit = audits.replay

    assert not audit.failures
    reason = "it reports a quota, which earlier requests may have used up"
    assert f"not judged: POST /orders returns 400 instead of 201: {reason}" in conclusion_of(audited(audits)).notes
    assert not audit.doubts()


@pytest.mark.integration
def test_a_route_that_both_versions_reject_is_not_shown_as_passed(check: Check) -> None:
    audits, *_ = check("quota")

    assert (
        "not judged: POST /orders returns 400 instead of 201 on both versions" in conclusion_of(audited(audits)).notes
    )


@pytest.mark.integration
def test_a_changed_response_is_shown_without_failing(check: Check) -> None:
    audits, *_ = check("renamed member")
    audit = audits.replay

    assert not audit.failures
    assert (
        'changed for clients: GET /orders/* lacks "item" in its JSON on new' in conclusion_of(audited(audits)).warnings
    )


def test_redirects_to_the_login_prove_nothing(check: Check) -> None:
    with pytest.raises(NothingRecorded, match="2 of 3 recorded routes only ask for a login"):
        check(logs_in=False)


def test_without_writes_a_session_that_was_ended_is_reported(check: Check) -> None:
    with pytest.raises(NothingRecorded, match="the recorded session has expired"):
        check(allow_writes=False)


def test_the_marker_has_every_combination() -> None:
    assert (CONTROL, *OF_A_RELEASE) == COMBINATIONS

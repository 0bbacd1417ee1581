"""A recording is replayed against both versions of a shop on the loopback."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from pytest_swarm.analysis.advice import Cause
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.audits.replay import Combination, Outcome, ReplayAudit
from pytest_swarm.load.settings import LoadSettings, parse_settings
from pytest_swarm.plugin.markers import COMBINATIONS, CONTROL
from pytest_swarm.replay import skew_check
from pytest_swarm.replay.copies import CopyFailed
from pytest_swarm.replay.recording import NothingRecorded
from pytest_swarm.replay.sites import Site
from pytest_swarm.replay.skew_check import SkewCheck
from pytest_swarm.replay.versions import Version
from pytest_swarm.runtime.progress import Progress
from tests.unit.pytest_swarm.replay.shop import NOT_NULL, PASSWORD, Database, running, visit

Check = Callable[..., tuple[ReplayAudit, LoadSettings, Database]]


@pytest.fixture
def check(monkeypatch: pytest.MonkeyPatch) -> Check:
    def run(*faults: str, allow_writes: bool = True, logs_in: bool = True) -> Any:
        database = Database(set(faults))

        class Copy:
            def __init__(self, path: object, name: str, *, is_new: bool) -> None:
                self.is_late = database.is_migrated and not is_new
                self.version = servers.enter_context(running(database, 1 + is_new))

            def ready(self, *_: object, **__: object) -> Version:
                if "exclusive lock" in faults or (self.is_late and "no restart" in faults):
                    raise CopyFailed("unknown revision", has_exited=True)
                return self.version

            def was_reached(self) -> bool:
                return True

            start = close = was_reached

        monkeypatch.setattr(skew_check, "Copy", Copy)
        with contextlib.ExitStack() as servers:
            live = {f"shop:{each}": servers.enter_context(running(database, each)) for each in (1, 2)}
            site = Site("shop:1", "shop:2", "https://shop.example", live.__getitem__, find_path=object)
            stages, workload = SkewCheck(site, Progress(None), allow_writes=allow_writes), parse_settings({"rate": 20})
            with stages.recording(workload) as base_url:
                visit(base_url, logs_in=logs_in)
            database.writes = 0
            workload = stages.establish(workload, None)
            database.is_migrated = True
            stages.after_migration()
            stages.after_update()
            stages.after_rollback()
        return stages.audits().replay, workload, database

    return run


def failures(audit: ReplayAudit) -> set[tuple[str, str]]:
    return {(f"{each.method} {each.route}", each.combination.value) for each in audit.failures}


def codes(audit: ReplayAudit) -> list[str]:
    return [each.code for each in audit.findings()]


def test_a_safe_release_passes_on_all_routes_that_repeat(check: Check) -> None:
    audit, workload, _ = check()

    assert audit.combinations == list(Combination)
    assert (audit.headline(), codes(audit), audit.is_logged_in) == ("", [], True)
    assert audit.metrics() == {"routes_failed": 0, "assets_missing": 0}
    assert {outcome for row in audit.routes for outcome in row.cells.values()} == {Outcome.PASSED}
    # These need a new session, the id of a new order, and a user name that is not taken.
    assert {"/orders/*/delete", "/users", "/users/bob", "/logout"} <= {row.route for row in audit.routes}
    assert [(each.route, each.reason) for each in audit.excluded] == [
        ("/coupon", "returns 410 instead of 302 to /orders")
    ]
    load = [(each.method, each.name) for each in workload.routes]
    assert {each for each in load if each[0] == "POST"} == {("POST", "/orders")}
    assert (load.count(("POST", "/orders")), ("GET", "/orders/*") in load) == (1, True)


def test_a_write_that_the_old_version_cannot_make_is_named_with_its_exception(check: Check) -> None:
    audit, workload, database = check("required column")

    assert failures(audit) == {("POST /orders", each) for each in ("old", "old-writes", "old-restarted", "rolled-back")}
    where = "on shop:1 after the migration of shop:2"
    assert audit.headline() == f"1 of 9 routes fails {where}: POST /orders, 500, `{NOT_NULL}: (*, *)`"
    assert audit.causes() == {("POST", "/orders", 500): Cause.OLD_VERSION_MIGRATED}
    (read,) = (row for row in audit.routes if row.route == "/orders/*")
    assert read.cells[Combination.OLD] is Outcome.SKIPPED
    shown = json.dumps(msgspec.to_builtins(audit)) + repr(workload)
    assert not [each for each in (PASSWORD, "private-item", *database.sessions) if each in shown]


def test_the_old_version_reads_what_the_new_one_wrote(check: Check) -> None:
    audit, *_ = check("new format")

    assert failures(audit) == {("GET /orders/*", "new-writes")}
    assert audit.failures[0].exception == "ValueError: unknown format of *"
    assert (audit.failures[0].version, audit.failures[0].after) == ("shop:1", "POST /orders")


def test_an_old_version_that_cannot_start_again_fails_all_routes(check: Check) -> None:
    audit, *_ = check("no restart")

    assert audit.headline() == "shop:1 cannot start again after shop:2: unknown revision"
    assert audit.metrics()["routes_failed"] == len(audit.routes)


@pytest.mark.parametrize(
    ("fault", "response"), [("renamed script", "404"), ("fallback page", "200 with another type of content")]
)
def test_a_script_that_the_new_version_lacks_has_its_own_limit(check: Check, fault: str, response: str) -> None:
    audit, *_ = check(fault)

    assert audit.headline() == f"shop:2 lacks 1 asset that pages of shop:1 load: GET /app.js, {response}"
    assert audit.metrics() == {"routes_failed": 0, "assets_missing": 1}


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
    audit, *_ = check(fault)

    assert (audit.headline(), codes(audit)) == ("", notes)
    assert Combination.NEW in audit.combinations
    assert all(each.severity is Severity.NOTE for each in audit.findings())


def test_a_quota_is_not_judged_if_no_other_version_can_be_compared(check: Check) -> None:
    audit, *_ = check("quota", "exclusive lock")

    assert not audit.failures
    reason = "it reports a quota, which earlier requests may have used up"
    assert f"not judged: POST /orders returns 400 instead of 201: {reason}" in audit.lines()
    assert not audit.doubts()


def test_a_route_that_both_versions_reject_is_not_shown_as_passed(check: Check) -> None:
    audit, *_ = check("quota")

    assert "not judged: POST /orders returns 400 instead of 201 on both versions" in audit.lines()


def test_a_changed_response_is_shown_without_failing(check: Check) -> None:
    audit, *_ = check("renamed member")

    assert not audit.failures
    assert 'changed for clients: GET /orders/* lacks "item" in its JSON on shop:2' in audit.lines()


def test_redirects_to_the_login_prove_nothing(check: Check) -> None:
    with pytest.raises(NothingRecorded, match="2 of 3 recorded routes only ask for a login"):
        check(logs_in=False)


def test_without_writes_a_session_that_was_ended_is_reported(check: Check) -> None:
    with pytest.raises(NothingRecorded, match="the recorded session has expired"):
        check(allow_writes=False)


def test_the_marker_has_every_combination() -> None:
    assert (CONTROL, *Combination) == COMBINATIONS

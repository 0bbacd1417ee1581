"""A release's verdict says what its load and its stack left untested."""

from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.rehearsal import RehearsalAudit, RehearsalOutcome, RehearsedService
from pytest_swarm.analysis.audits.release.schema import SchemaAudit, SchemaChange
from pytest_swarm.analysis.audits.shutdown import Exemption, ShutdownAudit
from pytest_swarm.analysis.load_settings.settings import parse_settings, until_stopped
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.conclusion import verdict_of, without_routine
from tests.unit.pytest_swarm.checks.release.steps.changed_code.traced_stack import TracedStack
from tests.unit.pytest_swarm.verdict.releases import RELEASE, of_one_service, release
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of


@pytest.mark.parametrize(
    ("keywords", "is_open_ended"),
    [
        ({}, True),
        ({"users": 2, "path": "/a"}, True),
        ({"rate": 5}, True),
        ({"locustfile": "locustfile.py"}, True),
        ({"requests": 50}, False),
        ({"users": 2, "duration": 9}, False),
    ],
)
def test_the_load_of_a_stack_lasts_until_it_is_stopped_unless_it_has_a_limit(keywords, is_open_ended):
    assert parse_settings(until_stopped(keywords)).is_open_ended == is_open_ended


@pytest.mark.parametrize(
    ("locustfile", "is_restart", "is_said"), [(None, False, True), (Path("f.py"), False, False), (None, True, False)]
)
def test_the_built_in_load_does_not_test_version_skew(locustfile, is_restart, is_said):
    run = release(Audits(release=structs.replace(RELEASE, is_restart=is_restart)))
    run = replace(run, settings=replace(run.settings, locustfile=locustfile))

    shown, untested = without_routine(run, conclusion_of(run), (), KEYWORDS)

    assert ("version skew" in untested) == is_said
    assert any("locustfile=" in note for note in shown.notes) == is_said


def test_a_removed_service_that_kept_running_leaves_the_rollout_partly_tested():
    conclusion = conclusion_of(audited(Audits(release=structs.replace(RELEASE, left_running=("cache",)))))

    assert (conclusion.result, conclusion.safety["rollout"], conclusion.warnings) == ("passed", "partly tested", ())
    assert any(note.startswith("the new version removes cache, which kept running") for note in conclusion.notes)


def test_two_changed_services_that_nothing_has_mixed_leave_the_rollout_partly_tested():
    assert conclusion_of(release()).safety["rollout"] == "partly tested"
    assert conclusion_of(of_one_service(release())).safety["rollout"] == "safe"


@pytest.mark.parametrize(("reason", "rollout"), [(Exemption.UNUSED, "partly tested"), (Exemption.STORE, "safe")])
def test_a_changed_server_that_no_request_reaches_has_an_untested_stop(reason, rollout):
    run = release(Audits(shutdown=ShutdownAudit(service="shop_web", not_tested=reason)))

    assert conclusion_of(of_one_service(run)).safety["rollout"] == rollout


@pytest.mark.parametrize(
    ("outcome", "rollout"), [(RehearsalOutcome.UNTESTED, "partly tested"), (RehearsalOutcome.PASSED, "safe")]
)
def test_a_rehearsed_service_does_not_hide_an_untested_one(outcome, rollout):
    web = RehearsedService(service="web", outcome=RehearsalOutcome.PASSED)
    run = release(Audits(rehearsal=RehearsalAudit(services=(web, RehearsedService(service="api", outcome=outcome)))))

    assert conclusion_of(of_one_service(run)).safety["rollout"] == rollout


@pytest.mark.parametrize(
    ("script", "rollout"),
    [({"server": [2]}, "partly tested"), ({"server": [2], "worker": [4]}, "safe"), ({"silent": "web"}, "safe")],
)
def test_safe_needs_the_change_to_have_run_where_that_is_known(monkeypatch, script, rollout):
    run = release(Audits(changed_code=TracedStack(monkeypatch, **script).trace()))

    conclusion = conclusion_of(of_one_service(run))

    assert (conclusion.result, conclusion.safety["rollout"], conclusion.warnings) == ("passed", rollout, ())


@pytest.mark.parametrize(("risky", "rollout"), [("orders", "partly tested"), ("users", "safe")])
def test_the_changed_tables_that_the_old_version_did_not_use_are_named(risky, rollout):
    change = SchemaChange(kind="required-column-added", service="db", database="shop", table=risky, column="tax")
    schema = SchemaAudit(changes=(change,), unread_tables=("notes",), uninserted_tables=("notes", "orders"))

    conclusion = conclusion_of(of_one_service(release(Audits(schema=schema))))

    assert conclusion.safety["rollout"] == rollout
    assert any(note.endswith("never read notes, and never inserted into notes and orders") for note in conclusion.notes)


@pytest.mark.parametrize(("migrations", "rollout"), [(RELEASE.migrations, "partly tested"), ((), "safe")])
@pytest.mark.parametrize(
    ("schema", "note"),
    [
        (SchemaAudit(unread_stores={"files": "S3"}), "the data in files was not read: S3 is not supported"),
        (SchemaAudit(not_compared={"db": "denied"}), "the schema of db was not compared: denied"),
    ],
)
def test_a_store_that_was_not_read_is_named_and_leaves_a_migration_open(schema, note, migrations, rollout):
    run = release(Audits(schema=schema, release=structs.replace(RELEASE, migrations=migrations)))

    assert conclusion_of(of_one_service(run)).safety["rollout"] == rollout
    assert list(map(str, schema.findings())) == [note]


@pytest.mark.parametrize(("limit", "result"), [(0, "failed"), (0.4, "failed"), (0.5, "passed")])
def test_a_demanded_share_fails_the_test_but_makes_no_step_unsafe(monkeypatch, limit, result):
    audits = Audits(release=RELEASE, changed_code=TracedStack(monkeypatch, server=[2]).trace())

    conclusion, problems = verdict_of(audited(audits, f"code_not_run={limit}"), KEYWORDS)

    assert (conclusion.result, conclusion.safety["rollout"]) == (result, "partly tested")
    assert [each.evidence[0].text for each in problems[:1]] == ["`refund` (shop.py:4)"] * (result == "failed")

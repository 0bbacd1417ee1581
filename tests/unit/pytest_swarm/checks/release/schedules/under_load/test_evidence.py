"""A release is "safe" only with evidence, and no evidence of harm is discarded."""

import itertools
import random

import pytest

from pytest_swarm.analysis.audits.release.schema import SchemaAudit, VanishedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.cli.main import main
from pytest_swarm.cluster.logs import log_archive
from pytest_swarm.load.sweep_channel import SweepFailed
from pytest_swarm.measure.recording_file import read_recording, save_input
from tests.unit.pytest_swarm.verdicts import figures

EXCEPTION = "KeyError: 'address'"
SWEPT = (State.MIGRATED, State.NEW, State.OLD_WORKERS, State.OLD_WEB)


def names():
    return map("".join, itertools.permutations("mario"))


def worker_logs(*lines, state=State.NEW):
    return lambda now: [("worker", line) for line in lines] if now is state else []


def fails_in(state, path="/export", status=500):
    return lambda now, own, _: status if (now, own) == (state, path) else 200


def test_a_harmless_release_is_safe_without_a_warning(stack):
    site = stack().release()

    assert (site.rollout, site.conclusion.warnings, site.audit.cells) == ("safe", (), ())


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(30))
def test_every_failure_that_the_control_lacks_reaches_the_verdict(stack, seed):
    chance = random.Random(seed)
    rates = {state: chance.choice([0, 0, 0.1, 0.5, 1]) for state in SWEPT}
    status = chance.choice([403, 404, 500, 502, None])
    paths = chance.sample(["/list", "/export", "/tickets/7", "/app.js"], 2)
    seen = set()

    def respond(state, path, _):
        is_judged = path in ("/list", "/export") or state is State.NEW
        if status and path in paths and is_judged and chance.random() < rates.get(state, 0):
            seen.add(path.removesuffix("7"))
            return status
        return 200

    def log(state):
        if not status and chance.random() < rates.get(state, 0):
            seen.add(EXCEPTION)
            yield "worker", EXCEPTION

    site = stack(respond, log).release()

    verdict = f"{site.problems} {site.conclusion.warnings} {site.conclusion.notes}"
    assert [failure for failure in seen if failure not in verdict] == [] or "no request reached" in verdict
    assert (site.rollout == "safe") == (not seen)


def simulate(stack, seed, rates):
    """Return whether a run saw a failure, and whether it failed."""
    chance = random.Random(seed)
    statuses = []

    def respond(state, path, _):
        statuses.append(500 if path == "/export" and chance.random() < rates.get(state, 0) else 200)
        return statuses[-1]

    site = stack(respond).release()
    return 500 in statuses, site.rollout == "unsafe"


RUNS = pytest.mark.parametrize("runs", [20, pytest.param(1000, marks=pytest.mark.weekly)])


@pytest.mark.integration
@RUNS
@pytest.mark.parametrize("state", [State.MIGRATED, State.OLD_WEB])
def test_a_route_that_newly_fails_half_of_the_time_fails_19_of_20_runs(stack, runs, state):
    results = [simulate(stack, seed, {state: 0.5}) for seed in range(runs)]

    failed = [has_failed for was_seen, has_failed in results if was_seen]
    assert sum(failed) >= 0.95 * len(failed) > 0


@pytest.mark.integration
@RUNS
def test_a_route_that_rarely_fails_in_both_versions_fails_under_1_of_100_runs(stack, runs):
    results = [simulate(stack, seed, dict.fromkeys(State, 0.02)) for seed in range(runs)]

    assert sum(has_failed for _, has_failed in results) < runs / 100


def test_one_failure_in_the_control_excuses_no_total_failure(stack):
    first = iter([500])

    def respond(state, path, _):
        return 200 if path != "/export" else 500 if state is State.OLD_WEB else next(first, 200)

    assert stack(respond).release().rollout in ("suspect", "unsafe")


def test_a_request_that_fails_whenever_a_user_repeats_it_is_no_fault_of_the_release(stack):
    visits = itertools.count()

    def respond(state, path, started):
        if path != "/export":
            return 200
        return 409 if next(visits) == 1 or state is not started else 200

    assert stack(respond).release().rollout == "partly tested"


def test_a_task_is_repeated_until_it_reaches_its_broken_route_again(stack):
    paths = itertools.cycle(["/pay", "/a", "/b"])

    site = stack(fails_in(State.NEW, "/pay"), path=lambda _: next(paths), tasks=("list",), has_migration=False)

    assert site.release().rollout == "unsafe"


def test_routes_with_random_names_fail_through_their_task(stack):
    users = names()

    def respond(state, path, _):
        return 500 if state is State.NEW and path.startswith("/users") else 200

    assert stack(respond, path=lambda _: f"/users/{next(users)}", tasks=("list",)).release().rollout == "unsafe"


def test_a_mix_whose_copy_gets_no_request_is_not_tested(stack):
    site = stack(reaches_copies=False).release()

    assert (site.problems, site.rollout) == ([], "partly tested")
    assert any("web sent no request to the copy of web" in line for line in site.conclusion.warnings)


def test_a_server_error_after_the_load_excuses_nothing_in_the_mixes(stack):
    site = stack()

    assert site.release(after_users=lambda: setattr(site, "respond", lambda *_: 500)).rollout == "unsafe"


@pytest.mark.parametrize(
    ("ending", "lines", "rollout"),
    [("failed", [EXCEPTION], "unsafe"), ("failed", [], "unsafe"), ("complete", [], "partly tested")],
)
def test_an_old_worker_that_crashes_fails_the_release(stack, ending, lines, rollout):
    def log(state):
        if state is State.OLD_WORKERS:
            site.worker_copy_state = ending
            yield from (("worker", line) for line in lines)

    site = stack(log=log)

    assert site.release("lost=0,errors_logged=9").rollout == rollout
    assert [problem.code for problem in site.problems] == ["services"] * (ending == "failed")
    assert all(line in str(site.problems) for line in lines)


@pytest.mark.parametrize(
    ("busy", "warnings"), [(range(0), 1), (range(-600, -500), 1), (range(10), 0)], ids=["never", "earlier", "meanwhile"]
)
def test_slow_requests_on_an_overloaded_machine_are_only_a_note(stack, busy, warnings):
    site = stack(slowest_in_update=5.5, busy_seconds=busy).release()

    assert len(site.conclusion.warnings) == warnings
    assert ("short of CPU (processes waited for its 2 cores" in " ".join(site.conclusion.notes)) == (not warnings)
    assert figures(site.result.audits)["routes_slower"] == 1


def test_an_old_copy_from_before_the_update_meets_the_schema_of_a_migration_at_start(stack):
    assert stack(fails_in(State.OLD_WEB), unstartable=["old web"], has_migration=False).release().rollout == "unsafe"


@pytest.mark.parametrize(("states", "rollout"), [([State.OLD_WORKERS], "unsafe"), (list(State), "safe")])
def test_values_that_vary_make_no_other_kind_of_error(stack, states, rollout):
    customers = names()

    def log(state):
        return [("worker", f"ValueError: unknown customer '{next(customers)}'")] if state in states else []

    assert stack(log=log).release().rollout == rollout


@pytest.mark.parametrize("template", ["KeyError: '{}'", 'ERROR:  column "{}" does not exist'])
def test_an_error_of_the_control_excuses_no_similar_one(stack, template):
    site = stack(log=lambda state: [("worker", template.format("total" if state is State.NEW else "locale"))])

    assert site.release().rollout == "unsafe"


def test_a_new_line_at_error_level_fails_without_an_exception(stack):
    assert stack(log=worker_logs('level=ERROR msg="job failed"')).release().rollout == "unsafe"


def test_an_error_during_the_update_only_warns(stack):
    site = stack(log=worker_logs(EXCEPTION, state=State.UPDATE)).release()

    assert site.rollout == "suspect"
    assert site.conclusion.warnings[0].endswith(f"during the update, old worker logged: {EXCEPTION}")


def test_a_cut_log_leaves_the_run_unproven(stack):
    site = stack(log=worker_logs(EXCEPTION, *["polling"] * 5000, state=State.OLD_WEB)).release()

    assert site.rollout == "unproven"
    assert "the log of worker was not judged whole" in site.result.messages("unproven")[0]


@pytest.mark.parametrize("broken", [State.OLD, State.NEW])
def test_sweeps_that_did_not_run_leave_the_run_unproven(stack, broken):
    def respond(state, *_):
        if state is broken:
            raise SweepFailed("Locust has ended")
        return 200

    assert stack(respond).release().result.status == "unproven"


def test_a_test_without_a_budget_is_swept_too(stack):
    assert stack().release(budget="").rollout == "safe"
    assert stack(fails_in(State.OLD_WEB)).release(budget="").result.status == "over-budget"


def test_a_global_service_runs_both_versions_at_once(stack):
    assert stack(fails_in(State.OLD_WEB), mode={"Global": {}}).release().rollout == "unsafe"


def test_an_allowed_route_excuses_no_failed_job(stack):
    site = stack(fails_in(State.NEW), worker_logs(EXCEPTION)).release("lost=0,routes_failed=1")

    assert [limit.key for limit in site.result.broken] == ["errors_logged"]
    assert site.conclusion.warnings == ()


def with_body(new):
    return lambda state, *_: new if state is State.NEW else {"cents": 5, "items": [{"id": 1, "name": "tea"}]}


@pytest.mark.parametrize(
    ("body", "warning"),
    [
        ({"cents": None, "items": []}, 'has null instead of a number in "cents"'),
        ({"cents": "5", "items": []}, 'has a string instead of a number in "cents"'),
        ({"cents": 5, "items": [{"id": 1}]}, 'lacks "items[].name"'),
        ({"cents": 0, "items": [], "added": 1}, ""),
        ({"cents": 7, "items": [{"id": 2, "name": ""}]}, ""),
    ],
)
def test_a_new_shape_is_suspect_but_an_added_field_is_normal(stack, body, warning):
    site = stack(with_body(body)).release()

    assert site.rollout == ("suspect" if warning else "safe")
    assert warning in "".join(site.conclusion.warnings)


@pytest.mark.parametrize(
    ("change", "key"),
    [({"respond": with_body({"cents": None})}, "routes_changed"), ({"slowest_in_update": 19}, "routes_slower")],
)
def test_a_budget_key_decides_on_a_shape_or_a_wait(stack, change, key):
    rollouts = [stack(**change).release(budget).rollout for budget in ("lost=0", f"{key}=0", f"{key}=2")]

    assert rollouts == ["suspect", "unsafe", "within budget"]


@pytest.mark.parametrize(("written", "causes"), [("/app/uploads/7.pdf", [SkewCause.FILES_LOST]), ("/app/web.pyc", [])])
def test_a_vanished_url_fails_if_its_file_was_in_the_old_container(stack, written, causes):
    site = stack(lambda state, path, _: 404 if path == "/tickets/7" and state in SWEPT[1:] else 200, written=written)

    assert site.release().messages == [cause.message for cause in causes]


def test_the_error_of_a_lost_file_is_no_second_problem_when_the_old_version_logs_it_too(stack):
    site = stack(
        lambda state, path, _: 404 if path == "/tickets/7" and state in SWEPT[1:] else 200,
        lambda state: [("web", "FileNotFoundError: no such file")] if state in SWEPT[1:] else [],
        written="/app/uploads/7.pdf",
    )

    assert site.release().messages == [SkewCause.FILES_LOST.message]


def lost_rows(step, after):
    rows = VanishedRows(service="db", database="app", table="users", before=50, after=after, step=step)
    return SchemaAudit(compared=("db",), vanished_rows=(rows,))


def test_lost_rows_are_the_cause_if_returning_users_miss_them(stack):
    def respond(state, path, started):
        return 404 if state in SWEPT[1:] and started is State.OLD else 200

    site = stack(respond, schema=lost_rows(State.UPDATE, 40)).release()

    assert (site.messages, site.conclusion.warnings) == ([SkewCause.ROWS_LOST.message], ())
    assert "users went from 50 rows to 40 during the update" in str(site.problems[0].evidence)


@pytest.mark.parametrize(("after", "is_cause"), [(0, True), (45, False)])
def test_only_an_emptied_table_is_the_cause_of_denying_all_users(stack, after, is_cause):
    site = stack(lambda state, *_: 401 if state in SWEPT[1:] else 200, schema=lost_rows(State.UPDATE, after)).release()

    assert (SkewCause.ROWS_LOST.message in site.messages) is is_cause


def test_lost_rows_that_no_request_misses_are_one_problem(stack):
    site = stack(schema=lost_rows(State.UPDATE, 45)).release()

    assert (site.rollout, site.conclusion.warnings) == ("unsafe", ())
    assert [problem.title for problem in site.problems] == ["The update deletes rows of users"]


def test_code_that_is_live_before_its_migration_is_a_cause(stack):
    (problem,) = stack(log=worker_logs('error: column "archived_at" does not exist')).release().problems

    assert problem.title.lower() == SkewCause.SCHEMA_MISSING.message


def test_the_rows_replay_from_the_recording(stack, tmp_path, capsys):
    rows = stack(fails_in(State.OLD_WEB)).release().rows
    save_input(None, file := tmp_path / "recording.json.gz", rows)

    assert judge(read_recording(file)[1]) == judge(rows)
    assert main(["diagnose", str(file)]) == 0
    assert "1. The old version cannot read" in capsys.readouterr().out


def test_a_logged_error_links_a_vanished_url_to_a_file_whose_name_reports_mask(stack):
    file = "/app/uploads/1690f939-52aa-4c1e-9f0b-7d3e5a6b8c21.pdf"

    def respond(state, path, _):
        if path != "/tickets/7" or state not in SWEPT[1:]:
            return 200
        site.log = lambda _: [("web", f"Error: ENOENT: no such file or directory, stat '{file}'")]
        site.write_logs(state)
        site.log = lambda _: ()
        return 404

    site = stack(respond, written=file)

    assert site.release().messages == [SkewCause.FILES_LOST.message]


def test_a_quoted_error_is_saved_although_its_log_grows_beyond_the_limit(stack, monkeypatch, tmp_path):
    monkeypatch.setattr(log_archive, "_MAX_LINES", 20)
    site = stack(lambda *_: 200)
    site.log = lambda state: [("web", "KeyError: 'total'")] if state is State.NEW else ()
    site.release()
    archive = site.cluster.log_archive
    later = [f"2100-01-01T00:00:{second:02}.000000Z GET /" for second in range(30)]
    archive.add([log_archive.bounded_log(log.source, [*log.lines, *later]) for log in archive.logs()])

    archive.save(tmp_path, ())

    assert "| KeyError: 'total'\n" in (tmp_path / "logs/web.log").read_text()


def test_a_mix_is_not_blamed_for_what_the_new_version_fails_alone(stack):
    once = iter([404])

    def respond(state, path, _):
        return (
            200
            if path != "/export"
            else next(once, 200)
            if state is State.NEW
            else 404
            if state is State.OLD_WEB
            else 200
        )

    assert stack(respond).release().messages == [SkewCause.UNKNOWN.message]

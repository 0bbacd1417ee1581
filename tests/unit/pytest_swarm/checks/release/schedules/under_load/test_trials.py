"""Sweeps of a scripted application, from the orders to the problems and the grid."""

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.probes.locust import tasks
from pytest_swarm.checks.release.schedules.under_load import trials
from pytest_swarm.checks.release.stages.swarm.call_graph import Call
from tests.unit.pytest_swarm.checks.release.scripted_locust import record
from tests.unit.pytest_swarm.checks.release.scripted_stack import TASKS

STATES = (State.MIGRATED, State.NEW, State.OLD_WORKERS, State.OLD_WEB)


def failing(status, condition):
    return lambda state, path, started: status if condition(state, path, started) else 200


def on_new(state):
    return not state.has_old_server


def has_started_on(is_new):
    return lambda started: started is not None and on_new(started) == is_new


@pytest.mark.parametrize(
    ("status", "condition", "cause"),
    [
        (500, lambda state, path, _: path == "/export" and on_new(state), SkewCause.OWN_FAULT),
        (400, lambda state, path, _: path == "/export" and on_new(state), SkewCause.OWN_FAULT),
        (404, lambda state, path, _: path != "/app.js" and on_new(state), SkewCause.OWN_FAULT),
        (500, lambda state, path, _: path == "/list" and state in STATES[::3], SkewCause.MIGRATION),
        (500, lambda state, path, _: path == "/list" and state in STATES, SkewCause.MIGRATION_OF_BOTH),
        (500, lambda state, path, _: path == "/list" and state is State.OLD_WEB, SkewCause.NEW_DATA),
        (500, lambda state, path, _: path == "/list" and state is State.OLD_WEB and _ is State.NEW, SkewCause.NEW_DATA),
        (403, lambda state, _, started: on_new(state) and started is State.OLD, SkewCause.OLD_SESSIONS),
        (403, lambda state, _, started: state is State.OLD_WEB and started is State.NEW, SkewCause.NEW_SESSIONS),
        (403, lambda state, _, started: has_started_on(not on_new(state))(started), SkewCause.OLD_SESSIONS),
        (401, lambda state, _, started: on_new(state) and has_started_on(True)(started), SkewCause.OWN_FAULT),
        (401, lambda state, _, started: has_started_on(True)(started), SkewCause.OWN_FAULT),
        (404, lambda state, path, _: path == "/tickets/7" and on_new(state), SkewCause.OLD_USERS),
    ],
)
def test_the_states_and_the_users_that_fail_name_one_cause(stack, status, condition, cause):
    assert stack(failing(status, condition)).release().messages == [cause.message]


def test_a_correct_release_passes_every_task_in_every_state(stack):
    site = stack().release()

    assert site.messages == []
    assert site.grid() == {f"Agent.{task}": (" ".join(["passed"] * 5), "") for task in TASKS}


def test_what_fails_on_the_old_version_is_named_and_does_not_count(stack):
    site = stack(failing(500, lambda _, path, __: path == "/export")).release()

    assert site.messages == []
    assert site.grid()["Agent.export"][1] == "on the old version, GET /export returns 500"


@pytest.mark.parametrize("status", [500, 502])
def test_a_failure_that_does_not_recur_only_warns(stack, status):
    failures = iter([True] * 5)

    site = stack(
        failing(status, lambda state, path, _: state is State.NEW and path == "/list" and next(failures, False))
    )

    assert (site.release().messages, site.rollout) == ([], "suspect")


def test_a_state_that_no_request_reaches_is_left_to_the_load(stack):
    site = stack(failing(502, lambda state, *_: state is State.NEW)).release()

    assert site.audit.untested[State.NEW] == "no request reached the application: GET /list returns 502"
    assert (site.messages, site.rollout) == ([], "partly tested")


def test_a_url_that_neither_version_serves_any_more_may_have_been_deleted(stack):
    site = stack(failing(404, lambda state, path, _: path == "/tickets/7" and state in STATES[1:])).release()

    assert site.messages == []
    assert "the load may have deleted them" in site.conclusion.notes[0]


def test_a_url_that_is_always_refused_is_not_reported_as_intermittent(stack):
    site = stack(failing(404, lambda state, path, _: path == "/tickets/7" and on_new(state))).release()

    assert [problem.seen for problem in site.audit.problems] == [()]


def test_a_missing_script_is_no_failed_route(stack):
    site = stack(failing(404, lambda state, path, _: path == "/app.js" and on_new(state))).release()

    assert site.messages == []
    assert list(map(str, site.audit.missing_assets)) == ["GET /app.js, 404"]


@pytest.mark.parametrize(
    ("missing", "since", "status"),
    [
        pytest.param(["/new.js"], on_new, "over-budget", id="of a new page"),
        pytest.param(["/app.js"], on_new, "passed", id="of an old page"),
        pytest.param(["/app.js", "/new.js"], lambda _: True, "passed", id="served outside the stack"),
    ],
)
def test_a_missing_script_fails_only_if_a_new_page_loads_it(stack, missing, since, status):
    site = stack(failing(404, lambda state, path, _: path in missing and since(state)), has_new_script=True).release()

    assert site.result.status == status
    assert f"GET {missing[-1]}, 404" in str(site.conclusion.warnings if status == "passed" else site.problems)


def test_the_problem_of_a_new_page_names_its_own_script_first(stack):
    respond = failing(404, lambda state, path, _: path.endswith(".js") and on_new(state))

    (problem,) = stack(respond, has_new_script=True).release().problems

    assert problem.title == "Pages of the new version load assets that it does not serve"
    assert problem.evidence[0].text == "GET /new.js, 404, and 1 more asset"


def test_what_the_end_of_the_load_has_broken_does_not_count(stack):
    site = stack()

    def log_out_all():
        site.respond = failing(401, lambda *_: True)

    assert site.release(after_users=log_out_all).messages == []
    assert site.grid()["Agent.list"] == (
        "passed passed passed skipped skipped",
        "none of its requests succeeded on the new web service with the old workers",
    )


def test_without_an_overlap_only_the_workers_fail_the_release(stack):
    site = stack(
        failing(500, lambda state, path, _: state is State.OLD_WEB and path == "/list"),
        lambda state: [("worker", "TypeError: a"), ("web", "KeyError: b")] if state is State.OLD_WEB else [],
        mode={"Replicated": {"Replicas": 1}},
    ).release()

    assert site.messages == [SkewCause.SERVICES.message]
    (warned,) = site.audit.without_overlap
    assert (warned.message, [error.service for error in warned.errors]) == (SkewCause.NEW_DATA.message, ["web"])


@pytest.mark.parametrize(
    ("service", "states", "causes"),
    [
        ("worker", [State.OLD_WEB], [SkewCause.SERVICES]),
        ("worker", [State.OLD_WORKERS], [SkewCause.SERVICES]),
        ("worker", [State.NEW, State.OLD_WEB], [SkewCause.NEW_ERRORS]),
        ("web", [State.NEW], [SkewCause.NEW_ERRORS]),
        ("web", [State.MIGRATED], [SkewCause.MIGRATION]),
        ("web", list(State), []),
    ],
)
def test_a_new_exception_fails_although_every_request_succeeds(stack, service, states, causes):
    site = stack(log=lambda state: [(service, "TypeError: job 17 lacks an argument")] if state in states else [])

    assert site.release().messages == [cause.message for cause in causes]


def test_the_noise_of_a_start_does_not_recur(stack):
    lines = iter([[("worker", "ConnectionError: the broker is not ready")]])

    assert stack(log=lambda state: next(lines, []) if state is State.NEW else []).release().messages == []


def test_a_route_may_arrive_or_leave_with_its_task(stack):
    def is_absent(state, path, _):
        return path == ("/export" if on_new(state) else "/statistics")

    site = stack(failing(404, is_absent), tasks=("list", "statistics"), old_tasks=TASKS).release()

    assert site.messages == []
    assert [(early.route, early.status) for early in site.audit.early_failures] == [("GET /statistics", 404)]
    assert site.grid()["Agent.statistics"] == ("passed passed", "")
    assert site.grid()["Agent.export"] == ("passed passed passed", "")


def test_a_new_route_must_work_on_the_new_version(stack):
    respond = failing(404, lambda _, path, __: path == "/statistics")

    assert stack(respond, tasks=(*TASKS, "statistics"), old_tasks=TASKS).release().messages


def test_the_sweeps_end_at_their_time_limit(stack, monkeypatch):
    monkeypatch.setattr(trials, "MAX_SECONDS", 0.0)

    assert stack().release().audit.reached_limits == ("the sweeps had taken 0 s",)


@pytest.mark.parametrize(
    ("site", "has_passed"),
    [
        ({}, True),
        ({"respond": failing(500, lambda state, path, _: path == "/export" and state is State.MIGRATED)}, False),
        ({"respond": failing(500, lambda _, path, __: path == "/export")}, False),
        ({"log": lambda state: [] if state is State.OLD else [("worker", "KeyError: 'due'")]}, False),
    ],
    ids=["harmless", "a task fails", "a task cannot be judged", "a job fails"],
)
def test_a_state_has_passed_only_with_evidence_for_every_task(stack, site, has_passed):
    swept = stack(**site).release()

    assert swept.needs_no_pause is has_passed


@pytest.mark.parametrize(
    ("of_route", "of_job", "cause"),
    [(State.MIGRATED, State.OLD_WORKERS, "migration"), (State.NEW, State.OLD_WEB, "new-version")],
)
def test_a_worker_that_misses_a_column_is_no_second_problem(stack, of_route, of_job, cause):
    site = stack(
        failing(500, lambda state, path, _: path == "/list" and state is of_route),
        lambda state: [("worker", "OperationalError: no such column: due")] if state is of_job else [],
    )

    (only,) = site.release().audit.problems

    assert (only.cause, len(only.errors)) == (cause, 1)


@pytest.mark.parametrize(
    ("lost", "budget", "is_cut_short"), [(9, "lost=0", True), (9, "lost=99", False), (1, "lost=0", False)]
)
def test_hanging_requests_end_the_sweeps_once_the_load_has_failed(stack, lost, budget, is_cut_short):
    site = stack(failing(500, lambda state, *_: state is State.NEW), hangs_on_new=lost).release(budget)

    reason = "requests hang on the new version, and the load has already exceeded its budget there"
    assert site.audit.untested == (dict.fromkeys(STATES[1:], reason) if is_cut_short else {})
    assert bool(site.messages) != is_cut_short
    assert site.rollout == "unsafe"


def leaking():
    """Fail every request to the new version, from the first earlier URL on."""
    paths = []

    def is_exhausted(state, path, _):
        if state is State.NEW:
            paths.append(path)
        return state is State.NEW and "/tickets/7" in paths

    return failing(500, is_exhausted)


def test_requests_that_begin_to_hang_after_the_first_sweep_end_the_sweeps_too(stack):
    site = stack(leaking(), hangs_on_new=9).release()

    assert set(site.audit.untested) == set(STATES[1:])
    assert (site.messages, site.rollout) == ([], "unsafe")


def test_a_failed_url_is_not_blamed_on_the_data_if_the_tasks_have_begun_to_fail_too(stack):
    assert stack(leaking()).release().messages == [SkewCause.OWN_FAULT.message]


def test_losses_on_the_new_version_count_although_its_sweep_has_passed(stack):
    site = stack()

    def lose_requests():
        assert not site.sweeps._sweeps.probes.tasks.failing()
        site.records += [record("/list", 500, at=site.advance()) for _ in range(9)]

    site.release(after_users=lose_requests)

    assert site.sweeps._sweeps.probes.tasks.failing() == {"Agent.list"}


def test_a_failed_mix_is_named_by_the_versions_that_met(stack):
    site = stack(failing(500, lambda state, *_: state is State.OLD_WORKERS)).release()

    assert [problem.title for problem in site.problems] == [
        "The old worker fails with the new web; each version works with its own"
    ]


def test_a_call_that_no_mix_covers_is_not_safe(stack):
    site = stack(calls=[Call("worker", "web", 80)]).release()

    assert site.rollout == "partly tested"
    assert site.audit.limits == ("worker calls web, but their versions were not mixed in both directions",)


def test_a_constant_failure_is_confirmed_among_many_tasks_however_slow_their_sweep_is(stack, monkeypatch):
    monkeypatch.setattr(trials, "_REPEAT_SECONDS", -1.0)
    monkeypatch.setattr(trials, "_ASSURED_REPETITIONS", 1)
    respond = failing(500, lambda state, path, started: path == "/export" and state is State.OLD_WEB is started)

    assert stack(respond).release().messages == [SkewCause.NEW_DATA.message]


@pytest.fixture
def slow_sweeps(monkeypatch):
    monkeypatch.setattr(tasks, "_QUICK_SECONDS", -1.0)


def test_a_constant_failure_is_repeated_alone_after_its_second_sweep(stack, slow_sweeps):
    requests = []

    def respond(state, path, started):
        requests.append((state, path, started))
        return 500 if (state, path) == (State.NEW, "/export") else 200

    site = stack(respond, in_experiment=lambda *_: 200).release()

    assert site.rollout == "unsafe"
    assert requests.count((State.NEW, "/list", State.OLD)) < requests.count((State.NEW, "/export", State.OLD))


@pytest.mark.parametrize("alone", [200, 404])
def test_a_failure_that_needs_another_task_is_confirmed_with_it(stack, slow_sweeps, alone):
    paths = []

    def respond(state, path, started):
        paths.append(path)
        if (state, path) != (State.NEW, "/export"):
            return 200
        return 500 if paths[-2] == "/list" else alone

    cells = stack(respond).release().audit.cells

    assert {(cell.symptom, cell.judgment.value) for cell in cells if cell.state is State.NEW} == {("500", "failed")}

"""Sweeps of a scripted application, from the orders to the problems and the grid."""

import contextlib
import itertools
from types import SimpleNamespace

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.load.sweep_channel import SweepFailed
from pytest_swarm.skew.core.logged_errors import logged_errors
from pytest_swarm.stack.client.versions import ServiceLine
from pytest_swarm.stack.sweeps import trials
from pytest_swarm.stack.sweeps.files import LocustFiles
from pytest_swarm.stack.sweeps.trials import Setting, Trials
from swarm_loadgen.record import ClientRecord, Shape
from swarm_loadgen.sweep.messages import Result, Revisit, Step

STATES = (State.MIGRATED, State.NEW, State.OLD_WORKERS, State.OLD_WEB)
TASKS = ("list", "export")


def record(path, status, media_type="application/json"):
    fate = "answered" if status < 400 else "http-error"
    return ClientRecord("", "", 0.0, 0.0, path=path, request_class=fate, status=status, shape=Shape(media_type))


class Channel:
    """`site.respond` gets the state, the path, and the state in which the user has started."""

    def __init__(self, site, tasks):
        self.site = site
        self.tasks = [f"Agent.{task}" for task in tasks]
        self.started = {}

    def send(self, order):
        self.order = order

    def receive(self):
        state = self.site.state
        steps = []
        for cohort, task in itertools.product(self.order.cohorts, self.tasks):
            path = f"/{task.partition('.')[2]}"
            if task not in self.order.skipped:
                status = self.site.respond(state, path, self.started.setdefault(cohort, state))
                steps.append(Step(cohort, task, [record(path, status)]))
        ticket = record("/tickets/7", self.site.respond(state, "/tickets/7", None))
        script = record("/app.js", self.site.respond(state, "/app.js", None), "text/javascript")
        revisits = [Revisit(0, "Agent.list", "", ticket), Revisit(1, "Agent.list", "/app.js", script)]
        return Result(1, self.tasks, steps=steps, revisits=revisits if self.order.revisits else ())


class Site:
    def __init__(self, respond=lambda *_: 200, log=lambda _: (), tasks=TASKS, old_tasks=None):
        self.state = State.OLD
        self.respond = respond
        self.log = log
        self.known = set()
        self.files = LocustFiles(Channel(self, tasks), old_tasks and Channel(self, old_tasks), set())
        background = SimpleNamespace(watching=contextlib.nullcontext, settle=lambda _: None)
        self.trials = Trials(self.files, self, background, {"worker"})

    def new_errors(self, since):
        lines = [ServiceLine(0.0, text, str, service, True) for service, text in self.log(self.state)]
        return {key: error for key, error in logged_errors(lines).items() if key not in self.known}

    def release(self, *, has_overlap=True, after_users=lambda: None):
        with self.trials.timed():
            self.trials.control((), lambda: None, status_only=False)
            for self.state in STATES:
                if self.state is State.OLD_WORKERS:
                    after_users()
                    self.trials.control_again(State.NEW)
                self.trials.sweep(self.state, 0.0, Setting(has_overlap=has_overlap or self.state is not State.OLD_WEB))
                if self.state is not State.OLD_WORKERS:
                    self.trials.revisit(self.state)
        return self

    @property
    def messages(self):
        return [problem.message for problem in self.trials.tally.problems({"worker"})]

    def grid(self):
        rows = self.trials.tally.rows(self.files.tasks, self.files.applies, self.files.why_not_judged)
        return {row.name: (" ".join(row.cells.values()), row.not_judged) for row in rows}


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch):
    monkeypatch.setattr(trials, "_PAUSE_SECONDS", 0.0)
    monkeypatch.setattr(trials, "_ROUTE_SECONDS", 0.0)


def failing(status, condition):
    return lambda state, path, started: status if condition(state, path, started) else 200


def on_new(state):
    return not state.has_old_server


def has_started_on(is_new):
    return lambda started: started is not None and on_new(started) == is_new


@pytest.mark.parametrize(
    ("status", "condition", "cause"),
    [
        (500, lambda state, path, _: path == "/export" and on_new(state), SkewCause.NEW_VERSION),
        (400, lambda state, path, _: path == "/export" and on_new(state), SkewCause.CHANGED_REQUEST),
        (404, lambda state, path, _: path != "/app.js" and on_new(state), SkewCause.CHANGED_REQUEST),
        (500, lambda state, path, _: path == "/list" and state in STATES[::3], SkewCause.MIGRATION),
        (500, lambda state, path, _: path == "/list" and state in STATES, SkewCause.MIGRATION_OF_BOTH),
        (500, lambda state, path, _: path == "/list" and state is State.OLD_WEB, SkewCause.NEW_DATA),
        (500, lambda state, path, _: path == "/list" and state is State.OLD_WEB and _ is State.NEW, SkewCause.NEW_DATA),
        (403, lambda state, _, started: on_new(state) and started is State.OLD, SkewCause.OLD_SESSIONS),
        (403, lambda state, _, started: state is State.OLD_WEB and started is State.NEW, SkewCause.NEW_SESSIONS),
        (403, lambda state, _, started: has_started_on(not on_new(state))(started), SkewCause.OLD_SESSIONS),
        (401, lambda state, _, started: on_new(state) and has_started_on(True)(started), SkewCause.NEW_LOGIN),
        (401, lambda state, _, started: has_started_on(True)(started), SkewCause.NEW_LOGIN),
        (404, lambda state, path, _: path == "/tickets/7" and on_new(state), SkewCause.OLD_DATA),
    ],
)
def test_the_states_and_the_users_that_fail_name_one_cause(status, condition, cause):
    assert Site(failing(status, condition)).release().messages == [cause.message]


def test_a_correct_release_passes_every_task_in_every_state():
    site = Site().release()

    assert site.messages == []
    assert site.grid() == {f"Agent.{task}": (" ".join(["passed"] * 5), "") for task in TASKS}


def test_what_fails_on_the_old_version_is_named_and_does_not_count():
    site = Site(failing(500, lambda _, path, __: path == "/export")).release()

    assert site.messages == []
    assert site.grid()["Agent.export"][1] == "on the old version, GET /export returns 500"


@pytest.mark.parametrize("status", [500, 502])
def test_a_failure_that_does_not_recur_does_not_count(status):
    failures = iter([True] * 5)

    site = Site(
        failing(status, lambda state, path, _: state is State.NEW and path == "/list" and next(failures, False))
    )

    assert site.release().messages == []


def test_a_state_that_no_request_reaches_is_left_to_the_load():
    with pytest.raises(SweepFailed, match="no request reached the application: GET /export returns 502"):
        Site(failing(502, lambda state, *_: state is State.NEW)).release()


def test_a_url_that_neither_version_serves_any_more_may_have_been_deleted():
    site = Site(failing(404, lambda state, path, _: path == "/tickets/7" and state in STATES[1:])).release()

    assert site.messages == []
    assert len(site.trials.refused_urls) == 1


def test_a_missing_script_is_no_failed_route():
    site = Site(failing(404, lambda state, path, _: path == "/app.js" and on_new(state))).release()

    assert site.messages == []
    assert list(map(str, site.trials.missing_assets.values())) == ["GET /app.js, 404"]


def test_what_the_end_of_the_load_has_broken_does_not_count():
    site = Site()

    def log_out_all():
        site.respond = failing(401, lambda *_: True)

    assert site.release(after_users=log_out_all).messages == []
    assert site.grid()["Agent.list"] == (
        "passed passed passed skipped skipped",
        "no request succeeded or failed anew on the new web service with the old workers",
    )


def test_without_an_overlap_only_the_workers_fail_the_release():
    site = Site(
        failing(500, lambda state, path, _: state is State.OLD_WEB and path == "/list"),
        lambda state: [("worker", "TypeError: a"), ("web", "KeyError: b")] if state is State.OLD_WEB else [],
    ).release(has_overlap=False)

    assert site.messages == [SkewCause.SERVICES.message]
    (warned,) = site.trials.tally.without_overlap()
    assert (warned.message, [error.service for error in warned.errors]) == (SkewCause.NEW_DATA.message, ["web"])


@pytest.mark.parametrize(
    ("service", "states", "causes"),
    [
        ("worker", [State.OLD_WEB], [SkewCause.SERVICES]),
        ("worker", [State.OLD_WORKERS], [SkewCause.SERVICES]),
        ("worker", [State.NEW, State.OLD_WEB], [SkewCause.NEW_VERSION]),
        ("web", [State.NEW], [SkewCause.NEW_VERSION]),
        ("web", [State.MIGRATED], [SkewCause.MIGRATION]),
        ("web", list(State), []),
    ],
)
def test_a_new_exception_fails_although_every_request_succeeds(service, states, causes):
    site = Site(log=lambda state: [(service, "TypeError: job 17 lacks an argument")] if state in states else [])

    assert site.release().messages == [cause.message for cause in causes]


def test_the_noise_of_a_start_does_not_recur():
    lines = iter([[("worker", "ConnectionError: the broker is not ready")]])

    assert Site(log=lambda state: next(lines, []) if state is State.NEW else []).release().messages == []


def test_a_route_may_arrive_or_leave_with_its_task():
    def is_absent(state, path, _):
        return path == ("/export" if on_new(state) else "/statistics")

    site = Site(failing(404, is_absent), tasks=("list", "statistics"), old_tasks=TASKS).release()

    assert site.messages == []
    assert [(early.route, early.status) for early in site.files.early_failures] == [("GET /statistics", 404)]
    assert site.grid()["Agent.statistics"] == ("passed passed", "")
    assert site.grid()["Agent.export"] == ("passed passed passed", "")


def test_a_new_route_must_work_on_the_new_version():
    respond = failing(404, lambda _, path, __: path == "/statistics")

    assert Site(respond, tasks=(*TASKS, "statistics"), old_tasks=TASKS).release().messages


def test_the_sweeps_end_at_their_time_limit(monkeypatch):
    monkeypatch.setattr(trials, "MAX_SECONDS", 0.0)

    with pytest.raises(SweepFailed, match="had taken 0 s"):
        Site().release()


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
def test_a_state_has_passed_only_with_evidence_for_every_task(site, has_passed):
    swept = Site(**site).release()

    assert swept.trials.tally.has_passed(State.MIGRATED, swept.files.tasks) is has_passed

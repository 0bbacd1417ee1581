"""A logged exception clears the tasks that did not log it, and keeps its losses together."""

from dataclasses import replace

import pytest

from pytest_swarm.analysis.causes.exceptions import exception_kind, match_exceptions
from pytest_swarm.analysis.causes.recording import RunRecording, to_json
from tests.unit.pytest_swarm.analysis.causes.scenes import NEW, OTHER, WITHDRAWN, loss_in
from tests.unit.pytest_swarm.analysis.causes.test_recording import stored
from tests.unit.pytest_swarm.analysis.logger_output import OUTPUT

RUBY = 'ActionView::Template::Error (undefined method `signature\' for #<User id: 7, name: "{}">):'
LINES = [RUBY, "KeyError: 'total'", "TypeError: Cannot read properties of undefined (reading 'id')"]
KEY_ERROR = "KeyError: 'total'"
STOPS_LATE = replace(WITHDRAWN, stop_requested=33.0)
AT_THE_STOP = 34.8
"""The old task exits at 35 s, and the new one has run since 26 s."""


def run_of(failures, earlier=(), **settings):
    """Each failure has a time, the task that logged it, and the line. The requests' own tasks are unknown."""
    (first, *_), *later = failures
    successes = [(at + 0.5, "", "answered") for at in range(70)]
    others = [*((at, "", 500) for at, *_ in later), *successes]
    scene = {"outcome": 500, "at": first, "seconds": 0.1, "others": others, "tasks": [STOPS_LATE, NEW, OTHER]}
    run = loss_in(scene | {"has_healthcheck": True} | settings).run
    logs = {}
    for at, task, line in sorted([*earlier, *failures]):
        logs.setdefault(task, []).append((at + 0.09, line))
    errors = [entry for entry in run.ledger.losses if run.facts.may_log_exception(entry.record)]
    exceptions = match_exceptions(errors, logs, 20.0)
    return RunRecording(run.ledger, [(run.tasks, replace(run.facts, exceptions=exceptions))])


def causes(*failures, **settings):
    run = run_of(failures, **settings)
    found = {cause.code: cause.count for cause in run.causes()}
    assert {cause.code: cause.count for cause in stored(run).causes()} == found
    return found


@pytest.mark.parametrize(
    ("task", "line", "is_of_stop"), [("old", KEY_ERROR, True), ("new", "GET / 500", True), ("new", KEY_ERROR, False)]
)
def test_an_exception_of_another_task_refutes_a_stop(task, line, is_of_stop):
    assert ("errors-while-stopping" in causes((AT_THE_STOP, task, line))) is is_of_stop


@pytest.mark.parametrize("task", ["new", "other"])
def test_an_exception_just_after_a_start_does_not_blame_the_healthcheck(task):
    assert causes((26.1, task, KEY_ERROR)) == {"unknown": 1}


@pytest.mark.parametrize(("moment", "line"), [(26.1, "GET / 500"), (AT_THE_STOP, "GET / 500")], ids=["start", "stop"])
def test_errors_that_only_coincide_with_a_start_or_a_stop_get_no_fix(moment, line):
    (cause,) = run_of([(moment, "new", line)]).causes()

    assert (cause.advice, cause.config) == ("", "")
    assert cause.message.startswith("requests got errors")
    assert "tasks" in dict(cause.evidence)


def test_an_exception_of_the_stopping_task_gets_the_fix_of_a_stop():
    (cause,) = run_of([(AT_THE_STOP, "old", "OSError: pool is closed")], tasks=[WITHDRAWN, NEW, OTHER]).causes()

    assert "close the listener" in cause.advice


def test_an_exception_from_before_the_change_refutes_nothing():
    found = causes((AT_THE_STOP, "new", KEY_ERROR), earlier=[(5.0, "old", KEY_ERROR)])

    assert found == {"errors-while-stopping": 1}


@pytest.mark.parametrize("line", LINES)
@pytest.mark.parametrize("first", [26.1, AT_THE_STOP], ids=["at a start", "at a stop"])
def test_one_exception_has_one_cause(line, first):
    found = causes((first, "new", line.format("Ann")), (38.0, "new", line.format("Bo")), (60.0, "new", line.format("")))

    assert len(found) == 1
    assert set(found) <= {"unknown", "service-failure"}


def test_another_exception_keeps_its_own_cause():
    found = causes((AT_THE_STOP, "old", "OSError: pool is closed"), (60.0, "new", KEY_ERROR))

    assert found == {"errors-while-stopping": 1, "service-failure": 1}


@pytest.mark.parametrize(("task", "code"), [("other", "errors-while-stopping"), ("new", "service-failure")])
def test_a_stop_explains_a_stray_loss_with_its_exception_unless_the_other_version_logged_that(task, code):
    at_the_stop = [(AT_THE_STOP - step / 20, "old", KEY_ERROR) for step in range(5)]

    assert causes(*at_the_stop, (60.0, task, KEY_ERROR)) == {code: 6}


def test_a_stop_explains_a_loss_just_outside_its_period():
    found = causes(
        (31.5, "old", KEY_ERROR), (32.2, "old", KEY_ERROR), tasks=[replace(STOPS_LATE, finished=33.0), OTHER]
    )

    assert found == {"errors-while-stopping": 2}


def test_a_line_belongs_to_one_request_but_any_task_that_logged_then_may_have_had_it():
    run = run_of([(30.0, "old", "GET / 503"), (30.05, "new", KEY_ERROR), (30.2, "other", "OSError: b")])
    ((_, facts),) = run.services

    assert [facts.logging_tasks(entry.record) for entry in run.ledger.losses] == [set(), {"new", "other"}, {"other"}]


def test_a_recording_has_no_text_of_an_exception():
    assert "wombat" not in str(to_json(run_of([(30.0, "new", "KeyError: 'wombat'")])))


@pytest.mark.parametrize(
    ("first", "second", "is_same"),
    [
        ("TypeError: <Cart object at 0x7fa1> in order 7", "TypeError: <Cart object at 0x7bc2> in order 81", True),
        ("KeyError: 'total'", "KeyError: 'locale'", False),
    ],
)
def test_only_ids_and_objects_vary_in_one_exception(first, second, is_same):
    assert (exception_kind(first) == exception_kind(second)) is is_same


@pytest.mark.parametrize("library", ["zap", "zap-console", "slog-text"])
def test_one_error_has_one_cause_whichever_handler_logs_it(library):
    """The stream fails after its status, and only just after the start of the new task."""
    request = OUTPUT[library][0]
    stream = request.replace("request failed", "event stream failed").replace("logError", "orderEvents")
    stream = stream.replace("/orders/7", "/orders/8/events")

    found = causes((26.1, "new", stream), (38.0, "new", request), (60.0, "new", request), outcome=200)

    assert found == {"unknown": 3}

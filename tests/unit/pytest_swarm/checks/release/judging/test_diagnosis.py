"""A problem says only what its cells show, and hides only the warnings that belong to it."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.observations import (
    CRASHED,
    UNSERVED,
    Aspect,
    Cell,
    Example,
    Judgment,
    Subject,
    Visitor,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.judging import diagnosis
from pytest_swarm.checks.release.judging.reasons import Reason
from pytest_swarm.checks.release.judging.views import audit_from
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.checks.release.schedules.under_load.test_problems import swept

FAILED, SUSPECT = Judgment.FAILED, Judgment.SUSPECT
MISSING = 'column "archived_at" of relation "tickets" does not exist'


def cell(subject, symptom, example, judgment, state):
    return Cell(
        state=state, subject=subject, judgment=judgment, attempts=4, failures=4, symptom=symptom, example=example
    )


def request(visitor=Visitor.NEW, status=500, judgment=FAILED, state=State.NEW):
    subject = Subject(Aspect.STATUS, "GET /list", "Agent.list" if visitor else "", visitor)
    example = Example(f"returns {status}", "GET /list", status)
    return cell(subject, UNSERVED if status == 502 else str(status), example, judgment, state)


def error(service, line="KeyError: 'total'", judgment=SUSPECT, state=State.NEW):
    version = "" if service in ("db", "proxy") else "new"
    subject = Subject(Aspect.LOG, service, is_worker=service == "worker")
    return cell(subject, line, Example(line, version=version), judgment, state)


def job(queue="mail", judgment=FAILED, state=State.NEW):
    example = Example("fails a job", version="new", worker="worker")
    return cell(Subject(Aspect.JOB, queue, is_worker=True), "failed", example, judgment, state)


CRASH = cell(Subject(Aspect.EXIT, "worker", is_worker=True), CRASHED, Example("exited"), FAILED, State.NEW)
GATEWAY_ERRORS = request(None, 502, SUSPECT)


@pytest.mark.parametrize(
    ("cells", "cause"),
    [
        ([job()], SkewCause.NEW_JOBS),
        ([job(), error("worker", judgment=FAILED)], SkewCause.NEW_JOBS),
        ([error("worker", judgment=FAILED)], SkewCause.NEW_ERRORS),
        ([job(), request()], SkewCause.NEW_VERSION),
        ([error("api", judgment=FAILED, state=State.OLD_WEB)], SkewCause.SERVICES),
    ],
)
def test_a_headline_names_what_has_failed(cells, cause):
    (problem,) = audit_from(cells).problems

    assert problem.message == cause.message
    assert "stored" not in problem.fix
    assert "cache" not in problem.fix


@pytest.mark.parametrize("status", [404, 422, 500])
@pytest.mark.parametrize("visitor", [Visitor.NEW, Visitor.FROM_OLD])
def test_a_status_alone_names_no_cause_and_gives_no_fix(visitor, status):
    (problem,) = audit_from([request(visitor, status)]).problems

    assert (problem.result, problem.fix) == ("GET /list fails on the new version, and the run does not show why", "")


@pytest.mark.parametrize(("service", "lost"), [("worker", [0, 10]), ("web", [10])])
def test_the_error_of_a_worker_explains_no_lost_request(service, lost):
    problems = audit_from([error(service, judgment=FAILED)]).problems

    found = problems_of(swept((Cause.NEW_VERSION_BROKEN, range(160, 170)), problems=problems))

    assert [problem.lost for problem in found] == lost


UNRELATED = {
    "a worker beside a route": ([request()], error("worker")),
    "the application beside a gateway error": ([GATEWAY_ERRORS], error("web")),
    "another exception of a service": ([error("web", "OSError: disk", FAILED)], error("web")),
    "a worker before its failed jobs": ([job(state=State.OLD_WEB)], error("worker", state=State.UPDATE)),
    "another queue": ([job()], job("reports", SUSPECT)),
    "a job beside a later error": ([error("worker", judgment=FAILED)], job(judgment=SUSPECT, state=State.UPDATE)),
}
RELATED = {
    "the server of a route": ([request()], error("web")),
    "the proxy of a gateway error": ([GATEWAY_ERRORS], error("proxy", "no live upstreams")),
    "the last words of a worker": ([CRASH], error("worker")),
    "the worker of a job": ([job()], error("worker")),
    "the job of an error": ([error("worker")], job(judgment=SUSPECT)),
    "the same error in another state": ([request(), error("web")], error("worker", state=State.UPDATE)),
    "the database's own words": ([error("worker", f"PG::Error: {MISSING}", FAILED)], error("db", f"ERROR: {MISSING}")),
}


@pytest.mark.parametrize("case", [*UNRELATED, *RELATED])
def test_a_failure_hides_only_a_related_warning(case):
    others, suspect = (UNRELATED | RELATED)[case]

    assert (suspect in audit_from([*others, suspect]).suspects) is (case in UNRELATED)


@pytest.mark.parametrize(("during", "quoted"), [("GET /list", ["KeyError: 'total'"]), ("GET /other", []), ("", [])])
def test_an_error_that_did_not_recur_belongs_to_the_request_that_logged_it(during, quoted):
    logged = error("web")
    logged = replace(logged, example=replace(logged.example, during=during))

    (problem,) = audit_from([request(), logged]).problems

    assert [each.line for each in problem.errors] == quoted


@pytest.mark.parametrize(
    ("line", "routes"),
    [("KeyError: 'total'", [["GET /list", "GET /other"]]), ("OSError: disk", [["GET /list"], ["GET /other"]])],
)
def test_a_failure_without_a_cause_joins_another_only_with_the_same_error(line, routes):
    found = {"GET /list": Reason(SkewCause.OWN_FAULT), "GET /other": Reason(SkewCause.NEW_VERSION, has_fix=False)}
    failed = []
    for route, text in zip(found, ["KeyError: 'total'", line], strict=True):
        subject = Subject(Aspect.STATUS, route, route, Visitor.NEW)
        failed.append(cell(subject, "500", Example("returns 500", route, 500), FAILED, State.NEW))
        logged = error("web", text, FAILED)
        failed.append(replace(logged, example=replace(logged.example, during=route)))

    problems = diagnosis.problems_of(failed, [], SimpleNamespace(of=lambda cell: found[cell.example.route]))

    assert [[failure.route for failure in problem.failures] for problem in problems] == routes

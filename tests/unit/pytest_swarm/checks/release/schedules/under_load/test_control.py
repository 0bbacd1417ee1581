"""What the control accepts as normal, and which symptoms a later sweep has."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from pytest_swarm.analysis.audits.release.observations import Visitor
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import EarlyFailure
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.probes.locust.control import ControlSweep, observe_load, observe_steps
from swarm_loadgen.record import ACCEPTED, ANSWERED, HTTP_ERROR, REFUSED, SIGNED_OUT, ClientRecord, Shape
from swarm_loadgen.sweep.messages import Step
from swarm_loadgen.user_file.reports import TaskError

TASK = "Buyer.buy"
START = "Buyer.on_start"
VISITORS = {"new": Visitor.NEW, "old": Visitor.FROM_OLD}


def request(status: int | None = 200, path: str = "/cart", **fields: Any) -> ClientRecord:
    kind = REFUSED if status is None else ANSWERED if status < 400 else HTTP_ERROR
    return ClientRecord("sweep", "shop:80", 0.0, 0.0, path=path, status=status, **{"request_class": kind, **fields})


def error(kind: str = "KeyError", message: str = "'id'") -> TaskError:
    return TaskError(0.0, "locustfile.py:7", "", kind, message, "", follows_failure=False)


def step(*records: ClientRecord, task: str = TASK, cohort: str = "new", **fields: Any) -> Step:
    return Step(cohort, task, list(records), **fields)


def control(*steps: Step, of_load: Sequence[ClientRecord] = (), status_only: bool = False) -> ControlSweep:
    normal = ControlSweep(steps, of_load, status_only=status_only)
    normal.rows = [
        *observe_load(State.OLD, of_load),
        *observe_steps(State.OLD, steps, VISITORS, normal, is_of_old_file=False),
    ]
    return normal


def judged(normal: ControlSweep, *steps: Step):
    """Return the examples of the new failures, by task, visitor and symptom, and the tasks with a success."""
    rows = observe_steps(State.NEW, steps, VISITORS, normal, is_of_old_file=False)
    cells = [cell for cell in judge([*normal.rows, *rows]) if cell.state is State.NEW]
    new = {
        (cell.subject.task, cell.subject.visitor, cell.symptom): cell.example
        for cell in cells
        if cell.judgment == "suspect"
    }
    return new, {cell.subject.task for cell in cells if cell.subject.aspect == "status" and not cell.symptom}


def symptoms(normal: ControlSweep, *steps: Step) -> list[str]:
    return [symptom for _, _, symptom in judged(normal, *steps)[0]]


HEALTHY = control(step(request()))


def test_a_successful_request_passes_its_task() -> None:
    assert judged(HEALTHY, step(request()), step(task="Buyer.idle")) == ({}, {TASK})


@pytest.mark.parametrize(
    ("later", "what", "detail"),
    [
        (step(request(500)), "500", "returns 500"),
        (step(request(502)), "unserved", "returns 502"),
        (step(request(None)), "unserved", "fails: "),
        (
            step(request(request_class=HTTP_ERROR, detail="empty")),
            "rejected",
            "fails the Locust task's own check: empty",
        ),
        (step(request(), error=error()), "KeyError", "raises KeyError: 'id', at locustfile.py:7"),
        (step(request(500), error=error()), "500", "returns 500"),
        (step(request(), is_cut=True), "no-end", "does not end within 20 s"),
    ],
)
def test_a_new_failure_is_one_symptom(later: Step, what: str, detail: str) -> None:
    ((symptom, failure),) = judged(HEALTHY, later)[0].items()

    assert symptom == (TASK, Visitor.NEW, what)
    assert failure.text.startswith(detail)


def test_an_exception_without_a_request_is_no_fault_of_the_release() -> None:
    assert not symptoms(HEALTHY, step(error=error()))


def test_an_accepted_status_neither_fails_nor_passes() -> None:
    assert judged(HEALTHY, step(request(409, request_class=ANSWERED, error=ACCEPTED))) == ({}, set())


@pytest.mark.parametrize(("status_only", "expected"), [(False, [SIGNED_OUT]), (True, [])])
def test_a_login_form_in_place_of_a_page_is_a_symptom(status_only: bool, expected: list[str]) -> None:
    normal = control(step(request(shape=Shape("text/html", title="Cart"))), status_only=status_only)
    form = request(shape=Shape("text/html", title="Welcome", asks_to_log_in=True))

    assert symptoms(normal, step(form)) == expected


@pytest.mark.parametrize("normal", [control(step(request(409))), control(of_load=[request(409)])])
def test_a_failure_on_the_old_version_excuses_only_its_own_status(normal: ControlSweep) -> None:
    assert symptoms(normal, step(request(409), request(500))) == ["500"]


def test_a_failure_of_a_task_excuses_its_random_routes_but_not_those_that_succeeded() -> None:
    normal = control(step(request(), request(404, "/users/ann")))

    assert not symptoms(normal, step(request(404, "/users/bob")))
    assert symptoms(normal, step(request(404))) == ["404"]


def test_a_failed_login_hides_the_tasks_of_that_user_only() -> None:
    steps = [step(request(500, "/login"), task=START), step(request(401)), step(request(401), cohort="old")]

    found = judged(HEALTHY, *steps)[0]

    assert list(found) == [(START, Visitor.NEW, "500"), (TASK, Visitor.FROM_OLD, "401")]
    assert [failure.is_denied for failure in found.values()] == [False, True]


def test_nothing_counts_after_a_rate_limit() -> None:
    assert judged(HEALTHY, step(request(429)), step(request(500), task="Buyer.pay")) == ({}, set())


def test_a_user_without_an_account_neither_fails_nor_excuses_others() -> None:
    anonymous = step(request(401), lacks_login=True)
    normal = control(step(request(), cohort="old"), anonymous)

    assert not symptoms(HEALTHY, anonymous)
    assert symptoms(normal, step(request(401), cohort="old")) == ["401"]


@pytest.mark.parametrize(
    ("raised", "expected"),
    [
        (error("IndexError", "pop from empty list"), []),
        (error("Empty", ""), []),
        (error("IndexError", "list index out of range"), ["IndexError"]),
    ],
)
def test_a_start_may_run_out_of_accounts_after_its_first_request(raised: TaskError, expected: list[str]) -> None:
    assert symptoms(HEALTHY, step(request(path="/login"), task=START, error=raised)) == expected


@pytest.mark.parametrize(
    ("steps", "reason"),
    [
        ([step(request(500)), step(request())], ""),
        ([step(request(), is_cut=True)], "a run takes longer than 20 s"),
        ([step(request(404))], "on the old version, GET /cart returns 404"),
        ([step(error=error())], "on the old version, locustfile.py:7 raises KeyError"),
        ([step()], "no request was sent"),
        ([step(task=START, is_cut=True)], "on the old version, Buyer.on_start does not end in time"),
        ([step(task=START)], "no user got that far"),
    ],
)
def test_why_a_task_is_not_judged(steps: list[Step], reason: str) -> None:
    assert control(*steps).why_not_judged(TASK) == reason


def test_later_sweeps_leave_out_endless_tasks_but_no_start() -> None:
    assert control(step(is_cut=True), step(task=START, is_cut=True)).endless == {TASK}


def test_what_only_the_new_file_cannot_do_on_the_old_version() -> None:
    old = control(step(request(409)))
    new = control(step(request(409), request(502)), step(request(404, "/export"), task="Buyer.export"))

    failures = new.failures_beyond(old)

    assert failures == [EarlyFailure(route="GET /export", status=404)]
    assert new.tasks_with(failures) == {"Buyer.export"}


def test_a_failure_with_shortened_sleeps_is_suspect_but_no_part_of_the_control() -> None:
    steps = step(request(500), may_need_sleeps=True), step(request())

    assert symptoms(HEALTHY, *steps) == ["500"]
    assert symptoms(control(*steps), step(request())) == []
    assert symptoms(control(*steps), step(request(500))) == ["500"]

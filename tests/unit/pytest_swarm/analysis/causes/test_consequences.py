"""A loss that follows from another loss, or from a fault, is no fault of its own."""

from dataclasses import replace

import pytest

from pytest_swarm.analysis.causes.recording import RunRecording
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import SIGNED_OUT
from tests.unit.pytest_swarm.analysis.causes.scenes import OTHER, REFUSED, loss_in
from tests.unit.pytest_swarm.analysis.causes.test_recording import stored

SUCCESSES = [(1.0, "", "answered"), (70.0, "", "answered")]


@pytest.mark.parametrize(
    ("follows", "causes"),
    [("run-000000", {"not-listening": 2}), (None, {"not-listening": 1, "rejected-by-application": 1})],
)
def test_a_form_without_its_token_belongs_to_the_loss_of_its_page(follows, causes):
    run = loss_in(REFUSED | {"task": "new", "users_started": 0.0, "others": [(28.6, "", 419), *SUCCESSES]}).run
    run.ledger.losses[1].record.follows = follows
    recording = RunRecording(run.ledger, [(run.tasks, run.facts)])

    assert {cause.code: cause.count for cause in stored(recording).causes()} == causes


def kill(task):
    return Operation("a task killed", 20.0, 22.0, is_fault=True, killed_task=task)


@pytest.mark.parametrize(
    ("operation", "store_exit", "code"),
    [
        (kill("old"), 80.0, "session-not-shared"),
        (kill("db"), 80.0, "unknown"),
        (Operation("update", 20.0, 40.0), 80.0, "session-not-shared"),
        (Operation("update", 20.0, 40.0), 21.0, "unknown"),
    ],
    ids=["its own task", "another task", "its restart", "a store's restart"],
)
def test_sessions_are_blamed_on_the_tasks_only_if_nothing_else_has_happened(operation, store_exit, code):
    run = loss_in({"outcome": 200, "at": 60.0, "operations": [operation], "has_session": True}).run
    run.ledger.losses[0].record.error = SIGNED_OUT
    store = replace(run.facts, name="db", is_measured=False, harm_of_second_task="is a database")
    others = [([TaskLifetime(1, 0.0, store_exit, task="db"), OTHER], store)]

    (cause,) = RunRecording(run.ledger, [(run.tasks, run.facts), *others]).causes()

    assert cause.code == code

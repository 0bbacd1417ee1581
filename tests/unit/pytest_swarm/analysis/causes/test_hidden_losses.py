"""When a run without losses is owed to swarmd, and what the service then needs."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Sequence

import pytest

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.fixes import Form
from pytest_swarm.analysis.causes.hidden_losses import NewTask, Safeguards, hidden_loss, safeguards_used
from pytest_swarm.analysis.causes.service_facts import ServiceFacts, TaskFacts
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from tests.support.pasting import keywords_in

CHECK = ("curl", "-f", "http://127.0.0.1:80/")
WEB = ServiceFacts(replicas=1, order="start-first", has_healthcheck=False, awaits_listening=True, check=CHECK)
DRAIN = Operation("drain n1", 10.0, 15.0)


def ran(task: str, since: float, withdrawn: float = math.inf, node: str = "n1") -> list[Transition]:
    states = [
        (since, "running", "running"),
        (withdrawn, "running", "shutdown"),
        (withdrawn + 1, "shutdown", "shutdown"),
    ]
    return [Transition(time, task, 1, node, *state) for time, *state in states if time < math.inf]


def used(
    new: Sequence[NewTask],
    *tasks: list[Transition],
    healthcheck: tuple[str, ...] = CHECK,
    during: Operation | None = None,
) -> Safeguards:
    transitions = [transition for task in tasks for transition in task]
    facts = {transition.task: TaskFacts(healthcheck=healthcheck) for transition in transitions}
    return safeguards_used(new, transitions, facts, [during] if during else [])


@pytest.mark.parametrize(
    ("since", "withdrawn", "healthcheck", "is_awaited"),
    [
        (14.0, 14.2, (), True),
        (0.001, 0.2, (), True),
        (14.0, 14.0, (), True),
        (14.0, 14.2, CHECK, False),
        (14.0, 9.0, (), False),
    ],
    ids=["slow", "fast", "withdrawn in the same poll", "healthcheck", "no other task served"],
)
def test_a_task_without_a_healthcheck_is_awaited_at_any_speed(since, withdrawn, healthcheck, is_awaited) -> None:
    new = NewTask("new", 1, "update_config", "start-first")

    found = used([new], ran("old", 0, withdrawn), ran("new", since), healthcheck=healthcheck)

    assert found == Safeguards(awaited_listening=is_awaited)


def test_a_task_that_never_ran_needed_no_safeguard() -> None:
    assert not used([NewTask("new", 2, "update_config", "stop-first", 0)], ran("old", 0))


@pytest.mark.parametrize(
    ("order", "parallelism", "is_overruled"),
    [
        ("stop-first", 2, True),
        ("stop-first", 5, True),
        ("stop-first", 0, True),
        ("stop-first", 1, False),
        ("start-first", 2, False),
    ],
)
def test_a_policy_that_stops_all_replicas_is_overruled(order: str, parallelism: int, is_overruled: bool) -> None:
    new = [NewTask(name, 2, "update_config", order, parallelism) for name in ("c", "d")]

    found = used(new, ran("a", 0, 10), ran("b", 0, 13), ran("c", 12), ran("d", 15))

    assert found.overruled == ({"update_config": 2} if is_overruled else {})


def test_a_policy_that_was_followed_is_not_overruled() -> None:
    new = [NewTask(name, 2, "update_config", "stop-first", 2) for name in ("c", "d")]

    assert not used(new, ran("a", 0, 10), ran("b", 0, 10), ran("c", 12), ran("d", 12))


@pytest.mark.parametrize(
    ("replicas", "tasks", "drained"),
    [
        (1, [ran("a", 0, 12.2), ran("new", 12, node="n2")], 1),
        (1, [ran("a", 0, 15.2), ran("new", 15.2, node="n2")], 1),
        (2, [ran("a", 0, 10.5), ran("b", 0, 13), ran("new", 12, node="n2")], 2),
        (1, [ran("a", 0, 10.5), ran("new", 13, node="n2")], 0),
        (2, [ran("a", 0, 12.2), ran("b", 0, node="n3"), ran("new", 12, node="n2")], 0),
        (2, [ran("a", 0, 12.2), ran("b", 0, 15.5, node="n3"), ran("new", 12, node="n2")], 0),
        (2, [ran("a", 0, 8, node="n3"), ran("b", 0, 10.5), ran("new", 10.1, node="n2")], 0),
        (1, [ran("a", 0, 30.2), ran("new", 30, node="n2")], 0),
    ],
    ids=[
        "the only replica",
        "seen after the drain",
        "all replicas",
        "stopped first",
        "another replica stays",
        "the next drain follows at once",
        "the last drain is seen late",
        "replaced later",
    ],
)
def test_a_drain_of_all_replicas_is_bridged(replicas: int, tasks: list[list[Transition]], drained: int) -> None:
    assert used([NewTask("new", replicas)], *tasks, during=DRAIN) == Safeguards(drained_replicas=drained)


@pytest.mark.parametrize(
    ("new", "operation"),
    [(NewTask("new", 1, "update_config", "start-first"), DRAIN), (NewTask("new", 1), Operation("update", 10, 15))],
)
def test_only_a_drain_counts_as_one(new: NewTask, operation: Operation) -> None:
    assert not used([new], ran("old", 0, 12.2), ran("new", 12), during=operation)


def test_the_fixes_of_a_stack_are_compose_keys() -> None:
    facts = dataclasses.replace(WEB, name="api")

    loss = hidden_loss(Safeguards(True, {"update_config": 2, "rollback_config": 2}), facts)

    assert loss.text.startswith("A new task of api had no healthcheck: swarmd withheld its traffic until it ")
    assert "The rollback policy of api is stop-first for all 2 replicas at once" in loss.text
    assert fixes.render(loss.fixes).startswith("# in the service api\nhealthcheck:\n")
    policies = {"update_config": {"parallelism": 1}, "rollback_config": {"parallelism": 1}}
    assert fixes.nested(loss.fixes)["deploy"] == policies


def test_the_fixes_of_a_single_service_are_keywords() -> None:
    loss = hidden_loss(Safeguards(True, {"update_config": 2}, 1), dataclasses.replace(WEB, form=Form.DEPLOY))

    healthcheck = {"test": ["CMD", *CHECK], "start_period": "2m"}
    assert keywords_in(fixes.render(loss.fixes)) == {"healthcheck": healthcheck, "parallelism": 1, "replicas": 2}


@pytest.mark.parametrize("change", [{"has_healthcheck": True}, {"has_host_ports": True}, {"awaits_listening": False}])
def test_a_start_needs_nothing_if_the_release_adds_a_healthcheck_or_nothing_is_withheld(change) -> None:
    assert hidden_loss(Safeguards(awaited_listening=True), dataclasses.replace(WEB, **change)) is None


@pytest.mark.parametrize(
    ("replicas", "harm", "advice"), [(1, "is a database", "that downtime: web is a database."), (2, "", "Spread")]
)
def test_a_second_replica_is_advised_only_if_it_helps(replicas: int, harm: str, advice: str) -> None:
    loss = hidden_loss(Safeguards(drained_replicas=replicas), dataclasses.replace(WEB, harm_of_second_task=harm))

    assert (advice in loss.text, loss.fixes) == (True, ())

"""The choice of experiments and their conclusion, in simulated worlds; and what a private stack consists of."""

import random

import pytest
from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import Experiment, Investigation, Part, PartKind, Recurrence
from pytest_swarm.analysis.audits.release.observations import Aspect, Row, Subject, Visitor
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.responses.significance import Share
from pytest_swarm.checks.release.judging.experiment_decisions import (
    Dependence,
    Effect,
    Inference,
    Question,
    SetUp,
    conclude,
    next_set_up,
    outcome_of,
    with_run,
)
from pytest_swarm.checks.release.stages.swarm.call_graph import Call, CallGraph
from pytest_swarm.checks.release.stages.swarm.parts import with_unknown_stores
from pytest_swarm.stack.copy_specs import host_entries

KEY = Aspect.STATUS, "GET /", "500"


def parts(caches, databases):
    stores = [Part(PartKind.STORE, str(number), number >= caches) for number in range(caches + databases)]
    return Part(PartKind.TASKS), *stores


def investigate(all_parts, fails):
    """`fails` gets the fresh parts and the number of the experiment."""
    found = Investigation(all_parts)
    while set_up := next_set_up([Question(KEY, frozenset())], found):
        assert len(found.experiments) < 20
        fresh = all_parts[: set_up.level]
        tally = Recurrence(KEY)
        while outcome_of(tally) is Effect.UNCLEAR and tally.attempts < 20:
            failed = fails(fresh, len(found.experiments))
            tally = Recurrence(KEY, tally.attempts + 1, tally.failures + failed, tally.successes + (not failed))
        found = replace(found, experiments=(*found.experiments, Experiment(fresh, set_up.users, (tally,))))
    return found


@pytest.mark.parametrize("caches", range(4))
@pytest.mark.parametrize("databases", range(3))
def test_the_cure_is_the_culprit_or_all_parts_that_need_the_same_setup(caches, databases):
    all_parts = parts(caches, databases)
    for culprit in all_parts:
        found = investigate(all_parts, lambda fresh, _, culprit=culprit: culprit not in fresh)

        conclusion = conclude(KEY, found)

        assert conclusion.cure == (all_parts[1 + caches :] if culprit.needs_setup else (culprit,))
        assert culprit not in conclusion.without_effect
        # No migration may run beside a store of the stack itself.
        assert all(each.fresh == all_parts for each in found.experiments if any(p.needs_setup for p in each.fresh))


@pytest.mark.parametrize("expiry", range(1, 3))
def test_a_failure_that_ends_by_itself_has_no_cure(expiry):
    found = investigate(parts(3, 1), lambda _, number: number < expiry)

    assert conclude(KEY, found).dependence is Dependence.UNKNOWN


@pytest.mark.integration
@pytest.mark.parametrize("rate", [0.2, 0.35, 0.5, 0.8])
def test_a_failure_that_depends_on_nothing_gets_a_cure_in_under_1_of_100_runs(rate):
    chance = random.Random(1)

    cures = [conclude(KEY, investigate(parts(2, 1), lambda *_: chance.random() < rate)).cure for _ in range(300)]

    assert sum(map(bool, cures)) < 3


def test_a_failure_in_half_of_the_attempts_mostly_gets_its_cure():
    chance = random.Random(1)
    all_parts = parts(2, 1)

    def fails(fresh, _):
        return all_parts[2] not in fresh and chance.random() < 0.5

    cures = [conclude(KEY, investigate(all_parts, fails)).cure for _ in range(100)]

    assert cures.count((all_parts[2],)) > 75


TASKS, CACHE, QUEUE = PARTS = parts(2, 0)
MOVED = SetUp(1, Visitor.FROM_NEW)
RESULTS = {
    "fails": {"tallies": (Recurrence(KEY, 3, 3, 0),)},
    "rare": {"tallies": (Recurrence(KEY, 8, 4, 4),)},
    "works": {"tallies": (Recurrence(KEY, 8, 0, 8),)},
    "unclear": {"tallies": (Recurrence(KEY, 8, 1, 7),)},
    "blocked": {"tallies": (Recurrence(KEY, 3, 3, 0),), "obstacle": "it did not start"},
    "breaks": {"tallies": (Recurrence(KEY, 3, 3, 0),), "side_effects": ("GET /other",)},
}


def after(history, all_parts=PARTS):
    """`history` has the level, or `moved`, and the result of each experiment, as in "0 fails, 2 works"."""
    experiments = []
    for level, result in (each.split() for each in history.split(", ") if each):
        set_up = MOVED if level == "moved" else SetUp(int(level))
        experiments.append(Experiment(all_parts[: set_up.level], set_up.users, **RESULTS[result]))
    return Investigation(all_parts, tuple(experiments))


@pytest.mark.parametrize(
    ("history", "may_be_local", "needed"),
    [
        ("", False, SetUp(0)),
        ("0 unclear", False, None),
        ("0 blocked", False, SetUp(2)),
        ("0 fails", False, SetUp(2)),
        ("0 fails, 2 fails", False, SetUp(3)),
        ("0 fails, 2 blocked", False, SetUp(3)),
        ("0 fails, 2 fails, 3 fails", False, SetUp(3)),
        ("0 fails, 2 fails, 3 fails, 3 fails", False, None),
        ("0 fails, 2 fails, 3 works", False, SetUp(2)),
        ("0 fails, 2 fails, 3 works, 2 fails", False, None),
        ("0 fails, 2 fails, 3 works, 2 works", False, None),
        ("0 fails, 2 rare, 3 works, 2 rare", False, SetUp(3)),
        ("0 fails, 2 works, 1 fails", False, None),
        ("0 fails, 2 works, 1 works", False, MOVED),
        ("0 fails, 2 works, 1 works, moved works", False, SetUp(0)),
        ("0 fails, 2 works, 1 works, moved fails", False, None),
        ("", True, SetUp(1)),
        ("1 fails", True, SetUp(0)),
        ("1 works", True, MOVED),
        ("1 works, moved rare", True, SetUp(1)),
        ("1 works, moved fails", True, None),
    ],
)
def test_the_next_experiment(history, may_be_local, needed):
    assert next_set_up([Question(KEY, frozenset(), may_be_local)], after(history)) == needed


@pytest.mark.parametrize(
    ("history", "inference"),
    [
        ("1 works, moved fails", Inference(Dependence.OTHER_TASK, (), (), Share(3, 3), Share(0, 8))),
        ("2 works, 1 fails", Inference(Dependence.PARTS, (CACHE,), (TASKS,), Share(3, 3), Share(0, 8))),
        ("1 works, 0 fails", Inference(Dependence.PARTS, (TASKS,), (), Share(3, 3), Share(0, 8))),
        ("2 works, 1 breaks", Inference(Dependence.PARTS, (CACHE,), (TASKS,), Share(3, 3), Share(0, 8))),
        ("3 fails", Inference(Dependence.NONE, (), PARTS, Share(3, 3))),
        ("3 breaks", Inference(Dependence.UNKNOWN)),
        ("3 works, 2 breaks", Inference(Dependence.UNKNOWN)),
        ("3 blocked", Inference(Dependence.UNKNOWN)),
        ("2 works, 0 fails", Inference(Dependence.UNKNOWN)),
        ("1 fails, 2 works", Inference(Dependence.UNKNOWN, (), (TASKS,))),
        ("2 works, 1 rare", Inference(Dependence.UNKNOWN, (), (TASKS,))),
        ("2 works, 1 fails, 2 fails, 1 fails", Inference(Dependence.UNKNOWN, (), (TASKS,))),
    ],
)
def test_a_cause_needs_a_significant_cure_with_a_later_control(history, inference):
    assert conclude(KEY, after(history)) == inference


def test_without_parts_nothing_is_concluded():
    assert conclude(KEY, after("0 fails", ())) == Inference(Dependence.UNKNOWN)


@pytest.mark.parametrize(
    ("counts", "effect"),
    [
        ((3, 3, 0), Effect.FAILS),
        ((2, 2, 0), Effect.UNCLEAR),
        ((8, 0, 8), Effect.WORKS),
        ((7, 0, 7), Effect.UNCLEAR),
        ((8, 0, 0), Effect.UNCLEAR),
        ((30, 1, 29), Effect.UNCLEAR),
    ],
)
def test_neither_one_recurrence_nor_another_failure_is_a_cure(counts, effect):
    assert outcome_of(Recurrence(KEY, *counts)) is effect


def row(aspect, name, symptom="", task="browse"):
    return Row(State.NEW, Subject(aspect, name, task), 1, int(bool(symptom)), symptom)


OF_TASK = Aspect.TASK, "browse", "KeyError"


@pytest.mark.parametrize(
    ("key", "rows", "counts"),
    [
        (KEY, [row(Aspect.STATUS, "GET /other", "500")], (5, 2, 1)),
        (KEY, [row(*KEY)], (6, 3, 1)),
        (KEY, [row(*KEY[:2], "404")], (6, 2, 1)),
        (KEY, [row(*KEY[:2]), row(Aspect.STATUS, "GET /other", "500")], (6, 2, 2)),
        (OF_TASK, [row(*OF_TASK[:2]), row(*KEY)], (6, 2, 1)),
        (OF_TASK, [row(*OF_TASK[:2]), row(*KEY, task="other")], (6, 2, 2)),
    ],
    ids=["not requested", "recurred", "another symptom", "worked", "the task's request failed", "the task worked"],
)
def test_what_one_run_adds_to_a_tally(key, rows, counts):
    assert with_run(Recurrence(key, 5, 2, 1), rows) == Recurrence(key, *counts)


def test_a_program_of_others_is_a_store_unless_it_passes_requests_on():
    pairs = [("edge", "inner"), ("inner", "web"), ("web", "kv"), ("web", "search"), ("web", "prices")]
    graph = CallGraph([Call(*pair, 80) for pair in pairs], {"db"}, {"edge", "inner", "kv", "prices", "unused"})

    found = with_unknown_stores(graph, {"edge", "web", "prices"})

    assert found.stores == {"db", "kv", "search"}
    assert found.reached_from("edge") == ["edge", "inner", "web", "prices"]


def test_a_client_finds_the_copy_under_each_name_on_a_network_that_it_has():
    def spec(**aliases):
        networks = [{"Target": network, "Aliases": names} for network, names in aliases.items()]
        return {"Name": "shop_db", "TaskTemplate": {"Networks": networks}}

    attached = [{"Network": {"ID": name}, "Addresses": [f"10.0.{at}.5/24"]} for at, name in enumerate("ab")]
    task = {"NetworksAttachments": attached}
    store = spec(a=["admin"], b=["db"])

    assert host_entries(store, task, spec(b=[])) == [
        f"10.0.1.5 {name}" for name in ("shop_db", "db", "tasks.shop_db", "tasks.db")
    ]
    assert host_entries(store, task, spec(c=[])) == []

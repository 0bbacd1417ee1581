import itertools
import random

from pytest_swarm.analysis.causes.cover import best_covers

FAULTS = "abcdef"


def test_the_covers_are_all_the_smallest_sets_that_explain_every_loss():
    for seed in range(100):
        chance = random.Random(seed)
        needs = [chance.sample(FAULTS, chance.randint(1, 3)) for _ in range(chance.randint(0, 7))]
        sets = [frozenset(each) for size in range(7) for each in itertools.combinations(FAULTS, size)]
        complete = [each for each in sets if all(map(each.intersection, needs))]

        covers = best_covers({tuple((fault, 0) for fault in need): 1 for need in needs})

        assert set(covers) == {each for each in complete if len(each) == len(complete[0])}, seed


def test_doubts_count_for_each_loss_but_never_add_a_fault():
    assert best_covers({(("a", 0), ("b", 1)): 3, (("a", 2), ("b", 0)): 1}) == [{"a"}]

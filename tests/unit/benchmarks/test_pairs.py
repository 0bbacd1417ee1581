"""The full matrix has the coverage that it claims."""

from __future__ import annotations

import itertools

from tests.benchmarks.pairs import DIMENSIONS, all_pairs


def test_every_pair_of_values_occurs() -> None:
    scenarios = all_pairs()
    for (one, ones), (other, others) in itertools.combinations(DIMENSIONS.items(), 2):
        seen = {(getattr(each, one), getattr(each, other)) for each in scenarios}
        assert seen >= set(itertools.product(ones, others)), (one, other)


def test_descriptions_are_unique() -> None:
    descriptions = [each.description for each in all_pairs()]
    assert len(set(descriptions)) == len(descriptions)

"""Draws the histories of a search, one for each item."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_swarm.options import Options
from pytest_swarm.plans.cluster_kinds import kinds_named, kinds_on_cluster
from pytest_swarm.plans.generator import draw_disturbances
from pytest_swarm.plans.plan import StepKind, UpdatePlan
from pytest_swarm.plugin.markers import DISTURBANCES, HISTORY


@dataclasses.dataclass(frozen=True)
class DrawnHistory:
    seed: int
    plan: UpdatePlan
    may_fail: bool

    @property
    def name(self) -> str:
        """Such as `seed3-scale+kill`."""
        return f"seed{self.seed}-{'+'.join(step.kind for step in self.plan.steps)}"


def parametrize(metafunc: pytest.Metafunc, options: Options) -> None:
    """Give the test one item for each seed. A bad marker is an error of the collection."""
    marker = metafunc.definition.get_closest_marker(DISTURBANCES) or getattr(pytest.mark, DISTURBANCES).mark
    try:
        kinds = _kinds_of(marker, options)
    except ValueError as error:
        message = f"the marker {DISTURBANCES} of {metafunc.definition.name}: {error}"
        raise pytest.fail.Exception(message, pytrace=False) from None
    may_fail = bool(marker.kwargs.get("may_fail"))
    histories = [DrawnHistory(seed, draw_disturbances(seed, kinds), may_fail) for seed in options.seeds]
    metafunc.parametrize(HISTORY, histories, indirect=True, ids=lambda history: history.name)


def _kinds_of(marker: pytest.Mark, options: Options) -> frozenset[StepKind]:
    for keyword in marker.kwargs.keys() - {"may_fail"}:
        raise ValueError(f'unknown keyword {keyword!r}: expected kinds such as "changes", and may_fail=True')
    kinds = kinds_on_cluster(kinds_named(marker.args), options.nodes, options.managers)
    if not kinds:
        raise ValueError("the cluster is too small for these kinds: raise --swarm-nodes or --swarm-managers")
    return kinds

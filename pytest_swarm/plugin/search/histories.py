"""Draws the histories of a search, one for each item."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

import pytest

from pytest_swarm.options import Options
from pytest_swarm.plans.cluster_kinds import kinds_named, kinds_on_cluster
from pytest_swarm.plans.generator import draw_disturbances
from pytest_swarm.plans.plan import StepKind, UpdatePlan
from pytest_swarm.plans.service_choice import ServiceChoice
from pytest_swarm.plugin.markers import DISTURBANCES, HISTORY

_KEYWORDS = ("may_fail", "services", "protect", "accept")


@dataclasses.dataclass(frozen=True)
class DrawnHistory:
    seed: int
    plan: UpdatePlan
    may_fail: bool
    choice: ServiceChoice
    accept: Mapping[str, str]
    """The reason for each cause that is an expected failure, by its name."""

    @property
    def name(self) -> str:
        """Such as `seed3-scale+kill`."""
        return f"seed{self.seed}-{'+'.join(step.kind for step in self.plan.steps)}"


def history_of(item: pytest.Function) -> DrawnHistory:
    history = item.callspec.params[HISTORY]
    assert isinstance(history, DrawnHistory)
    return history


def parametrize(metafunc: pytest.Metafunc, options: Options) -> None:
    """Give the test one item for each seed. A bad marker is an error of the collection."""
    marker = metafunc.definition.get_closest_marker(DISTURBANCES) or getattr(pytest.mark, DISTURBANCES).mark
    try:
        kinds = _kinds_of(marker, options)
        choice = _choice_of(marker, kinds)
        accept = _accepted_by(marker)
    except ValueError as error:
        message = f"the marker {DISTURBANCES} of {metafunc.definition.name}: {error}"
        raise pytest.fail.Exception(message, pytrace=False) from None
    may_fail = bool(marker.kwargs.get("may_fail"))
    histories = [DrawnHistory(seed, draw_disturbances(seed, kinds), may_fail, choice, accept) for seed in options.seeds]
    metafunc.parametrize(HISTORY, histories, indirect=True, ids=lambda history: history.name)


def _kinds_of(marker: pytest.Mark, options: Options) -> frozenset[StepKind]:
    for keyword in marker.kwargs.keys() - set(_KEYWORDS):
        raise ValueError(f'unknown keyword {keyword!r}: expected kinds such as "changes", or {", ".join(_KEYWORDS)}')
    kinds = kinds_on_cluster(kinds_named(marker.args), options.nodes, options.managers)
    if not kinds:
        raise ValueError("the cluster is too small for these kinds: raise --swarm-nodes or --swarm-managers")
    return kinds


def _choice_of(marker: pytest.Mark, kinds: frozenset[StepKind]) -> ServiceChoice:
    choice = ServiceChoice(_names_in(marker, "services"), _names_in(marker, "protect"))
    if choice.services and StepKind.RESTART not in kinds:
        raise ValueError('services= chooses what the group "restarts" restarts: add that group')
    for name in set(choice.services).intersection(choice.protect):
        raise ValueError(f"{name!r} is in both services= and protect=: remove it from one")
    return choice


def _names_in(marker: pytest.Mark, keyword: str) -> tuple[str, ...]:
    names = marker.kwargs.get(keyword, ())
    if not isinstance(names, list | tuple | set | frozenset) or not all(isinstance(name, str) for name in names):
        raise ValueError(f'{keyword} is {names!r}: expected a list of service names, such as ["db"]')
    return tuple(names)


def _accepted_by(marker: pytest.Mark) -> dict[str, str]:
    accept = marker.kwargs.get("accept", {})
    if not isinstance(accept, Mapping) or not all(isinstance(name, str) for name in accept):
        raise ValueError(f'accept is {accept!r}: expected {{"NAME": "REASON"}}, with a name from the search\'s summary')
    for name, reason in accept.items():
        if not isinstance(reason, str) or not reason.strip():
            raise ValueError(f"accept has no reason for {name!r}: say why this failure is expected")
    return dict(accept)

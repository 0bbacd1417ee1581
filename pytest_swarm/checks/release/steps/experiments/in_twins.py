"""Repeats what no Locust task brings about, a failed start or a generated request, in two twins of the new version.

One has the old version's data. The other begins as a first deploy does. Both then get the same crawl.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import Experiment, FailureKey, Part, Recurrence
from pytest_swarm.analysis.audits.release.observations import CRASHED, Aspect
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.probes.crawl.twins import Twins
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.client.versions import CopyFailed
from swarm_loadgen.sweep.messages import Generated, Order
from swarm_loadgen.user_file.accepted import route_of


def repeat_start(twins: Twins, names: Mapping[str, str]) -> list[Experiment]:
    """`names` has each service's name in the stack, by its full name."""
    experiments: list[Experiment] = []
    for planned in _set_ups(twins.parts):
        began = time.monotonic()
        keys = [each.key for experiment in experiments for each in experiment.tallies]
        try:
            with twins.running(State.NEW, is_first_deploy=len(planned.fresh) > 1):
                found = replace(planned, tallies=tuple(Recurrence(key, attempts=1, successes=1) for key in keys))
        except sweep_errors() as error:
            crashed = names.get(error.crashed) if isinstance(error, CopyFailed) else None
            found = _crash(planned, crashed, one_line(error)) if crashed else replace(planned, obstacle=one_line(error))
        experiments.append(replace(found, seconds=round(time.monotonic() - began, 3)))
        if not found.tallies:
            break
    return experiments


def repeat_requests(twins: Twins, statuses: Mapping[FailureKey, int], order: Order) -> list[Experiment]:
    """`statuses` are those with which the routes have failed."""
    experiments = []
    for planned in _set_ups(twins.parts):
        began = time.monotonic()
        try:
            with twins.running(State.NEW, is_first_deploy=len(planned.fresh) > 1) as twin:
                sent = twin.crawl(order).generated
            found = replace(planned, tallies=tuple(_tally(key, status, sent) for key, status in statuses.items()))
        except sweep_errors() as error:
            found = replace(planned, obstacle=one_line(error))
        experiments.append(replace(found, seconds=round(time.monotonic() - began, 3)))
        if not any(each.failures for each in found.tallies):
            break
    return experiments


def _set_ups(parts: tuple[Part, ...]) -> list[Experiment]:
    """Without a store or a volume, both twins would be equal."""
    return [Experiment(parts[:1], is_twin=True), Experiment(parts, is_twin=True)] if len(parts) > 1 else []


def _crash(planned: Experiment, service: str, error: str) -> Experiment:
    tally = Recurrence((Aspect.EXIT, service, CRASHED), attempts=1, failures=1, errors=(error,))
    return replace(planned, tallies=(tally,))


def _tally(key: FailureKey, status: int, sent: Sequence[Generated]) -> Recurrence:
    own = [each for each in sent if each.records and route_of(each.record) == key[1]]
    failures = sum(each.record.status == status for each in own)
    return Recurrence(key, attempts=len(own), failures=failures, successes=sum(each.has_worked for each in own))

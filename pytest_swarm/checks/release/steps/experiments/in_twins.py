"""Repeats what no Locust task brings about, a failed start or a generated request, in two twins of the new version.

One has the old version's data. The other begins as a first deploy does. Both then get the same requests.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import Experiment, FailureKey, Recurrence
from pytest_swarm.analysis.audits.release.observations import CRASHED, Aspect
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.probes.crawl.twins import Twin, Twins
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.client.versions import CopyFailed
from swarm_loadgen.sweep.messages import Offer, Order
from swarm_loadgen.user_file.accepted import route_of

_Tallies = tuple[Recurrence, ...]


def repeat_start(twins: Twins, names: Mapping[str, str]) -> list[Experiment]:
    """`names` has each service's name in the stack, by its full name."""
    crashes: list[FailureKey] = []

    def start(running: AbstractContextManager[Twin]) -> _Tallies:
        try:
            with running:
                return tuple(Recurrence(key, attempts=1, successes=1) for key in crashes)
        except CopyFailed as error:
            if error.crashed not in names:
                raise
            crashes.append((Aspect.EXIT, names[error.crashed], CRASHED))
            return (Recurrence(crashes[-1], attempts=1, failures=1, errors=(one_line(error),)),)

    return list(_experiments(twins, start))


def repeat_requests(twins: Twins, statuses: Mapping[FailureKey, int], leads: Sequence[Offer]) -> list[Experiment]:
    """`statuses` are those with which the routes have failed. A twin explores only if their requests do not suffice."""
    way = _way_to({key[1] for key in statuses}, twins.plans[0].plan)
    first: list[Recurrence] = []

    def crawl(running: AbstractContextManager[Twin]) -> _Tallies:
        with running as twin:
            found = tuple(_tallies(statuses, twin, Order(plan=way)))
            first[:] = first or found
            # A failure may need an earlier form, and a first deploy may have no record until a form creates one.
            is_done = all(old.failures and own.attempts >= old.attempts for old, own in zip(first, found, strict=True))
            return found if is_done else tuple(_tallies(statuses, twin, Order(plan=leads, is_control=True)))

    return list(_experiments(twins, crawl))


def _experiments(twins: Twins, attempt: Callable[[AbstractContextManager[Twin]], _Tallies]) -> Iterator[Experiment]:
    """The second one runs only if the failure has recurred in the first."""
    parts = twins.parts
    # Without a store or a volume, both twins would be equal.
    for fresh in (parts[:1], parts) if len(parts) > 1 else ():
        began = time.monotonic()
        found = Experiment(fresh, is_twin=True)
        try:
            found = replace(found, tallies=attempt(twins.running(State.NEW, is_first_deploy=len(fresh) > 1)))
        except sweep_errors() as error:
            found = replace(found, obstacle=one_line(error))
        yield replace(found, seconds=round(time.monotonic() - began, 3))
        if not any(each.failures for each in found.tallies):
            return


def _way_to(routes: Collection[str], plan: Sequence[Offer]) -> list[Offer]:
    """Return the requests of these routes, the reads above their paths, which list the ids, and what led to any."""
    way: list[Offer] = []
    for offer in reversed(plan):
        path = offer.route.split()[0].partition("?")[0].replace("{id}", "*")
        is_above = any(f"{route}/".partition(" ")[2].startswith(f"{path.rstrip('/')}/") for route in routes)
        is_source = any(offer.url in (later.source, later.url) for later in way)
        if (f"POST {path}" in routes) if offer.is_form else (is_above or is_source):
            way.append(offer)
    return way[::-1]


def _tallies(statuses: Mapping[FailureKey, int], twin: Twin, order: Order) -> Iterator[Recurrence]:
    """What the twin does not offer is no attempt, because it may fail only for lack of its record."""
    sent = [each for each in twin.crawl(order).generated if each.records and (each.is_offered or each.offer.is_lead)]
    for key, status in statuses.items():
        own = [each for each in sent if route_of(each.record) == key[1]]
        failures = sum(each.record.status == status for each in own)
        yield Recurrence(key, attempts=len(own), failures=failures, successes=sum(each.has_worked for each in own))

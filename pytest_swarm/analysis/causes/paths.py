"""Finds the services through which a request may have passed, from the connections between them. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from pytest_swarm.analysis.causes.circumstances import Circumstances


def callers_from(start: Sequence[str], callees: Mapping[str, Collection[str]]) -> dict[str, str]:
    """Return each service that `start` reaches, nearest first, with its nearest caller."""
    callers = dict.fromkeys(start, "")
    queue = list(start)
    for caller in queue:
        for callee in sorted(callees.get(caller, ())):
            if callee not in callers:
                callers[callee] = caller
                queue.append(callee)
    return callers


def relays_from(first: str, callees: Mapping[str, Collection[str]], is_proxy: Callable[[str], bool]) -> Iterator[str]:
    """Yield the services that have a request to `first` for all of its time: a proxy hands it to its only upstream."""
    for name in callers_from([first], callees):
        yield name
        if len(callees[name]) != 1 or not is_proxy(name):
            return


def path_to(target: str, services: Sequence[Circumstances]) -> list[Circumstances]:
    """Return the service that publishes the target's port, and those behind it. The first of `services` is measured."""
    port = target.rpartition(":")[2]
    by_name = {run.facts.name: run for run in reversed(services)}
    owners = [run for run in services if port in map(str, run.facts.own_ports)]
    owners += [run for run in services if run.facts.is_entrance]
    if not owners:
        return list(services[:1])
    _, *behind = callers_from([owners[0].facts.name], {name: run.facts.callees for name, run in by_name.items()})
    direct = dataclasses.replace(owners[0].facts, is_proxied=False, proxy=None, upstream_errors=())
    return [dataclasses.replace(owners[0], facts=direct), *(by_name[name] for name in behind if name in by_name)]

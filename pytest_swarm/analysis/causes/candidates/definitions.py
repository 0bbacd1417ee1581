"""Lists the definitions of faults. Their order only decides which one a tie names first. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from pytest_swarm.analysis.causes.candidates import gaps, routes, serving, starting, stopping, volumes
from pytest_swarm.analysis.causes.candidates.candidate import Candidate
from pytest_swarm.analysis.causes.circumstances import Circumstances

DEFINITIONS: Sequence[Callable[[Circumstances], Iterable[Candidate]]] = (
    serving.injected_faults,
    volumes.empty_volumes,
    gaps.crashes,
    gaps.gaps,
    gaps.no_task_left,
    gaps.refusing_proxy,
    routes.changed_port,
    routes.stale_addresses,
    routes.lost_connections,
    serving.version_skew,
    serving.rejections,
    serving.idle_timeout,
    serving.migrations,
    serving.migration_at_start,
    serving.full_backlog,
    serving.hanging_routes,
    stopping.stops,
    starting.early_traffic,
    routes.stale_routes,
    routes.marked_down,
)


def candidates_of(run: Circumstances) -> list[Candidate]:
    return [candidate for definition in DEFINITIONS for candidate in definition(run)]

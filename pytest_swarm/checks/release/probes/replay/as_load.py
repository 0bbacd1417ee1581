"""Turns a recording into the routes of a load, so that lost requests are counted on all of them."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Sequence
from http import HTTPStatus
from typing import cast

from pytest_swarm.analysis.load_settings.routes import MAX_ENTRIES, RouteSettings
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.load_settings.validation import METHODS
from pytest_swarm.checks.release.probes.replay.comparison import asks_for_login, record_of
from pytest_swarm.checks.release.probes.replay.destructive import is_destructive
from pytest_swarm.checks.release.probes.replay.markers import new_marker
from pytest_swarm.checks.release.probes.replay.replayer import Attempt, Replayer, ReplayRouting, Send, in_time
from pytest_swarm.checks.release.probes.replay.steps import has_credentials, has_password
from pytest_swarm.stack.client.messages import Request
from swarm_loadgen.config import Method
from swarm_loadgen.markers import MARKER
from swarm_loadgen.masking import request_values

_WRITE_INTERVAL_SECONDS = 10.0
_READS_PER_WRITE = 9
"""The minimum number of reads per write, so that writes neither use up quotas nor slow down the lists."""
_MAX_UTILISATION = 0.25
_MIN_RATE = 2.0
_PLACEHOLDER = "{id}"
_CANDIDATES = 2


def capture(replayer: Replayer, control: Sequence[Attempt], old: Send) -> list[Attempt]:
    """Return the first requests of each route that a load may send, from a replay that destroys nothing."""
    steps = [attempt.step for attempt in control]
    harmless = [step for step in steps if not is_destructive(step.request)]
    by_route: dict[tuple[str, str], list[Attempt]] = {}
    for attempt in control if harmless == steps else replayer.replay(harmless, ReplayRouting(old, old)):
        if attempt.request.graphql().kind:
            body = attempt.request.body.replace(_PLACEHOLDER.encode(), b"{ id }")
            attempt = dataclasses.replace(attempt, request=dataclasses.replace(attempt.request, body=body))
        if _PLACEHOLDER in str([attempt.request.target, attempt.request.headers, attempt.request.body]):
            continue  # the load would replace it
        is_useful = (
            attempt.is_good and attempt.response.status < HTTPStatus.BAD_REQUEST and attempt.request.method in METHODS
        )
        # Repeated logins are slow by design, and lock accounts.
        if (
            is_useful
            and not has_password(attempt.request)
            and not asks_for_login(record_of(attempt.response, replayer.mask))
        ):
            by_route.setdefault(attempt.step.name, []).append(attempt)
    return [attempt for attempts in by_route.values() for attempt in attempts[:_CANDIDATES]]


def verified(replayer: Replayer, captured: Sequence[Attempt], old: Send) -> list[Attempt]:
    """Return one request for each route that still succeeds when it is sent unchanged, after the writes."""
    writes = [attempt for attempt in captured if attempt.step.is_write]
    reads = [attempt for attempt in captured if not attempt.step.is_write]
    by_route: dict[tuple[str, str], Attempt] = {}
    for attempt in in_time([*writes, *reads]):
        if attempt.step.name not in by_route:
            # A second write shows a unique constraint, or a token that is valid once.
            tries = range(1 + attempt.step.is_write)
            again = [replayer.judged(attempt.step, _with_markers(attempt, new_marker()), old) for _ in tries]
            if all(repeat.is_good and repeat.response.status == attempt.response.status for repeat in again):
                by_route[attempt.step.name] = dataclasses.replace(attempt, response=again[-1].response)
    return list(by_route.values())


def with_routes(
    workload: LoadSettings, attempts: Sequence[Attempt], rate: float | None, secrets: Sequence[str] = ()
) -> LoadSettings:
    """Return the workload with these routes, masking `secrets`. Without a `rate`, slow routes lower the default."""
    workload = dataclasses.replace(workload, masked=tuple(secrets), on_overload="stop" if rate else "lower")
    reads = [attempt for attempt in attempts if not attempt.step.is_write]
    if not reads or workload.rate is None:
        return workload
    latency = sum(read.response.finished - read.response.started for read in reads) / len(reads)
    rate = rate or min(workload.rate, max(_MIN_RATE, round(_MAX_UTILISATION / max(latency, 0.001))))
    writes = [_route(attempt) for attempt in attempts if attempt.step.is_write]
    length = max(len(reads), _READS_PER_WRITE * len(writes), round(rate * _WRITE_INTERVAL_SECONDS))
    routes = list(itertools.islice(itertools.cycle(map(_route, reads)), min(length, MAX_ENTRIES - len(writes))))
    for index, write in enumerate(writes):
        routes.insert(index * (len(routes) // len(writes)), write)
    return dataclasses.replace(workload, routes=tuple(routes), rate=rate, cookies=False)


def _with_markers(attempt: Attempt, marker: str) -> Request:
    """Replace the markers that the step itself introduced. Others refer to what earlier steps created."""
    request = attempt.request
    recorded = attempt.step.request.body.decode("latin-1")
    is_own = iter([found in attempt.step.markers for found in MARKER.findall(recorded)])
    body = MARKER.sub(lambda found: marker if next(is_own, False) else found[0], request.body.decode("latin-1"))
    return dataclasses.replace(request, body=body.encode("latin-1"))


def _route(attempt: Attempt) -> RouteSettings:
    request = _with_markers(attempt, _PLACEHOLDER)
    # A rejected write may only have used up a quota. The replay decides that, by comparing the versions.
    last = HTTPStatus.INTERNAL_SERVER_ERROR if attempt.step.is_write else HTTPStatus.BAD_REQUEST
    return RouteSettings(
        method=cast(Method, request.method),
        path=request.target,
        headers=dict(request.headers),
        body=request.body or None,
        expect=frozenset(range(HTTPStatus.OK, last)),
        name=attempt.step.route,
        is_stateful=attempt.step.is_write or has_credentials(request),
        public=tuple(attempt.step.public.intersection(request_values({}, request.body, request.target))),
        seconds=attempt.response.finished - attempt.response.started,
    )

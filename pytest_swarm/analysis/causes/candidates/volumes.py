"""The fault in which a task lacks the data that another node has in a volume. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterator
from functools import partial
from http import HTTPStatus

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.candidates.candidate import Basis, Candidate, Condition, is_of_a_version
from pytest_swarm.analysis.causes.circumstances import Circumstances, Loss
from pytest_swarm.analysis.causes.symptoms import Symptom

_RESPONDED = Symptom.ERROR | Symptom.REJECTION


def empty_volumes(run: Circumstances) -> Iterator[Candidate]:
    """Yield the candidates for each volume that a task got empty on another node."""
    for volume in run.facts.empty_volumes:
        since = min((task.started - task.near for task in run.tasks if task.task in volume.tasks), default=math.inf)
        yield Candidate(
            Cause.EMPTY_VOLUME,
            _RESPONDED,
            since,
            basis=Basis.PATTERN,
            # Many volumes hold only logs or a cache, so the responses must also look like missing data.
            refuted_by=[is_of_a_version, lambda loss: not may_lack_a_file(loss)],
            unproven_by=[lambda loss: not _is_served_since(loss.began, loss)],
        )
        earlier = [task for task in run.tasks if task.task not in volume.tasks and task.started < since]
        has_moved = bool(earlier) and all(task.finished < math.inf for task in earlier)
        # Otherwise its new version explains a failing route better.
        if has_moved and (run.facts.has_one_version or run.facts.harm_of_second_task):
            # The same route ran with the data and without it. That outweighs the gap and the start of the move.
            refuted_by: list[Condition] = [is_of_a_version, _is_passed_on, partial(_is_served_since, since)]
            yield Candidate(Cause.EMPTY_VOLUME, _RESPONDED, since, basis=Basis.EXPERIMENT, refuted_by=refuted_by)


def may_lack_a_file(loss: Loss) -> bool:
    """Whether the response is a 404 that the service's different copies of a volume may explain."""
    return loss.record.status == HTTPStatus.NOT_FOUND and not loss.lacks_route


def _is_passed_on(loss: Loss) -> bool:
    """Return whether the loss is a proxy's server error, which is about the services behind it."""
    return loss.facts.is_proxy and loss.is_server_error


def _is_served_since(moment: float, loss: Loss) -> bool:
    return loss.next_success(moment) < math.inf

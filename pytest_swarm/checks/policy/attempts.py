"""Divides a history into the periods in which an orchestrator counts failures towards one action. Pure."""

from __future__ import annotations

import bisect
import dataclasses
import itertools
import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.checks.policy.evidence import TaskEvidence
from pytest_swarm.checks.policy.history import Revision
from pytest_swarm.checks.policy.replacements import SlotUpdate

_ROUNDING_SECONDS = 0.001


class Action(NamedTuple):
    """A pause or an automatic rollback, with the revision that it followed."""

    before: Revision
    reported: Revision


@dataclasses.dataclass(frozen=True)
class UpdateAttempt:
    """An update or a rollback, until a client asks for another version, or resumes it after a pause."""

    revisions: Sequence[Revision]
    following: Revision | None
    action: Action | None
    updates: Sequence[SlotUpdate]
    is_return: bool
    """Whether the service has had this version before, so that there may be nothing to roll back to."""

    @property
    def version(self) -> str:
        return self.revisions[0].version

    @property
    def began(self) -> float:
        return self.revisions[0].time

    @property
    def until(self) -> float:
        return self.following.time if self.following else math.inf


def attempts_of(evidence: TaskEvidence) -> Iterator[UpdateAttempt]:
    failure_polls = sorted(task.failure.latest for task in evidence.tasks if task.failure)
    groups = _split(evidence.history.revisions, failure_polls)
    left_versions: set[str] = set()
    for own, following in zip(groups, [*(group[0] for group in groups[1:]), None], strict=True):
        version = own[0].version
        if any(revision.state for revision in own):
            action = _action(own, following)
            yield UpdateAttempt(own, following, action, evidence.updates_in(own), is_return=version in left_versions)
        if following is not None and following.version != version:
            left_versions.add(version)


def _split(revisions: Sequence[Revision], failure_polls: Sequence[float]) -> list[list[Revision]]:
    groups = [[revisions[0]]]
    for earlier, later in itertools.pairwise(revisions):
        # A pause may begin and end between two polls, after a failure that either of them has shown.
        since = later.time - later.unseen_seconds - _ROUNDING_SECONDS
        has_failure = bisect.bisect_left(failure_polls, since) < bisect.bisect_right(failure_polls, later.time)
        may_have_paused = earlier.is_paused or (later.is_in_progress and has_failure)
        is_requested = later.request != earlier.request and not later.is_automatic_rollback_after(earlier)
        begins = later.version != earlier.version or (later.is_in_progress and not earlier.is_in_progress)
        if begins or (may_have_paused and is_requested):
            groups.append([])
        groups[-1].append(later)
    return groups


def _action(revisions: Sequence[Revision], following: Revision | None) -> Action | None:
    if revisions[0].is_paused:  # it began and failed between two polls
        return Action(revisions[0], revisions[0])
    for earlier, later in itertools.pairwise(revisions):
        if later.is_paused or later.is_automatic_rollback_after(earlier):
            return Action(earlier, later)
    if following is not None and following.is_automatic_rollback_after(revisions[-1]):
        return Action(revisions[-1], following)
    return None

"""Gives the losses with one exception one cause, unless more than their timing tells them apart. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.causes.advice import START_CAUSES, STOP_CAUSES, VAGUE_CAUSES
from pytest_swarm.analysis.causes.candidates.candidate import Basis
from pytest_swarm.analysis.causes.circumstances import Circumstances, Loss
from pytest_swarm.analysis.causes.suspects import Fault, Suspect

_OF_A_TRANSITION = START_CAUSES | STOP_CAUSES
_EDGE_SECONDS = 2.0  # the times of a start and a stop are not exact, so they miss a few of their own losses
_MAX_STRAYS = 0.2  # as a share of the losses that a start or a stop explains


def reassigned(culprits: Sequence[Suspect], measured: Circumstances) -> Mapping[str, Suspect]:
    """Return the losses that take the cause of the others with their exception, by request id."""
    by_kind = defaultdict(list)
    for culprit in culprits:
        exception = measured.facts.exceptions.get(culprit.loss.record.request_id)
        # An accepted downtime has its own rules for the losses around another service's restart.
        if exception and culprit.loss.facts.name == measured.facts.name:
            by_kind[exception.kind].append(culprit)
    return {moved.loss.record.request_id: moved for same in by_kind.values() for moved in _united(same, measured)}


def _united(same: Sequence[Suspect], measured: Circumstances) -> Iterator[Suspect]:
    refuted = _coincidences(same, measured)
    standing = [culprit for culprit in same if culprit.fault not in refuted]
    explained = [culprit for culprit in standing if not _is_unexplained(culprit)]
    homes = explained or standing
    ((fault, _),) = Counter(culprit.fault for culprit in homes).most_common(1)
    home = next(culprit for culprit in homes if culprit.fault == fault)
    for culprit in same:
        if culprit.fault != fault and (culprit.fault in refuted or _is_unexplained(culprit)):
            yield home._replace(loss=Loss(culprit.loss.entry, home.loss.run))


def _coincidences(same: Sequence[Suspect], measured: Circumstances) -> set[Fault]:
    """Return the starts and stops without which the exception occurs too: not just rarely, or in the other version."""
    others = [culprit for culprit in same if culprit.cause not in _OF_A_TRANSITION]
    elsewhere = [ages for culprit in others if (ages := _ages(culprit, measured))]
    refuted = set()
    for fault in {culprit.fault for culprit in same if culprit.cause in _OF_A_TRANSITION}:
        own = [culprit for culprit in same if culprit.fault == fault]
        own_ages = {age for culprit in own for age in _ages(culprit, measured)}
        since = min(culprit.loss.began for culprit in own) - _EDGE_SECONDS
        until = max(culprit.loss.ended for culprit in own) + _EDGE_SECONDS
        at_edges = sum(_is_unexplained(other) and since <= other.loss.ended <= until for other in others)
        if len(others) - at_edges > _MAX_STRAYS * len(own) or any(map(own_ages.isdisjoint, elsewhere)):
            refuted.add(fault)
    return refuted


def _ages(culprit: Suspect, measured: Circumstances) -> set[bool]:
    """Return whether each task that logged the exception had run before the change."""
    exception = measured.facts.exceptions[culprit.loss.record.request_id]
    return {task.started < measured.change_started for task in measured.tasks if task.task in exception.tasks}


def _is_unexplained(culprit: Suspect) -> bool:
    """An observed crash has a vague cause too."""
    return culprit.cause in VAGUE_CAUSES and culprit.basis is Basis.TIMING

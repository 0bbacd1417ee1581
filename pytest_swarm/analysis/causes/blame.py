"""Chooses the faults of a whole run, and gives each lost request to one of them. Pure."""

from __future__ import annotations

import dataclasses
import functools
from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.candidates.candidate import Basis
from pytest_swarm.analysis.causes.circumstances import Circumstances, Loss
from pytest_swarm.analysis.causes.cover import Options, best_covers
from pytest_swarm.analysis.causes.paths import path_to
from pytest_swarm.analysis.causes.suspects import Fault, Path, Suspect
from pytest_swarm.analysis.entry import Entry

Replayed = Mapping[tuple[str, str, int | None], Cause]
"""The causes that a replay has established, by method, route and status."""
_WITHOUT_A_HEALTHCHECK = {Cause.NOT_LISTENING, Cause.NOT_READY}


@dataclasses.dataclass
class Blame:
    cause: Cause
    losses: list[Loss] = dataclasses.field(default_factory=list)
    hidden: dict[str, Suspect] = dataclasses.field(default_factory=dict)
    """The services further along the path that would have lost the same requests, by name."""
    rivals: dict[Fault, Suspect] = dataclasses.field(default_factory=dict)
    """The faults that explain the losses equally well."""


def blames_of(services: Sequence[Circumstances], replayed: Replayed) -> list[Blame]:
    """Return the most frequent first. The first of `services` is the measured one."""
    measured = services[0]
    path_of = functools.cache(lambda target: Path(path_to(target, services)))

    def suspects_of(entry: Entry) -> list[Suspect]:
        record = entry.record
        if known := replayed.get((record.method, record.path, record.status)):
            return [Suspect(known, Loss(entry, measured), Basis.EXPERIMENT)]
        return path_of(record.target).suspects(entry)

    entries = [entry for entry in measured.ledger.losses if not entry.was_lost_before]
    entries.sort(key=lambda entry: entry.record.scheduled)
    suspected = list(map(suspects_of, entries))
    chosen, *ties = _explanations(suspected)
    blames: dict[Fault, Blame] = {}
    for entry, suspects in zip(entries, suspected, strict=True):
        path = path_of(entry.record.target)
        culprit = _likeliest(suspects, chosen) or path.unexplained(entry)
        blame = blames.setdefault(culprit.fault, Blame(culprit.cause))
        blame.losses.append(culprit.loss)
        if culprit.basis is not Basis.EXPERIMENT:
            blame.hidden |= {suspect.loss.facts.name: suspect for suspect in path.without_a_task(culprit)}
        for tie in ties:
            if culprit.fault not in tie and (rival := _likeliest(suspects, tie - chosen)):
                _add_rival(blame, culprit, rival)
    return sorted(blames.values(), key=lambda blame: -len(blame.losses))


def _explanations(suspected: Sequence[Sequence[Suspect]]) -> list[frozenset[Fault]]:
    proven = {suspect.fault for suspects in suspected for suspect in suspects if suspect.is_proof}
    losses: Counter[Options[Fault]] = Counter()
    for suspects in suspected:
        if any(suspect.is_proof for suspect in suspects):
            losses[tuple((suspect.fault, suspect.doubts) for suspect in suspects if suspect.fault in proven)] += 1
    return best_covers(losses)


def _likeliest(suspects: Sequence[Suspect], faults: Collection[Fault]) -> Suspect | None:
    possible = [suspect for suspect in suspects if suspect.fault in faults]
    return min(possible, key=lambda suspect: (not suspect.is_proof, suspect.doubts), default=None)


def _add_rival(blame: Blame, culprit: Suspect, rival: Suspect) -> None:
    """What was observed, and a missing healthcheck, need their fix whichever service lost the requests."""
    are_both_real = rival.basis > Basis.TIMING or {culprit.cause, rival.cause} <= _WITHOUT_A_HEALTHCHECK
    if not are_both_real:
        blame.rivals.setdefault(rival.fault, rival)
    elif rival.loss.run is not culprit.loss.run:
        blame.hidden[rival.loss.facts.name] = rival

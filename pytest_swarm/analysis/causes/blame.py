"""Chooses the faults of a whole run, and gives each lost request to one of them. Pure."""

from __future__ import annotations

import dataclasses
import functools
import math
from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.candidates import volumes
from pytest_swarm.analysis.causes.candidates.candidate import Basis
from pytest_swarm.analysis.causes.circumstances import Circumstances, Loss
from pytest_swarm.analysis.causes.cover import Options, best_covers
from pytest_swarm.analysis.causes.paths import path_to
from pytest_swarm.analysis.causes.same_exception import reassigned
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


@dataclasses.dataclass(eq=False)
class _Group:
    """The losses on one path that the same faults fit equally well. `suspects` are those of the first."""

    path: Path
    suspects: Sequence[Suspect]
    entries: list[Entry] = dataclasses.field(default_factory=list)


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
    groups: dict[Hashable, _Group] = {}
    memberships = []
    for entry in entries:
        path = path_of(entry.record.target)
        suspects = suspects_of(entry)
        group = groups.setdefault(_key_of(entry, path, suspects), _Group(path, suspects))
        group.entries.append(entry)
        memberships.append(group)
    chosen, *ties = _explanations(groups.values())
    culprits = {group: _likeliest(group.suspects, chosen) for group in groups.values()}
    bounds = {entry.record.request_id for group, culprit in culprits.items() for entry in _bounds(group, culprit)}
    own = [_culprit_of(entry, group, culprits[group]) for entry, group in zip(entries, memberships, strict=True)]
    moved = reassigned(own, measured)
    blames: dict[Fault, Blame] = {}
    for entry, group, by_itself in zip(entries, memberships, own, strict=True):
        culprit = moved.get(entry.record.request_id, by_itself)
        blame = blames.setdefault(culprit.fault, Blame(culprit.cause))
        blame.losses.append(culprit.loss)
        if entry.record.request_id in bounds and culprit is by_itself:
            blame.hidden |= {suspect.loss.facts.name: suspect for suspect in _hidden(group.path, culprit, [entry])}
            suspects = suspects_of(entry)
            for tie in ties:
                if culprit.fault not in tie and (rival := _likeliest(suspects, tie - chosen)):
                    _add_rival(blame, culprit, rival)
    return sorted(blames.values(), key=lambda blame: -len(blame.losses))


def blame_for_missing_files(steady: Sequence[Entry], services: Sequence[Circumstances]) -> Blame | None:
    """Find the losses that need no change, because only some of a service's tasks have the requested file."""
    for run in services:
        earlier = {task.task for task in run.tasks if task.started < run.change_started}
        if all(earlier.isdisjoint(volume.tasks) for volume in run.facts.empty_volumes):
            continue
        losses = [Loss(entry, run) for entry in steady]
        # A route that never succeeds is missing in every copy of the volume.
        served = [loss for loss in losses if loss.next_success(-math.inf) < math.inf]
        if losses := list(filter(volumes.may_lack_a_file, served)):
            return Blame(Cause.EMPTY_VOLUME, losses)
    return None


def _culprit_of(entry: Entry, group: _Group, shared: Suspect | None) -> Suspect:
    return shared._replace(loss=Loss(entry, shared.loss.run)) if shared else group.path.unexplained(entry)


def _key_of(entry: Entry, path: Path, suspects: Sequence[Suspect]) -> Hashable:
    """Return all that decides which fault gets the loss."""
    # A replay and a path may see one service with different facts, so its name is not enough.
    fits = tuple((id(loss.run), cause, basis, doubts, is_proof) for cause, loss, basis, doubts, is_proof in suspects)
    is_proven = any(suspect.is_proof for suspect in suspects)
    return path, fits, None if is_proven else path.unexplained(entry).cause


def _bounds(group: _Group, culprit: Suspect | None) -> Iterator[Entry]:
    """Yield the first and the last loss of the group, and of each fault that it hides.

    A blame lists other faults in the order of their first losses, and keeps only the first or the last loss of each.
    """
    culprit = culprit or group.path.unexplained(group.entries[0])
    for entries in (group.entries, group.entries[::-1]):
        yield entries[0]
        yield from (suspect.loss.entry for suspect in _hidden(group.path, culprit, entries))


def _hidden(path: Path, culprit: Suspect, entries: Sequence[Entry]) -> Iterator[Suspect]:
    """Yield the services behind the culprit that would have lost one of the requests, each with the first."""
    if culprit.basis is not Basis.EXPERIMENT:
        for run in path.behind(culprit.loss.run):
            if suspect := path.without_a_task(run, entries):
                yield suspect


def _explanations(groups: Collection[_Group]) -> list[frozenset[Fault]]:
    proven = {suspect.fault for group in groups for suspect in group.suspects if suspect.is_proof}
    losses: Counter[Options[Fault]] = Counter()
    for group in groups:
        if any(suspect.is_proof for suspect in group.suspects):
            options = tuple((suspect.fault, suspect.doubts) for suspect in group.suspects if suspect.fault in proven)
            losses[options] += len(group.entries)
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

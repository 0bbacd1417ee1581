"""Turns the missing and the repeated effects of jobs into rows for the judge. Pure.

A worker may rightly skip some rows, so there are two comparisons. A state *loses* effects if it lacks more than one
undisturbed version does. The new version *changes* an effect if it lacks or repeats more than the old one in its place.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from pytest_swarm.analysis.audits.release.jobs import DOUBLED, DROPPED, MISSING, OTHER_EFFECTS, UNCONFIRMED, EffectCount
from pytest_swarm.analysis.audits.release.observations import (
    Aspect,
    Cell,
    Example,
    Judgment,
    Row,
    Subject,
    Weight,
    failure,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.responses.significance import Share, is_significant
from pytest_swarm.checks.release.observers.effects.effects import ROUND_ROWS, JobEffect, Round
from pytest_swarm.runtime.messages import counted

REPEATABLE = (State.OLD_WORKERS, State.OLD_WEB, State.WORKER_STOP)
_LEVEL = 0.005
_BATCH_ROWS = 3
"""A worker that writes once for this many rows of a backlog collects them."""
_CHANGED_SHARE = 0.25
_DOUBLED_SHARE = 0.3
"""A broker may deliver a few jobs again."""


class Rates:
    """The share of the rows that lack one effect: as `seen` in each state of the release, and in each round."""

    def __init__(
        self,
        effect: JobEffect,
        missing: Sequence[float],
        rounds: Sequence[Round],
        state_at: Callable[[float], State],
        writers: str = "workers",
    ) -> None:
        def place_of(time: float) -> Round | State:
            return next((each for each in rounds if each.began <= time <= each.ended), None) or state_at(time)

        self.effect = effect
        self._writers = writers
        self._missing = Counter(map(place_of, missing))
        rows = Counter(map(place_of, effect.rows))
        del rows[State.MIGRATION]  # it may add rows itself
        self.seen: dict[State, Share] = {}
        self.lacking: dict[State, list[Share]] = defaultdict(list)
        self.repeating: dict[State, list[Share]] = defaultdict(list)
        for place, count in rows.items():
            if isinstance(place, Round):
                self.lacking[place.state].append(Share(self._missing[place], count))
                surplus = effect.surplus(place.ended) - effect.surplus(place.began)
                self.repeating[place.state].append(Share(min(max(surplus, 0), count), count))
            elif not place.is_control:
                self.seen[place] = Share(self._missing[place], count)
        self._before = self.seen.pop(State.OLD, Share(0, 0))
        self.of_states = Subject(Aspect.EFFECT, f"{effect.table} (from the {writers})")
        self.of_version = Subject(Aspect.EFFECT, effect.table)

    @property
    def usual(self) -> Share:
        """What is missing with one version, and without a stop."""
        # The old version is no control if the migration has broken it.
        is_broken = self._missing[State.MIGRATED] and _exceeds(_total(self.lacking[State.OLD_COPIES]), self._before)
        shares = self._before if is_broken else self._of_old(State.OLD_COPIES), _total(self.lacking[State.NEW])
        return max(shares, key=_rate) if _total(shares).part else _total(shares)

    @property
    def is_batched(self) -> bool:
        """Whether the new version writes once for several rows. No batch saves the update of a row."""
        missing, rows = _total(self.lacking[State.NEW])
        batches = max(len(self.lacking[State.NEW]), rows / _BATCH_ROWS)
        return rows - missing <= (0 if self.effect.table == self.effect.source else batches)

    @property
    def has_changed(self) -> bool:
        return _rate(_total(self.lacking[State.NEW])) > _rate(self._before) + _CHANGED_SHARE

    def is_suspect(self, state: State) -> bool:
        seen = self.seen.get(state, Share(0, 0))
        return _exceeds(seen, self.usual) if self.usual.part else bool(seen.part)

    def losses(self, erring: Collection[State]) -> Iterator[Row]:
        """Yield the rows of the first comparison. In the `erring` states, a worker is known to fail."""
        usual = self.usual
        subject = self.of_states
        yield self._control(subject, MISSING, usual, State.NEW, State.OLD_COPIES)
        for state, seen in self.seen.items():
            rounds = self.lacking[state] if state in REPEATABLE else []
            example = self._example(_total([seen, *rounds]), "did not give")
            # The judge takes a failure after the load for one that the load's users have caused.
            shown = State.NEW if state is State.AFTER_LOAD else state
            if rounds:
                # An effect counts for the latest row, so a backlog moves the usual skips to its first rows.
                yield from _samples(state, subject, MISSING, rounds if usual.part else [seen, *rounds], usual, example)
            elif not self.is_suspect(state):
                continue
            elif usual.part:
                yield failure(shown, subject, UNCONFIRMED, example, Weight.HINT)
            elif state in erring or (state not in REPEATABLE and self.lacking[State.NEW] and _exceeds(seen, usual)):
                yield failure(shown, subject, MISSING, example, Weight.PROOF)
            else:
                yield failure(shown, subject, MISSING, example, Weight.HINT)

    def changes(self, *, writes_elsewhere: bool) -> Iterator[Row]:
        """Yield the rows of the second comparison."""
        subject = self.of_version
        lacking, repeating = (_total(rounds[State.NEW]) for rounds in (self.lacking, self.repeating))
        if self.has_changed:
            yield failure(State.NEW, subject, OTHER_EFFECTS, self._example(lacking, "did not give"), Weight.HINT)
        if repeating.part > lacking.part:
            new, old = (list(map(_is_doubled, self.repeating[state])) for state in (State.NEW, State.OLD_COPIES))
            example = self._example(repeating, "gave", " once more", _total(self.repeating[State.OLD_COPIES]))
            yield Row(State.OLD, subject, len(old), _total(old).part, DOUBLED)
            yield from _samples(State.NEW, subject, DOUBLED, new, _total(old), example)
        elif lacking.part and not (writes_elsewhere or self.is_batched):
            # The new servers may ask for fewer jobs, so they stay.
            usual = self._of_old(State.OLD_WORKERS)
            example = self._example(lacking, "did not give", "", usual)
            yield self._control(subject, DROPPED, usual, State.OLD_WORKERS)
            yield from _samples(State.NEW, subject, DROPPED, self.lacking[State.NEW], usual, example)

    def count(self, cells: Sequence[Cell]) -> EffectCount:
        """Once a loss is confirmed, all missing rows count, unless some are usual."""
        effect = self.effect
        failed = {cell.state for cell in cells if cell.subject == self.of_states and cell.judgment is Judgment.FAILED}
        lost = {}
        for state, seen in self.seen.items():
            if state in failed or (failed and not self.usual.part):
                lost[state] = _total([seen, *self.lacking[state]]).part
        return EffectCount(
            source=effect.source,
            table=effect.table,
            rows=len(effect.rows),
            done=len(effect.rows) - len(effect.missing()),
            lost={state: rows for state, rows in lost.items() if rows},
            has_changed=self.has_changed,
        )

    def _control(self, subject: Subject, symptom: str, share: Share, *states: State) -> Row:
        """Return the control's row, in the unit of `_samples`."""
        rounds = self._before.total // ROUND_ROWS + sum(len(self.lacking[state]) for state in states)
        return Row(State.OLD, subject, share.total if share.part else rounds, share.part, symptom)

    def _of_old(self, control: State) -> Share:
        """The time before the release must not dilute a control, because a worker may skip more as its data grows."""
        return max(_total([self._before, *self.lacking[control]]), _total(self.lacking[control]), key=_rate)

    def _example(self, share: Share, verb: str, ending: str = "", control: Share | None = None) -> Example:
        rows = f"{share.part} of {counted(share.total, 'row')} of {self.effect.source}"
        before = f", against {control.part} of {control.total} for the old ones" if control else ""
        return Example(f"{verb} {rows} {self.count(()).what}{ending}{before}", worker=f"the {self._writers}")


def _samples(
    state: State, subject: Subject, symptom: str, rounds: Sequence[Share], control: Share, example: Example
) -> Iterator[Row]:
    """A round is one attempt, so that a small share is not diluted. Each row is one if the control has failures."""
    for part, total in rounds:
        attempts, failures = (total, part) if control.part else (1, min(part, 1))
        yield Row(state, subject, attempts, failures, symptom, example) if failures else Row(state, subject, attempts)


def _is_doubled(share: Share) -> Share:
    return Share(int(share.part >= _DOUBLED_SHARE * share.total), 1)


def _total(shares: Iterable[Share]) -> Share:
    return Share(*map(sum, zip((0, 0), *shares, strict=True)))


def _rate(share: Share) -> float:
    return share.part / max(share.total, 1)


def _exceeds(share: Share, control: Share) -> bool:
    return is_significant(share.part, share.total, control.total, control.part, _LEVEL)

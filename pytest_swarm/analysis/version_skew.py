"""Whether two versions of a service go together, by who answered badly and when. Pure.

Each guess says which tasks answer badly at a moment. The one under which the answers are the most likely wins. Guesses
that have nothing to do with versions compete: a new task that is not ready yet, one that is about to stop, and trouble
that all tasks have at once look much the same.
"""

from __future__ import annotations

import dataclasses
import itertools
import math
import re
import statistics
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.advice import Cause
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.analysis.service_facts import ServiceFacts
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.placeholders import path_without_ids
from swarm_loadgen.record import (
    ANSWERED,
    DUPLICATE,
    HTTP_ERROR,
    MISSING_FILE,
    MISSING_OLD_FILE,
    SIGNED_OUT,
    ClientRecord,
)

_LEAST_BAD = 3
_FEW = 20
"""So few answers to one question tell little by themselves: a Locust file may ask for a thousand things, each once."""
_CLEARLY = 3.0
"""By how much the logarithm of the likelihood has to be better than that of any other explanation."""
_STRAY = 0.01
"""How often a task answers badly that should answer well, by a guess."""
_LEAST_RATE, _ALWAYS = 0.05, 0.99
_WARM_UPS = (1.0, 2.0, 4.0, 8.0, 16.0, 32.0)
_MOST_ANSWERS = 3000
"""More do not make it clearer. Of a longer run every second one counts, or every third, ..."""
_MISSING = (MISSING_FILE, MISSING_OLD_FILE)
_BUSY_STATUSES = (429, 503, 504)
_BUSY_WORDS = re.compile(r"too many (?:connections|clients|requests)|connection slots|\bpool\b|overload", re.IGNORECASE)
_WHILE_BOTH_RAN = {Cause.OLD_VERSION_BROKEN, Cause.NEW_VERSION_TOO_EARLY, Cause.VERSIONS_CLASH}


@dataclasses.dataclass(frozen=True)
class VersionChange:
    """One change of the image, with the tasks that ran before it and those that it brought."""

    operation: Operation
    since: float
    """When the one before it had ended."""
    until: float
    """When the next one began."""
    is_way_back: bool
    """Whether the service had this image earlier in the run."""
    old: Sequence[TaskLifetime]
    new: Sequence[TaskLifetime]

    @property
    def is_first(self) -> bool:
        return self.since == -math.inf

    @property
    def tasks(self) -> Sequence[TaskLifetime]:
        return [*self.old, *self.new]


@dataclasses.dataclass(frozen=True)
class _Answer:
    moment: float
    is_bad: bool
    tasks: Sequence[TaskLifetime]
    """Those that may have given it: one if that is known."""


@dataclasses.dataclass(frozen=True)
class _Guess:
    """Says whether a task answers badly at a moment, for a cause; None stands for tasks that begin or end.

    `rate`: how often it does so then; by default as often as it was seen.
    """

    cause: Cause | None
    blames: Callable[[TaskLifetime, float], bool]
    rate: float | None = None


def conflicts(ledger: Ledger, lives: Sequence[TaskLifetime], facts: ServiceFacts) -> Mapping[str, Cause]:
    """Return the cause of each loss that comes from two versions which do not go together, by the request's id."""
    found: dict[str, Cause] = {}
    has_versions = any(operation.images for phase in ledger.phases for operation in phase.operations)
    if has_versions:
        signed_out = Cause.SESSION_UNKNOWN if facts.has_session else Cause.LOGIN_ASKED
    else:
        signed_out = Cause.SESSION_GONE if facts.has_session else Cause.UNEXPLAINED
    for entry in ledger.losses:
        if entry.record.error == SIGNED_OUT:
            found[entry.record.request_id] = signed_out
        elif entry.record.error in _MISSING:
            found[entry.record.request_id] = Cause.FILE_UNKNOWN
    for change in version_changes(ledger, lives):
        for entries in _by_question(ledger, change, facts):
            bad = [
                each.record for each in entries if each.is_lost and each.record.scheduled >= change.operation.started
            ]
            if len(bad) >= _LEAST_BAD and (cause := _explain(entries, change)):
                found |= dict.fromkeys((each.request_id for each in bad), cause)
    return found


def version_changes(ledger: Ledger, lives: Sequence[TaskLifetime]) -> Iterator[VersionChange]:
    """Each change of the image that brought tasks, in their order."""
    done = {operation for phase in ledger.phases for operation in phase.operations if operation.images}
    operations = sorted(done, key=lambda each: each.started)
    seen: set[str] = set()
    since = -math.inf
    for operation, following in itertools.zip_longest(operations, operations[1:]):
        until = following.started if following else math.inf
        old = [life for life in lives if life.since < operation.started < life.finished]
        new = [life for life in lives if operation.started <= life.since < until]
        if old and new:
            yield VersionChange(operation, since, until, operation.images[-1] in seen, old, new)
        seen |= set(operation.images)
        since = operation.finished


def first_bad_answer(entries: Iterable[Entry], changes: Sequence[VersionChange]) -> str:
    """Tell of the first of these losses: when it was, which version answered, and what."""
    entry = min(entries, key=lambda each: each.record.scheduled)
    if entry.record.status is None:
        return ""
    record, shape = entry.record, entry.record.shape
    change = next((each for each in reversed(changes) if each.operation.started <= record.finished), None)
    if change is None:
        return ""
    seconds = max(record.scheduled - change.operation.started, 0.0)
    versions = [(change.old, change.operation.images[0]), (change.new, change.operation.images[-1])]
    image = next((image for lives, image in versions if _who_had(entry, lives)), "")
    by = f" from {image}" if image else ""
    said = f', "{shape.first_words}"' if shape and shape.first_words else ""
    what = record.detail or f"status {record.status}"
    return f"The first, {seconds:.1f} s after the {change.operation.name} began: {record.path}{by}, {what}{said}."


def _by_question(ledger: Ledger, change: VersionChange, facts: ServiceFacts) -> Iterable[Sequence[Entry]]:
    """The answers of the service itself, good and bad, for each thing that was asked, until the next change.

    Those from before this change show what has nothing to do with it. What was asked for a few times only is taken
    together.
    """
    found = defaultdict(list)
    for entry in ledger.entries:
        record = entry.record
        is_answer = entry.request_class in (ANSWERED, DUPLICATE) or (
            entry.request_class == HTTP_ERROR
            and record.stage == "done"
            and record.error not in (SIGNED_OUT, *_MISSING)
            and not (facts.is_proxied and record.status in GATEWAY_STATUSES)
        )
        if is_answer and change.since <= record.scheduled < change.until:
            found[record.method, path_without_ids(record.path)].append(entry)
    rare = [entry for entries in found.values() if len(entries) < _FEW for entry in entries]
    return [*(entries for entries in found.values() if len(entries) >= _FEW), rare]


def _explain(entries: Sequence[Entry], change: VersionChange) -> Cause | None:
    """Why some of these answers are bad; None if that tasks begin or end may explain it as well."""
    every = math.ceil(len(entries) / _MOST_ANSWERS)
    answers = [
        _Answer(each.record.scheduled, each.is_lost, _may_have_given(each, change.tasks)) for each in entries[::every]
    ]
    bad = [each.moment for each in answers if each.is_bad]
    if not bad:
        return None
    last = max(each.moment for each in answers)
    fits: dict[Cause | None, float] = {None: -math.inf}
    for guess in _guesses(change, bad, last):
        fits[guess.cause] = max(_fit(answers, guess), fits.get(guess.cause, -math.inf))
    own, others = fits.pop(Cause.OWN_FAILURE), fits.pop(None)
    (fit, cause), (next_fit, next_cause), *_ = sorted(
        ((fit, cause) for cause, fit in fits.items()), key=lambda item: -item[0]
    )
    if fit < next_fit + _CLEARLY and {cause, next_cause} <= _WHILE_BOTH_RAN:
        # Behind a proxy, it may not show which of the two failed.
        cause = Cause.VERSIONS_CLASH
    elif fit < next_fit + _CLEARLY and any(life.finished > last for life in change.old):
        # Both ran to the end, and nothing tells them apart.
        cause = Cause.UNEXPLAINED
    if max(fit, own) < others + _CLEARLY:
        return None
    if own >= fit + _CLEARLY:
        return Cause.OWN_FAILURE
    if fit < own + _CLEARLY:
        return Cause.UNEXPLAINED
    return Cause.OVERLOADED if cause is Cause.VERSIONS_CLASH and _looks_busy(entries) else cause


def _guesses(change: VersionChange, bad: Sequence[float], last: float) -> Iterator[_Guess]:
    """All that may be so; `bad` are the moments of the bad answers, and `last` is that of the last answer."""
    first, last_bad = min(bad), max(bad)
    old, new = {life.task for life in change.old}, {life.task for life in change.new}
    began = max(first, min(life.since - life.near for life in change.new))
    old_ended = max(life.finished + life.near for life in change.old)
    ended = min(last_bad, old_ended)
    is_back = change.is_way_back
    yield _Guess(
        Cause.VERSIONS_CLASH if is_back else Cause.OLD_VERSION_BROKEN,
        lambda life, moment: life.task in old and moment >= began,
    )
    if old_ended < last:
        # Else both ran to the end, as in an update that was paused, and it does not show what only that brings.
        yield _Guess(
            Cause.VERSIONS_CLASH if is_back else Cause.NEW_VERSION_TOO_EARLY,
            lambda life, moment: life.task in new and began <= moment <= ended,
        )
        yield _Guess(Cause.VERSIONS_CLASH, lambda _, moment: began <= moment <= ended)
    yield _Guess(
        Cause.NO_WAY_BACK if is_back else Cause.NEW_VERSION_BROKEN,
        lambda life, moment: life.task in new and moment >= began,
    )
    yield _Guess(Cause.NO_WAY_BACK if is_back else Cause.BOTH_VERSIONS_BROKEN, lambda _, moment: moment >= began)
    if taken_back := {life.task for life in change.new if life.told_to_stop < change.operation.finished}:
        # A failed update may have brought the old version back by itself.
        yield _Guess(Cause.NEW_VERSION_BROKEN, lambda life, _: life.task in taken_back)
    # What follows has nothing to do with versions: all tasks are in trouble, now and then or for a while, ...
    yield _Guess(Cause.OWN_FAILURE, lambda _, moment: True)
    # The version before may have been a new one, too, and broken from the start.
    yield _Guess(Cause.OWN_FAILURE if change.is_first else Cause.NEW_VERSION_BROKEN, lambda life, _: life.task in old)
    if last_bad < last:
        yield _Guess(Cause.OWN_FAILURE, lambda _, moment: first <= moment <= last_bad, _ALWAYS)
    # ... a task answers badly when it has to stop, ...
    yield _Guess(None, lambda life, moment: moment >= life.told_to_stop - life.near)
    # ... or when it has just begun. That cannot be told from one which never answers well until one was old enough.
    age = last - min(life.started for life in change.new)
    warm_ups = [seconds for seconds in _WARM_UPS if seconds < age]
    if len(change.new) == 1 and 0 < 2 * (seen := last_bad - change.new[0].started) < age:
        # No other task shows how long it takes.
        warm_ups.append(seen)
    yield from (_Guess(None, _while_young(new, seconds, first)) for seconds in warm_ups)


def _while_young(tasks: Collection[str], seconds: float, first: float) -> Callable[[TaskLifetime, float], bool]:
    return lambda life, moment: life.task in tasks and first <= moment <= life.started + seconds


def _fit(answers: Sequence[_Answer], guess: _Guess) -> float:
    """The logarithm of the likelihood of these answers."""
    shares = [_blamed_share(answer, guess) for answer in answers]
    rate = guess.rate
    if rate is None:
        seen = sum(answer.is_bad for answer in answers) / max(sum(shares), 1.0)
        rate = min(max(seen, _LEAST_RATE), _ALWAYS)
    chances = [rate * share + _STRAY * (1 - share) for share in shares]
    return sum(
        math.log(chance if answer.is_bad else 1 - chance) for answer, chance in zip(answers, chances, strict=True)
    )


def _blamed_share(answer: _Answer, guess: _Guess) -> float:
    """How many of the tasks that may have given the answer the guess blames, as a part of 1."""
    return sum(guess.blames(life, answer.moment) for life in answer.tasks) / len(answer.tasks)


def _may_have_given(entry: Entry, tasks: Sequence[TaskLifetime]) -> Sequence[TaskLifetime]:
    return _who_had(entry, tasks) or [life for life in tasks if life.serves_at(entry.record.scheduled)] or tasks


def _who_had(entry: Entry, tasks: Sequence[TaskLifetime]) -> Sequence[TaskLifetime]:
    """The task that had the request first, if it is one of these."""
    first = entry.task_ids[:1]
    return [life for life in tasks if life.task in first]


def _looks_busy(entries: Sequence[Entry]) -> bool:
    """Whether the bad answers are those of a service that has too much to do."""
    bad, good = ([each.record for each in entries if each.is_lost is is_lost] for is_lost in (True, False))
    is_said = sum(map(_says_busy, bad)) * 2 > len(bad)
    usual = statistics.median(record.seconds for record in good) if good else 0.0
    return is_said or statistics.median(record.seconds for record in bad) > 3 * usual + 0.5


def _says_busy(record: ClientRecord) -> bool:
    words = record.shape.first_words if record.shape else ""
    return record.status in _BUSY_STATUSES or _BUSY_WORDS.search(words) is not None

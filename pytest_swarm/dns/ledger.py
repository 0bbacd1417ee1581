"""Compares the answers of name servers with when each task's container ran. Pure.

A client may use an answer until its TTL is over.

- An answer is *stale* from the moment that a container it names has stopped, until its TTL is over.
- It is *wrong* if it names an address that no container on the network had, or that none had yet.
- It is *incomplete* if it lacks an address that the same watcher was told before and after. The last answer is also
  incomplete if it lacks a task that serves.
- A *gap* is a time without a useful answer: the servers gave none, or the watcher did not ask.
"""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Iterable, Iterator, Mapping, Sequence

SILENT_SECONDS = 2.0
"""A longer pause before the next question is a gap. A watcher asks twenty times a second, less on a busy machine."""
KNOWN_SECONDS = 1.0
"""How long a new task may take to become known on every node."""


@dataclasses.dataclass(frozen=True)
class Sample:
    """One question of a watcher, and its answer. Times are seconds since the epoch; all nodes share one clock."""

    watcher: str
    asked: float
    answered: float
    code: int
    """0 = no error, 3 = no such name, -1 = no answer."""
    ttl: int
    addresses: tuple[str, ...]

    @property
    def is_useful(self) -> bool:
        """Whether a client could connect to what the answer names."""
        return self.code == 0 and bool(self.addresses)


@dataclasses.dataclass(frozen=True)
class Life:
    """The time during which a running container had an address. `stopped` is None while it still has it."""

    address: str
    owner: str
    started: float
    stopped: float | None = None


@dataclasses.dataclass(frozen=True)
class Serving:
    """An address that the name should lead to at the end of the watch, and since when, in seconds since the epoch."""

    address: str
    owner: str
    since: float


@dataclasses.dataclass(frozen=True)
class Span:
    """When a watch began and ended, and which watchers had to ask all that time.

    Without an `ended`, the watch ends with each watcher's last answer.
    """

    watchers: tuple[str, ...] = ()
    began: float = 0.0
    ended: float | None = None


@dataclasses.dataclass(frozen=True)
class BadAnswer:
    """An answer that was stale, wrong or incomplete, and why."""

    sample: Sample
    address: str
    story: str

    def __str__(self) -> str:
        return f"{self.sample.watcher} at {self.sample.asked:.3f}: {self.address} {self.story}"


@dataclasses.dataclass(frozen=True)
class DnsLedger:
    """The figures of one watch. Seconds are added up over the watchers."""

    samples: int
    """How many questions were asked."""
    stale_seconds: float
    """For how long a client could still use an answer that named a stopped container."""
    stale_answers: int
    """Answers that still named a stopped container before their TTL was over."""
    wrong_answers: int
    """Answers that named an address that no container had, or that none had yet."""
    incomplete_answers: int
    """Answers that lacked an address of a running container."""
    gaps: int
    """How often there was no useful answer for a time."""
    longest_gap: float
    """The longest time without a useful answer, in seconds."""
    changes: int
    """How often the set of addresses changed, over all watchers. A watch that saw no change proves nothing."""
    last_change: float | None
    """When the last watcher first saw the final addresses, in seconds since the epoch."""
    shortest_warning: float | None
    """The shortest time, in seconds, from the last answer that named a container to the end of that container.

    Negative if an answer still named a container that had ended. None if no container that was named has ended.
    """
    faults: tuple[BadAnswer, ...]
    """The stale, wrong and incomplete answers, in the order of their times."""
    by_watcher: Mapping[str, DnsLedger] = dataclasses.field(default_factory=dict)
    """The figures of each watcher, by its node's name. Empty in those themselves."""

    def explain(self, most: int = 20) -> str:
        """Return the figures of all watchers and of each, then the first `most` bad answers."""
        watchers = (f"  {name}: {ledger.summary}" for name, ledger in sorted(self.by_watcher.items()))
        return "\n".join([self.summary, *watchers, *(str(fault) for fault in self.faults[:most])])

    @property
    def summary(self) -> str:
        """The figures in one line."""
        return (
            f"{self.samples} answers, {self.stale_answers} stale for {self.stale_seconds:.3f} s, "
            f"{self.wrong_answers} wrong, {self.incomplete_answers} incomplete, "
            f"{self.gaps} gaps (longest {self.longest_gap:.3f} s), {self.changes} changes, {self._warning}"
        )

    @property
    def _warning(self) -> str:
        if self.shortest_warning is None:
            return "no container ended"
        return f"named until {self.shortest_warning:.3f} s before a container's end"


def read_samples(watcher: str, text: str) -> tuple[Sample, ...]:
    """Read what a probe printed. A last line that is cut off is left out."""
    samples = []
    for line in text.splitlines():
        fields = line.split(" ")
        if len(fields) == 5:
            asked, answered, code, ttl, addresses = fields
            found = tuple(addresses.split(",")) if addresses else ()
            samples.append(Sample(watcher, float(asked), float(answered), int(code), int(ttl), found))
    return tuple(samples)


def judge_answers(
    samples: Iterable[Sample], lives: Iterable[Life], serving: Iterable[Serving] = (), span: Span = Span()
) -> DnsLedger:
    """Find the stale, wrong and incomplete answers and the gaps.

    `lives` says when each container ran, and `serving` what the last answers should name.
    """
    by_watcher: dict[str, list[Sample]] = {watcher: [] for watcher in span.watchers}
    for sample in sorted(samples, key=lambda sample: sample.asked):
        by_watcher.setdefault(sample.watcher, []).append(sample)
    by_address: dict[str, list[Life]] = {}
    for life in lives:
        by_address.setdefault(life.address, []).append(life)
    expected = tuple(serving)
    return _sum({watcher: _judge_watcher(group, by_address, expected, span) for watcher, group in by_watcher.items()})


def _judge_watcher(
    samples: Sequence[Sample], lives: Mapping[str, Sequence[Life]], serving: Sequence[Serving], span: Span
) -> DnsLedger:
    """The figures of one watcher. Its samples are in the order of their times."""
    stale = [(sample, span, fault) for sample in samples for span, fault in _stale(sample, lives)]
    wrong = [fault for sample in samples for fault in _wrong(sample, lives)]
    incomplete = list(_incomplete(samples, lives, serving))
    gaps = list(_gaps(samples, span))
    changed = list(_changes(samples))
    return DnsLedger(
        samples=len(samples),
        stale_seconds=_covered([span for _, span, _ in stale]),
        stale_answers=len({sample for sample, _, _ in stale}),
        wrong_answers=len({fault.sample for fault in wrong}),
        incomplete_answers=len({fault.sample for fault in incomplete}),
        gaps=len(gaps),
        longest_gap=max(gaps, default=0.0),
        changes=len(changed),
        last_change=max(changed, default=None),
        shortest_warning=min(_warnings(samples, lives), default=None),
        faults=_in_order([*(fault for _, _, fault in stale), *wrong, *incomplete]),
    )


def _sum(by_watcher: Mapping[str, DnsLedger]) -> DnsLedger:
    every = by_watcher.values()
    added = ("samples", "stale_seconds", "stale_answers", "wrong_answers", "incomplete_answers", "gaps", "changes")
    return DnsLedger(
        **{name: sum(getattr(ledger, name) for ledger in every) for name in added},
        longest_gap=max((ledger.longest_gap for ledger in every), default=0.0),
        last_change=max((each.last_change for each in every if each.last_change is not None), default=None),
        shortest_warning=min(
            (each.shortest_warning for each in every if each.shortest_warning is not None), default=None
        ),
        faults=_in_order([fault for ledger in every for fault in ledger.faults]),
        by_watcher=by_watcher,
    )


def _in_order(faults: Iterable[BadAnswer]) -> tuple[BadAnswer, ...]:
    return tuple(sorted(faults, key=lambda fault: fault.sample.asked))


def _stale(sample: Sample, lives: Mapping[str, Sequence[Life]]) -> Iterator[tuple[tuple[float, float], BadAnswer]]:
    """The spans in which the answer may still be used, but leads to a container that has stopped."""
    until = sample.answered + sample.ttl
    for address in sample.addresses:
        known = sorted(lives.get(address, ()), key=lambda life: life.started)
        for life, following in itertools.zip_longest(known, known[1:]):
            if life.stopped is None:
                continue
            # Another container may have got the address since.
            begun = max(life.stopped, sample.asked)
            ended = until if following is None else min(following.started, until)
            if begun < ended:
                story = f"usable until {until:.3f}, but {life.owner} stopped at {life.stopped:.3f}"
                yield (begun, ended), BadAnswer(sample, address, story)


def _wrong(sample: Sample, lives: Mapping[str, Sequence[Life]]) -> Iterator[BadAnswer]:
    for address in sample.addresses:
        known = lives.get(address, ())
        if not any(life.started <= sample.answered for life in known):
            yield BadAnswer(sample, address, "was nobody's yet" if known else "is nobody's")


def _incomplete(
    samples: Sequence[Sample], lives: Mapping[str, Sequence[Life]], serving: Sequence[Serving]
) -> Iterator[BadAnswer]:
    """Find addresses that one watcher was told before and after but not in between, or that are missing at the end."""
    useful = [sample for sample in samples if sample.is_useful]
    for address in {address for sample in useful for address in sample.addresses}:
        for life in lives.get(address, ()):
            within = [
                s for s in useful if life.started <= s.asked and (life.stopped is None or s.answered < life.stopped)
            ]
            named = [position for position, sample in enumerate(within) if address in sample.addresses]
            if named:
                for sample in within[named[0] : named[-1]]:
                    if address not in sample.addresses:
                        yield BadAnswer(sample, address, f"is missing, but {life.owner} was named before and after")
    if useful:
        last = useful[-1]
        for each in serving:
            if each.since + KNOWN_SECONDS <= last.asked and each.address not in last.addresses:
                yield BadAnswer(last, each.address, f"is missing at the end, but {each.owner} serves")


def _gaps(samples: Sequence[Sample], span: Span) -> Iterator[float]:
    """Seconds from a first question without a useful answer, or from silence, to the next useful answer, or the end."""
    if not samples:
        if span.ended is not None:
            yield span.ended - span.began
        return
    begun: float | None = None
    for before, sample in zip((None, *samples), samples, strict=False):
        if begun is None and before is not None and sample.asked - before.answered > SILENT_SECONDS:
            begun = before.answered
        if not sample.is_useful:
            begun = sample.asked if begun is None else begun
        elif begun is not None:
            yield sample.answered - begun
            begun = None
    last = samples[-1].answered
    ended = last if span.ended is None or span.ended - last <= SILENT_SECONDS else span.ended
    if begun is not None or ended > last:
        yield ended - (last if begun is None else begun)


def _changes(samples: Sequence[Sample]) -> Iterator[float]:
    """When the set of addresses was first told to be another one."""
    useful = [sample for sample in samples if sample.is_useful]
    for before, after in itertools.pairwise(useful):
        if before.addresses != after.addresses:
            yield after.answered


def _warnings(samples: Sequence[Sample], lives: Mapping[str, Sequence[Life]]) -> Iterator[float]:
    """For each container that was named and has ended: the seconds from the last answer that named it to its end."""
    last: dict[str, list[float]] = {}
    for sample in samples:
        for address in sample.addresses:
            last.setdefault(address, []).append(sample.answered)
    for address, named in last.items():
        for life in lives.get(address, ()):
            # Another container may have got the address since.
            until = min((each.started for each in lives[address] if each.started > life.started), default=float("inf"))
            own = [moment for moment in named if life.started <= moment < until]
            if own and life.stopped is not None:
                yield life.stopped - own[-1]


def _covered(spans: Sequence[tuple[float, float]]) -> float:
    """The length of the union of the spans."""
    total, reached = 0.0, float("-inf")
    for start, end in sorted(spans):
        total += max(0.0, end - max(start, reached))
        reached = max(reached, end)
    return total

"""Checks DNS responses against the lifetimes of a service's containers. Pure.

A *watcher* sends the queries from one node. A client may cache a response until its TTL expires.

- A response is *stale* from the moment that one of its containers stops until its TTL expires.
- A response is *wrong* if it contains an address that no container on the network had at that time or earlier. It
  is also wrong if a service's name resolves to a task that is not ready although another one serves.
- A response is *incomplete* if it omits an address that the same watcher received both before and after. The last
  response is also incomplete if it omits a running task.
- A *gap* is a period without a usable response: the server returned none, or the watcher sent no queries.
"""

from __future__ import annotations

import dataclasses
import itertools
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.dns_spans import DnsFault
from pytest_swarm.analysis.phases import Operation

MAX_PAUSE_SECONDS = 2.0
"""A longer pause between queries is a gap. A watcher sends 20 queries per second, fewer on a busy machine."""
PROPAGATION_SECONDS = 1.0
"""How long a new task's address may take to reach every node."""


@dataclasses.dataclass(frozen=True)
class Sample:
    """One DNS query and its response. Times are seconds since the epoch; all nodes share one clock."""

    watcher: str
    asked: float
    answered: float
    code: int
    """The DNS response code (0 = NOERROR, 3 = NXDOMAIN), or -1 if there was no response."""
    ttl: int
    addresses: tuple[str, ...]

    @property
    def is_useful(self) -> bool:
        """Whether the response gives a client an address to connect to."""
        return self.code == 0 and bool(self.addresses)


@dataclasses.dataclass(frozen=True)
class Life:
    """The period in which a running container held an address. `stopped` is None while it still does."""

    address: str
    owner: str
    started: float
    stopped: float | None = None
    node: str = dataclasses.field(default="", compare=False)

    @property
    def task(self) -> str:
        """The task's id, which ends the container's name."""
        return self.owner.rpartition(".")[2]


@dataclasses.dataclass(frozen=True)
class Unready:
    """A period in which the name must not resolve to `address`: `owner` was not ready, and `serving` was."""

    address: str
    owner: str
    serving: str
    since: float
    until: float


@dataclasses.dataclass(frozen=True)
class Serving:
    """An address that the name must resolve to at the end of the watch. `since` is in seconds since the epoch."""

    address: str
    owner: str
    since: float


@dataclasses.dataclass(frozen=True)
class Span:
    """The period in which the `watchers` were to send queries. Without `ended`, it ends at their last responses."""

    watchers: tuple[str, ...] = ()
    began: float = 0.0
    ended: float | None = None


@dataclasses.dataclass(frozen=True)
class BadAnswer:
    """A stale, wrong or incomplete response. `story` explains what is wrong with `address`."""

    sample: Sample
    address: str
    story: str
    kind: DnsFault = DnsFault.WRONG
    life: Life | None = dataclasses.field(default=None, compare=False)
    """The stopped container of a stale response."""

    def __str__(self) -> str:
        sample = self.sample
        return f"{sample.watcher} at {sample.asked:.3f}, TTL {sample.ttl} s: {self.address} {self.story}"

    def is_explained_by(self, fault: Operation) -> bool:
        """Whether the fault killed the container of a stale response, or disrupted its node or the watcher's."""
        if self.life is None:
            return False
        is_disrupted = self.life.node in fault.disrupted or self.sample.watcher in fault.disrupted
        is_at_that_time = fault.may_affect(self.sample.asked, self.sample.answered + self.sample.ttl)
        return fault.killed_task == self.life.task or (is_disrupted and is_at_that_time)


@dataclasses.dataclass(frozen=True)
class DnsLedger:
    """The results of a DNS watch. Counts and `stale_seconds` are summed over the watchers, one per node."""

    samples: int
    """The number of queries sent."""
    stale_seconds: float
    """How long a client that honors the TTL could have used the address of a stopped container."""
    stale_answers: int
    """The number of responses with the address of a container that stopped before their TTL expired."""
    wrong_answers: int
    """The number of responses with an address of no started container, or of an unready task while another served."""
    incomplete_answers: int
    """The number of responses that omitted the address of a running container."""
    outages: int
    """The number of periods in which a watcher received no address."""
    longest_gap: float
    """The duration of the longest gap, in seconds."""
    changes: int
    """How often a watcher saw the set of addresses change. A watch without a change proves nothing."""
    last_change: float | None
    """When the final set of addresses reached the last watcher, in seconds since the epoch."""
    shortest_warning: float | None
    """The shortest time, in seconds, between the last response with a container's address and that container's exit.

    Negative if the address was still returned after the exit. None if no container from any response exited.
    """
    faults: tuple[BadAnswer, ...]
    """The stale, wrong and incomplete responses, in chronological order."""
    by_watcher: Mapping[str, DnsLedger] = dataclasses.field(default_factory=dict)
    """The results of each watcher, by node name. Empty in those per-watcher ledgers."""

    def explain(self, most: int = 20) -> str:
        """Return the overall summary, each watcher's summary, and the first stale, wrong or incomplete responses.

        Args:
            most: How many of those responses to list (default: 20).

        Examples:
            ```python
            def test_no_stopped_task_is_resolved(swarm):
                backend = swarm.create_network("backend")
                web = swarm.deploy("app:1", name="web", replicas=2, publish={}, networks=backend)
                with swarm.dns(web, "tasks.web") as watch:
                    web.scale(1)
                assert watch.ledger.stale_answers == 0, watch.ledger.explain(most=5)
            ```
        """
        watchers = (f"  {name}: {ledger.summary}" for name, ledger in sorted(self.by_watcher.items()))
        return "\n".join([self.summary, *watchers, *(str(fault) for fault in self.faults[:most])])

    @property
    def summary(self) -> str:
        """The results in one line."""
        lead = self.shortest_warning
        exits = "no container exited"
        if lead is not None:
            exits = f"address last returned {abs(lead):.3f} s {'after' if lead < 0 else 'before'} a container exit"
        return (
            f"{self.samples} queries, {self.stale_answers} stale for {self.stale_seconds:.3f} s, "
            f"{self.wrong_answers} wrong, {self.incomplete_answers} incomplete, "
            f"{self.outages} gaps (longest {self.longest_gap:.3f} s), {self.changes} changes, {exits}"
        )


def read_samples(watcher: str, text: str) -> tuple[Sample, ...]:
    """Parse the output of `probe.py`, ignoring a truncated last line."""
    samples = []
    for line in text.splitlines():
        fields = line.split(" ")
        if len(fields) == 5:
            sent, received, code, ttl, addresses = fields
            found = tuple(addresses.split(",")) if addresses else ()
            samples.append(Sample(watcher, float(sent), float(received), int(code), int(ttl), found))
    return tuple(samples)


def check_responses(
    samples: Iterable[Sample],
    lives: Iterable[Life],
    serving: Iterable[Serving] = (),
    span: Span = Span(),
    unready: Iterable[Unready] = (),
) -> DnsLedger:
    """Find the bad responses and the gaps. `serving` lists the addresses that the last responses must contain."""
    by_watcher: dict[str, list[Sample]] = {watcher: [] for watcher in span.watchers}
    for sample in sorted(samples, key=lambda sample: sample.asked):
        by_watcher.setdefault(sample.watcher, []).append(sample)
    by_address: dict[str, list[Life]] = {}
    for life in lives:
        by_address.setdefault(life.address, []).append(life)
    periods: dict[str, list[Unready]] = {}
    for period in unready:
        periods.setdefault(period.address, []).append(period)
    expected = tuple(serving)
    return _sum(
        {name: _evaluate_watcher(group, by_address, expected, span, periods) for name, group in by_watcher.items()}
    )


def _evaluate_watcher(
    samples: Sequence[Sample],
    lives: Mapping[str, Sequence[Life]],
    serving: Sequence[Serving],
    span: Span,
    unready: Mapping[str, Sequence[Unready]],
) -> DnsLedger:
    """Evaluate one watcher's samples, which must be in chronological order."""
    stale = [answer for sample in samples for answer in _stale(sample, lives)]
    wrong = [fault for sample in samples for fault in _wrong(sample, lives, unready)]
    usable = [sample for sample in samples if sample.is_useful]
    incomplete = list(_incomplete(usable, lives, serving))
    gaps = list(_gaps(samples, span))
    changed = [after.answered for before, after in itertools.pairwise(usable) if before.addresses != after.addresses]
    return DnsLedger(
        samples=len(samples),
        stale_seconds=_union_length([interval for interval, _ in stale]),
        stale_answers=len({fault.sample for _, fault in stale}),
        wrong_answers=len({fault.sample for fault in wrong}),
        incomplete_answers=len({fault.sample for fault in incomplete}),
        outages=len(gaps),
        longest_gap=max(gaps, default=0.0),
        changes=len(changed),
        last_change=max(changed, default=None),
        shortest_warning=min(_lead_times(samples, lives), default=None),
        faults=_in_order([*(fault for _, fault in stale), *wrong, *incomplete]),
    )


def _sum(by_watcher: Mapping[str, DnsLedger]) -> DnsLedger:
    ledgers = by_watcher.values()
    lead_times = [ledger.shortest_warning for ledger in ledgers if ledger.shortest_warning is not None]
    added = ("samples", "stale_seconds", "stale_answers", "wrong_answers", "incomplete_answers", "outages", "changes")
    return DnsLedger(
        **{name: sum(getattr(ledger, name) for ledger in ledgers) for name in added},
        longest_gap=max((ledger.longest_gap for ledger in ledgers), default=0.0),
        last_change=max((ledger.last_change for ledger in ledgers if ledger.last_change is not None), default=None),
        shortest_warning=min(lead_times, default=None),
        faults=_in_order([fault for ledger in ledgers for fault in ledger.faults]),
        by_watcher=by_watcher,
    )


def _in_order(faults: Iterable[BadAnswer]) -> tuple[BadAnswer, ...]:
    return tuple(sorted(faults, key=lambda fault: fault.sample.asked))


def _stale(sample: Sample, lives: Mapping[str, Sequence[Life]]) -> Iterator[tuple[tuple[float, float], BadAnswer]]:
    """Yield the intervals in which the response may still be cached but points to a stopped container."""
    until = sample.answered + sample.ttl
    for address in sample.addresses:
        known = sorted(lives.get(address, ()), key=lambda life: life.started)
        for life, following in itertools.zip_longest(known, known[1:]):
            if life.stopped is None:
                continue
            # The address may have been reassigned to another container.
            start = max(life.stopped, sample.asked)
            ended = until if following is None else min(following.started, until)
            if start < ended:
                story = f"belongs to {life.owner}, which stopped {until - life.stopped:.3f} s before the TTL expired"
                yield (start, ended), BadAnswer(sample, address, story, DnsFault.STALE, life)


def _wrong(
    sample: Sample, lives: Mapping[str, Sequence[Life]], unready: Mapping[str, Sequence[Unready]]
) -> Iterator[BadAnswer]:
    for address in sample.addresses:
        known = lives.get(address, ())
        if not any(life.started <= sample.answered for life in known):
            yield BadAnswer(sample, address, "was not assigned yet" if known else "belongs to no container")
        periods = (each for each in unready.get(address, ()) if each.since <= sample.asked <= each.until)
        if period := next(periods, None):
            yield BadAnswer(sample, address, f"belongs to {period.owner}, not ready while {period.serving} served")


def _incomplete(
    usable: Sequence[Sample], lives: Mapping[str, Sequence[Life]], serving: Sequence[Serving]
) -> Iterator[BadAnswer]:
    """Find addresses that disappear from a watcher's responses and return, or are missing from the last one."""
    for address in {address for sample in usable for address in sample.addresses}:
        for life in lives.get(address, ()):
            stopped = math.inf if life.stopped is None else life.stopped
            during = [sample for sample in usable if life.started <= sample.asked and sample.answered < stopped]
            present = [index for index, sample in enumerate(during) if address in sample.addresses]
            for sample in during[present[0] : present[-1]] if present else ():
                if address not in sample.addresses:
                    story = f"is missing, but {life.owner} was returned before and after"
                    yield BadAnswer(sample, address, story, DnsFault.INCOMPLETE)
    for last in usable[-1:]:
        for expected in serving:
            if expected.since + PROPAGATION_SECONDS <= last.asked and expected.address not in last.addresses:
                story = f"is missing at the end, but {expected.owner} is running"
                yield BadAnswer(last, expected.address, story, DnsFault.INCOMPLETE)


def _gaps(samples: Sequence[Sample], span: Span) -> Iterator[float]:
    """Yield the duration of each gap: from a failed query or a pause to the next usable response or the end."""
    if not samples:
        if span.ended is not None:
            yield span.ended - span.began
        return
    # After a node's restart, its first watcher may be deleted together with its log.
    is_late = span.ended is not None and samples[0].asked - span.began > MAX_PAUSE_SECONDS
    start = span.began if is_late else None
    for before, sample in zip((None, *samples), samples, strict=False):
        if start is None and before is not None and sample.asked - before.answered > MAX_PAUSE_SECONDS:
            start = before.answered
        if not sample.is_useful:
            start = sample.asked if start is None else start
        elif start is not None:
            yield sample.answered - start
            start = None
    last = samples[-1].answered
    ended = last if span.ended is None or span.ended - last <= MAX_PAUSE_SECONDS else span.ended
    if start is not None or ended > last:
        yield ended - (last if start is None else start)


def _lead_times(samples: Sequence[Sample], lives: Mapping[str, Sequence[Life]]) -> Iterator[float]:
    """For each container that exited, yield the seconds since the last response with its address."""
    for address, known in lives.items():
        returned = [sample.answered for sample in samples if address in sample.addresses]
        for life in known:
            reassigned = min((other.started for other in known if other.started > life.started), default=math.inf)
            moments = [moment for moment in returned if life.started <= moment < reassigned]
            if moments and life.stopped is not None:
                yield life.stopped - moments[-1]


def _union_length(intervals: Sequence[tuple[float, float]]) -> float:
    total = 0.0
    reached = -math.inf
    for start, end in sorted(intervals):
        total += max(0.0, end - max(start, reached))
        reached = max(reached, end)
    return total

"""Condenses the queries of a DNS watch into one lane for each node, for the report's chart. Pure."""

from __future__ import annotations

import dataclasses
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from pytest_swarm.analysis.dns_spans import DnsFault, DnsLane, DnsSpan
from pytest_swarm.cluster.dns.ledger import MAX_PAUSE_SECONDS, BadAnswer, Sample, Span


def dns_lanes(name: str, samples: Iterable[Sample], faults: Iterable[BadAnswer], watch: Span) -> tuple[DnsLane, ...]:
    """Return a lane for each watcher. `faults` are those that the ledger has found."""
    kinds: dict[Sample, set[DnsFault]] = defaultdict(set)
    for fault in faults:
        kinds[fault.sample].add(fault.kind)
    by_node: dict[str, list[Sample]] = {node: [] for node in watch.watchers}
    for sample in sorted(samples, key=lambda sample: sample.asked):
        by_node.setdefault(sample.watcher, []).append(sample)
    return tuple(DnsLane(name, node, _spans(own, kinds, watch)) for node, own in by_node.items())


def _spans(samples: Sequence[Sample], kinds: Mapping[Sample, set[DnsFault]], watch: Span) -> tuple[DnsSpan, ...]:
    spans: list[DnsSpan] = []
    reached = min(watch.began, samples[0].asked) if samples else watch.began
    for sample in samples:
        if sample.asked - reached > MAX_PAUSE_SECONDS:
            spans.append(_pause(reached, sample.asked))
            reached = sample.asked
        found = kinds.get(sample, set()) if sample.is_useful else {DnsFault.MISSING}
        span = DnsSpan(reached, sample.answered, 1, sample.addresses, tuple(each for each in DnsFault if each in found))
        if spans and spans[-1].queries and (spans[-1].addresses, spans[-1].faults) == (span.addresses, span.faults):
            last = spans.pop()
            span = dataclasses.replace(last, finished=span.finished, queries=last.queries + 1)
        spans.append(span)
        reached = sample.answered
    if watch.ended is not None and (not samples or watch.ended - reached > MAX_PAUSE_SECONDS):
        spans.append(_pause(reached, watch.ended))
    return tuple(spans)


def _pause(started: float, finished: float) -> DnsSpan:
    return DnsSpan(started, finished, 0, faults=(DnsFault.MISSING,))

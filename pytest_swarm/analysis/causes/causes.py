"""Attributes each lost request to a cause, from the state of the service's tasks when the request ended. Pure."""

from __future__ import annotations

import dataclasses
import math
import textwrap
from collections import defaultdict
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.causes.advice import QUOTING_CAUSES, START_CAUSES, STOP_CAUSES, advice_for_cause
from pytest_swarm.analysis.causes.advice import Cause as Cause
from pytest_swarm.analysis.causes.cause_rules import cause_of
from pytest_swarm.analysis.causes.circumstances import Circumstances, Loss
from pytest_swarm.analysis.causes.fixes import Form
from pytest_swarm.analysis.causes.service_facts import ServiceFacts as ServiceFacts
from pytest_swarm.analysis.causes.stops import Stop, stop_behind
from pytest_swarm.analysis.causes.version_skew import describe_first_failure, skew_causes, version_changes
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.task_lifetimes import TaskLifetime

_EXAMPLES = 3


@dataclasses.dataclass(frozen=True)
class LossCause:
    """The lost requests that share a cause: their count, a few ids, advice, and configuration lines."""

    cause: Cause
    count: int
    requests: tuple[str, ...]
    advice: str
    lines: str = ""
    """The settings of the advice, for a Compose file or the proxy."""
    first: str = ""
    """Describes the first failed response, if that explains the others."""
    losses: Sequence[Entry] = dataclasses.field(default=(), repr=False, compare=False)
    own_lines: str = ""
    """The same settings in the form in which this service is defined, such as keywords of `deploy`."""
    stopped_images: tuple[str, ...] = ()
    """For losses at a stop, the images of the tasks that stopped."""
    difference: str = ""
    """How the old and the new version differ in what caused the losses."""

    @property
    def code(self) -> str:
        return self.cause.code

    @property
    def message(self) -> str:
        return self.cause.message

    @property
    def config(self) -> str:
        """The lines to show to the user."""
        return self.own_lines or self.lines

    def __str__(self) -> str:
        text = " ".join(filter(None, [f"{self.count} lost because {self.message}.", self.first, self.advice]))
        return f"{text}\n{textwrap.indent(self.config, '    ')}" if self.config else text


def find_causes(
    ledger: Ledger,
    lives: Sequence[TaskLifetime],
    facts: ServiceFacts,
    replayed: Mapping[tuple[str, str, int | None], Cause] | None = None,
) -> tuple[LossCause, ...]:
    """Group lost requests by cause, most frequent first. Losses before the change are omitted: it did not cause any.

    What a Locust file loses anyway comes last.
    `replayed` has the causes that a replay has established, by method, route and status.
    """
    steady = [entry for entry in ledger.losses if entry.fails_anyway]
    if steady:
        # As evidence, they would make healthy tasks look faulty.
        ledger = dataclasses.replace(ledger, entries=tuple(entry for entry in ledger.entries if not entry.fails_anyway))
    run = Circumstances(ledger, lives, facts, skew_causes(ledger, lives, facts))
    losses: dict[Cause, list[Entry]] = defaultdict(list)
    for entry in ledger.losses:
        if not (run.change_started < math.inf and entry.was_lost_before):
            known = (replayed or {}).get((entry.record.method, entry.record.path, entry.record.status))
            losses[known or cause_of(Loss(entry, run))].append(entry)
    ranked = sorted(losses.items(), key=lambda item: -len(item[1]))
    findings = [_finding(cause, entries, run, replayed=cause in (replayed or {}).values()) for cause, entries in ranked]
    if steady:
        examples = tuple(entry.record.request_id for entry in steady[:_EXAMPLES])
        findings.append(
            LossCause(Cause.FAILS_ANYWAY, len(steady), examples, str(Cause.FAILS_ANYWAY.advice), losses=steady)
        )
    return tuple(findings)


def _finding(cause: Cause, entries: Sequence[Entry], run: Circumstances, *, replayed: bool) -> LossCause:
    facts = dataclasses.replace(run.facts, has_stale_upstreams=not run.reaches_new_tasks)
    # An interrupted request would have taken at least as long as it ran.
    interrupted = entries if cause is Cause.STOPPED_BUSY else ()
    max_latency = max((entry.record.seconds for entry in (*run.successes, *interrupted)), default=1.0)
    stale_seconds = max(_since_last_stop(entry, run.tasks) for entry in entries)
    stop = stop_behind(entries, run.tasks, facts.stops) if cause in STOP_CAUSES else Stop()
    advice, own_lines = advice_for_cause(cause, facts, max_latency, stale_seconds, stop)
    _, lines = advice_for_cause(cause, dataclasses.replace(facts, form=Form.COMPOSE), max_latency, stale_seconds, stop)
    first = ""
    # The copies of a check start after the migration, so the time of their first clash would point to it.
    if cause in QUOTING_CAUSES and not (replayed and cause is Cause.VERSIONS_CLASH):
        first = describe_first_failure(entries, list(version_changes(run.ledger, run.tasks)))
    return LossCause(
        cause=cause,
        count=len(entries),
        requests=tuple(entry.record.request_id for entry in entries[:_EXAMPLES]),
        advice=advice,
        lines=lines,
        first=first,
        losses=entries,
        own_lines=own_lines,
        stopped_images=stop.images,
        difference=_difference(cause, run),
    )


def _difference(cause: Cause, run: Circumstances) -> str:
    """Compare the versions in the settings that decide about this cause."""
    known = [task for task in run.tasks if task.task in run.facts.stops]
    before = [run.facts.stops[task.task] for task in known if task.started < run.change_started]
    after = [run.facts.stops[task.task] for task in known if task.started >= run.change_started]
    if not (before and after):
        return ""
    old = before[-1]
    new = after[0]
    if cause in START_CAUSES and old.healthcheck != new.healthcheck:
        if old.healthcheck and new.healthcheck:
            return "the new version has another healthcheck than the old one"
        return f"only the {'old' if old.healthcheck else 'new'} version has a healthcheck"
    if cause in STOP_CAUSES and old.signal != new.signal:
        return f"the old version stops on {old.signal}, and the new one on {new.signal}"
    if cause in STOP_CAUSES and old.grace_seconds != new.grace_seconds:
        return f"the old version has a grace period of {old.grace_seconds:g} s, and the new one {new.grace_seconds:g} s"
    return ""


def _since_last_stop(entry: Entry, tasks: Sequence[TaskLifetime]) -> float:
    sent = entry.record.scheduled
    return sent - max((task.left_service for task in tasks if task.left_service <= sent), default=sent)

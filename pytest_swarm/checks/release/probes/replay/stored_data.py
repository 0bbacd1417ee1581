"""Reads what the tests never do: rows and sessions from before the release, and rows that they are about to delete."""

from __future__ import annotations

import itertools
import time
from collections.abc import Iterable, Iterator, Sequence
from http import HTTPStatus
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.observations import Weight
from pytest_swarm.analysis.audits.release.skew import OldReads
from pytest_swarm.checks.release.judging.judge import MAX_REPETITIONS, has_recurred
from pytest_swarm.checks.release.judging.symptoms import Occurrence, SkewSymptom, Symptoms, VersionAge
from pytest_swarm.checks.release.observers.logged_errors import (
    Redact,
    log_delay,
    logged_during,
    logged_errors,
    with_effects,
)
from pytest_swarm.checks.release.probes.replay.comparison import ReplayResult
from pytest_swarm.checks.release.probes.replay.destructive import deleted_path, is_destructive
from pytest_swarm.checks.release.probes.replay.replayer import in_time
from pytest_swarm.checks.release.probes.replay.stable_reads import MAX_READS, Read, may_have_expired, sample
from pytest_swarm.checks.release.probes.replay.steps import mask_of
from pytest_swarm.checks.release.probes.symptom_rows import SymptomRows
from pytest_swarm.checks.release.stages.backend import Backend
from pytest_swarm.checks.release.stages.stages import Pair
from pytest_swarm.runtime import clock
from pytest_swarm.stack.client.messages import Request, Response
from pytest_swarm.stack.client.versions import ServiceLine, Version

_CHOOSING_SECONDS = 10.0
_CONFIRMING_SECONDS = 40.0
_DELETION_SECONDS = 1.0
"""The time limit for the reads before a deletion. The test that sent the deletion waits meanwhile."""
_READERS = {
    Combination.OLD: VersionAge.OLD,
    Combination.NEW: VersionAge.NEW,
    Combination.OLD_RESTARTED: VersionAge.OLD,
    Combination.ROLLED_BACK: VersionAge.OLD,
}


class _FailedRead(NamedTuple):
    read: Read
    reader: VersionAge
    response: Response
    judgement: ReplayResult

    @property
    def is_rejection(self) -> bool:
        return 0 < self.response.status < 500


class StoredData:
    """Repeats reads of stored data. Tests delete rows and end sessions, so a failed read needs a reference: the same
    read just before the migration, or on the other version at the same time.
    """

    def __init__(self, backend: Backend, rows: SymptomRows, *, status_only: bool) -> None:
        self._backend = backend
        self._rows = rows
        self._status_only = status_only
        self._stable: list[Read] = []
        self._shared: set[str] = set()
        """The routes whose data and sessions a second task has, too."""
        self._local: set[str] = set()
        self._broken: set[Read] = set()
        """The reads that have failed since the migration."""
        self._short_lived: set[str] = set()
        self._expired: set[str] = set()
        self._transient: list[_FailedRead] = []
        self._sent: list[Request] = []
        self._hidden: dict[VersionAge, dict[str, _FailedRead]] = {age: {} for age in VersionAge}
        """The failures on data that was then deleted, by its writer."""

    def audit(self) -> OldReads:
        routes = {read.name for read in self._stable}
        return OldReads(
            count=len(self._stable), expired=tuple(sorted(self._expired)), local=tuple(sorted(routes - self._shared))
        )

    def compare_tasks(self, reads: Iterable[Read], first: Version, second: Version) -> None:
        """Find the routes with state in a task's memory. Any update loses it, so other tasks need not have it."""
        stable, _ = _stable_on(first, reads)
        self._local = {read.name for read in in_time(stable) if not read.repeated(second.send)}
        self._shared = {read.name for read in stable} - self._local

    def remember(self, reads: Sequence[Read], old: Version) -> None:
        """Choose the reads that still succeed on the old version. Call this just before the migration."""
        self._sent += [read.request for read in reads]
        self._stable, self._short_lived = _stable_on(old, reads)

    def read_old(self, combination: Combination, pair: Pair) -> Symptoms:
        """Repeat the remembered reads. Call this before the combination's tests."""
        if (reader := _READERS.get(combination)) is None:
            return {}
        failures: dict[str, _FailedRead] = {}
        started = clock.now()
        self._transient = []
        for read in in_time(read for read in self._stable if read.name not in failures):
            if combination is Combination.OLD:
                failure = self._since_migration(read, pair)
            elif read in self._broken:
                failure = self._failure(read, reader, pair)
            else:
                failure = self._only_on(reader, read, pair) if read.name in self._shared else None
            if failure:
                failures[read.name] = failure
        if not (failures or self._transient or combination is Combination.OLD):
            return {}
        # A stale connection fails only once, so these reads may get an error that the tests would have seen.
        time.sleep(log_delay(Combination.OLD, self._backend.layout))
        logs = self._backend.logs(started)
        transient = self._symptoms(self._transient, logs)
        self._rows.add(combination, transient, Weight.HINT)
        found = self._symptoms(failures.values(), logs, is_of_old_data=True)
        logged = logged_errors(logs, self._redaction()) if combination is Combination.OLD else {}
        errors = with_effects({**transient, **found, **logged}, self._backend.layout)
        self._rows.add_handled(combination, errors)
        return {**found, **{symptom: error for symptom, error in errors.items() if error.is_certain}}

    def before_deletion(self, deletion: Request, recent: Sequence[Read], writer: VersionAge, pair: Pair) -> None:
        """Let the other version read what `writer` has stored. Rejections do not count: it may not have the route."""
        self._sent += [read.request for read in recent]
        found = self._hidden[writer]
        parents = [read for read in self._stable if read.is_parent_of(deletion)]
        reads = {read.name: read for read in [*reversed(parents), *recent] if read.is_repeatable}
        for read in in_time(reversed(reads.values()), _DELETION_SECONDS):
            if read.name not in found and read.name not in self._local:
                failure = self._only_on(writer.other, read, pair, counts_rejections=False)
                found |= {read.name: failure} if failure else {}

    def hidden_by_deletion(self, writer: VersionAge) -> Symptoms:
        if not (failures := self._hidden[writer].values()):
            return {}
        return self._symptoms(failures, self._backend.logs(min(failure.response.started for failure in failures)))

    def _since_migration(self, read: Read, pair: Pair) -> _FailedRead | None:
        if (failure := self._failure(read, VersionAge.OLD, pair)) is None:
            return None
        is_short_lived = read.name in self._short_lived
        # One control rarely shows a longer lifetime. Sessions expire, but rows seldom do.
        is_row_gone = failure.response.status == HTTPStatus.NOT_FOUND and not is_short_lived
        is_overdue = may_have_expired(read, failure.response.started, self._stable, is_short_lived=is_short_lived)
        if failure.is_rejection and is_overdue and not is_row_gone:
            self._expired.add(read.name)
            return None
        self._broken.add(read)
        return failure

    def _only_on(
        self, reader: VersionAge, read: Read, pair: Pair, *, counts_rejections: bool = True
    ) -> _FailedRead | None:
        # The reference comes first: a version may end a session that it cannot read.
        current = None if pair.old is pair.new else read.repeated(pair.of(reader.other).send)
        return self._failure(current, reader, pair, counts_rejections=counts_rejections) if current else None

    def _failure(
        self, read: Read, reader: VersionAge, pair: Pair, *, counts_rejections: bool = True
    ) -> _FailedRead | None:
        """Return a failure that recurs."""
        failures = []
        has_failed = False
        mask = mask_of(self._backend.confidential, [read.request])
        for attempts in in_time(range(1, MAX_REPETITIONS + 2), _CONFIRMING_SECONDS):
            response = pair.of(reader).send(read.request)
            if judgement := read.failure(response, mask, status_only=self._status_only):
                failures.append(_FailedRead(read, reader, response, judgement))
                if failures[-1].is_rejection and not counts_rejections:
                    return None
            decision = has_recurred(len(failures), attempts, MAX_READS)
            has_failed = decision or len(failures) == attempts  # a read that hangs uses up the time
            if decision is not None:
                break
        if has_failed:
            return failures[-1]
        self._transient += failures[-1:]
        return None

    def _symptoms(
        self, failures: Iterable[_FailedRead], logs: Sequence[ServiceLine], *, is_of_old_data: bool = False
    ) -> Symptoms:
        redact = self._redaction()
        return {
            SkewSymptom.route(read.name): Occurrence(
                text=redact(judgement.detail),
                route=read.name,
                version=reader.version,
                status=response.status,
                exception=logged_during(logs, response, reader, redact),
                is_denied=judgement.is_signed_out,
                is_of_old_data=is_of_old_data,
            )
            for read, reader, response, judgement in failures
        }

    def _redaction(self) -> Redact:
        requests = [*(read.request for read in self._stable), *reversed(self._sent)]
        return mask_of(self._backend.confidential, requests)


def _stable_on(version: Version, reads: Iterable[Read]) -> tuple[list[Read], set[str]]:
    """Return the reads that still succeed, and the routes whose reads stopped working without a deletion.

    Two passes also reveal a read that another one invalidates, such as a single-use link.
    """
    reads = list(reads)
    ended = set[str]()
    deleted = {deleted_path(read.request) for read in reads if is_destructive(read.request)}

    def repeat(candidates: Iterable[Read]) -> Iterator[Read]:
        for read in candidates:
            if current := read.repeated(version.send):
                yield current
            elif read.request.path.rstrip("/") not in deleted:
                ended.add(read.name)

    chosen = list(itertools.islice(repeat(in_time(sample(reads), _CHOOSING_SECONDS)), MAX_READS))
    return list(repeat(in_time(chosen))), ended

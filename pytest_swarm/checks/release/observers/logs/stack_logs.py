"""Observes the logs of a stack: which kinds of errors each service logs in each state."""

from __future__ import annotations

import math
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import groupby

from msgspec.structs import replace

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Row, Subject, Weight, failure, gap
from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.analysis.log_errors import (
    LoggedFailure,
    failures_in,
    may_be_handled,
    numbered_failures,
    shortened,
    shows_wrong_schema,
)
from pytest_swarm.analysis.log_templates import Templates, words_in
from pytest_swarm.analysis.task_lifetimes import lifetimes_of
from pytest_swarm.analysis.tracebacks import details_after, entry_around, frames_in
from pytest_swarm.checks.release.observers.jobs.background import BackgroundWork
from pytest_swarm.checks.release.observers.observer import ObservedStack, SweepAttempt, SweepObserver
from pytest_swarm.checks.release.observers.order import Asset
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.logs.log_files import RawLog
from pytest_swarm.cluster.logs.log_lines import parse_lines
from pytest_swarm.measure.saved_logs import read_logs
from pytest_swarm.stack.client.versions import LOG_DELAY_SECONDS
from pytest_swarm.stack.release import version_of

_RESEMBLANCE = 0.7
_LAG_SECONDS = 0.25
_MAX_FRAMES = 20
_READ_SECONDS = 20.0
"""The deadline for reading the logs. It is longer than for saving them: an unread log leaves its state untested."""


class StackLogs(SweepObserver):
    """Turns each log line into rows once."""

    provides = frozenset({Asset.LOGGED_ERRORS})

    def __init__(self, stack: ObservedStack) -> None:
        super().__init__(stack)
        self._release = stack.release
        self._archive = stack.cluster.log_archive
        self._background = stack.observer(BackgroundWork)
        self._workers = self._background.roles.workers
        main = stack.release.services[stack.release.main]
        self._source_paths = stack.cluster.stack_facts[main.deployment.stack].source_paths
        self._of_control: dict[str, Templates] = defaultdict(Templates)
        self._new: dict[str, Templates] = defaultdict(Templates)
        self._read_until: dict[str, float] = {}
        self._mix_of: dict[str, State | None] = {}
        """The state in which each copy of a worker has run, by the path of its log."""
        self._reached_limits: list[str] = []
        self._archive.follow(stack.cluster.limit_factor)

    def after_attempt(self, attempt: SweepAttempt) -> list[Row]:
        """Read the logs, and return the rows of this attempt and of the time before it."""
        earlier = len(self._archive.problems())
        self._read()
        if problems := self._archive.problems()[earlier:]:
            return [gap(attempt.state, Subject(Aspect.LOG), f"the logs were not read: {problems[0]}")]
        attempts = [Row(attempt.state, self._subject(name), attempts=1) for name in self._release.services]
        return [*attempts, *self._archived(attempt)]

    def last_rows(self, others: Audits) -> list[Row]:
        reached = self._stack.timeline.reached
        return self._archived(SweepAttempt(reached[-1] if reached else State.UPDATE, math.inf))

    def amend(self, audit: SweepAudit) -> SweepAudit:
        return replace(audit, reached_limits=(*audit.reached_limits, *self._reached_limits))

    def begin_mix(self) -> None:
        """Keep the logs of earlier copies out of this mix. One that no sweep has read did not start."""
        for log in self._archive.logs():
            self._mix_of.setdefault(log.source.path, None)

    def of_twin(self, tasks: Mapping[str, str], attempt: SweepAttempt, until: float = math.inf) -> Iterator[Row]:
        """Yield the rows of what a removed twin has logged. `tasks` has the name of each one's service, by its ID."""
        for log in self._archive.logs():
            name = tasks.get(log.source.path.removeprefix("tasks/"))
            if name is None or (attempt.expects_errors and name not in self._workers):
                continue
            lines = [line for line in parse_lines(log.lines) if attempt.since <= line.time <= until]
            if attempt.state is State.OLD:
                yield from self._learn(name, lines)
            else:
                yield from self._failures(name, log, lines, attempt.state, attempt)

    def unmasked_since(self, moment: float) -> Iterator[str]:
        """Yield the errors that the changed services have logged since then. No report may show them."""
        for change in self._release.changes.values():
            lines = self._archive.lines_of(change.service.name)
            yield from (logged.text for logged in failures_in([line.text for line in lines if line.time >= moment]))

    def exceptions_since(self, moment: float) -> tuple[str, ...]:
        """Read the logs, and return the masked exceptions of all services and copies but the workers."""
        time.sleep(LOG_DELAY_SECONDS)
        self._read()
        names = {service.name for name, service in self._release.services.items() if name not in self._workers}
        found: list[str] = []
        for log in self._archive.logs():
            if log.source.spec["Name"] in names:
                logged = failures_in([line.text for line in parse_lines(log.lines) if line.time >= moment])
                found += [shortened(each.quote, self._filter(log)) for each in logged if each.is_exception]
        return tuple(dict.fromkeys(found))

    def _read(self) -> None:
        release = self._release
        read_logs(release.swarm, release.services[release.main], _READ_SECONDS * release.swarm.limit_factor)

    def _archived(self, attempt: SweepAttempt) -> list[Row]:
        """Return the rows for the new lines of the archive. A kind counts once, however many tasks have logged it."""
        services = self._release.services
        names = {service.name: name for name, service in services.items()}
        stops = {
            f"tasks/{lifetime.task}": lifetime.stop_requested - lifetime.near
            for service in services.values()
            for lifetime in lifetimes_of(service.transitions)
        }
        # A worker may go on taking jobs after its signal, and their errors are not noise from the stop.
        for task, taken in self._background.last_jobs().items():
            path = f"tasks/{task}"
            stops[path] = max(stops.get(path, math.inf), taken + LOG_DELAY_SECONDS)
        rows: dict[object, Row] = {}
        for log in self._archive.logs():
            name = names.get(log.source.spec["Name"])
            # The output of a migration or a seed does not belong to a service.
            if name is not None and log.source.role in ("", "copy"):
                for row in self._of_task(name, log, attempt, stops.get(log.source.path, math.inf)):
                    rows.setdefault((row.state, row.subject, row.symptom, row.weight), row)
        self._archive.trim(but="twin")  # those are judged later
        return list(rows.values())

    def _of_task(self, name: str, log: RawLog, attempt: SweepAttempt, stopped: float) -> Iterator[Row]:
        read_until = self._read_until.get(log.source.path, 0.0)
        whole = parse_lines(log.lines)
        lines = [line for line in whole if line.time > read_until]
        if lines:
            self._read_until[log.source.path] = lines[-1].time
        if attempt.state is State.OLD:
            yield from self._learn(name, lines)
            return
        # A removed task has no log any more, and what a stopping one logs is noise.
        is_running = stopped > attempt.since and not log.source.role
        is_unread = log.error and (is_running or lines or not read_until)
        if is_unread or (log.is_cut and len(lines) == len(whole)):
            why = shortened(log.error, self._filter(log)) if is_unread else "it grew too much between two reads"
            reason = f"the log of {name} was not judged whole: {why}"
            if log.is_late or not is_unread:
                self._reached_limits.append(reason)
            yield gap(attempt.state, self._subject(name), reason)
        lines = [line for line in lines if line.time < stopped]
        if log.source.role and name in self._workers:
            yield from self._of_worker_copy(name, log, lines, attempt)
            return
        is_provoked = attempt.expects_errors and name not in self._workers
        if not is_provoked and (attempt.state.is_mix or not log.source.role):
            swept = [line for line in lines if line.time >= attempt.since]
            yield from self._failures(name, log, swept, attempt.state, attempt)
        if not log.source.role:
            earlier = [line for line in lines if line.time < attempt.since]
            earlier = self._stack.restarts.without_their_errors(name, earlier)
            for state, own in groupby(earlier, lambda line: self._stack.timeline.state_at(line.time)):
                if state is State.OLD:
                    yield from self._learn(name, list(own))
                elif state is not None:
                    yield from self._failures(name, log, list(own), state, None)

    def _of_worker_copy(self, name: str, log: RawLog, lines: Sequence[LogLine], attempt: SweepAttempt) -> Iterator[Row]:
        """Judge all lines: a copy takes jobs from its start, before any sweep, and until it is removed."""
        if attempt.state.is_mix:
            self._mix_of.setdefault(log.source.path, attempt.state)
        if state := self._mix_of.get(log.source.path):
            yield from self._failures(name, log, lines, state, attempt if state is attempt.state else None)

    def _learn(self, name: str, lines: Sequence[LogLine]) -> Iterator[Row]:
        for logged in failures_in([line.text for line in lines]):
            number = self._of_control[name].add(words_in(logged.text))
            yield failure(State.OLD, self._subject(name), f"usual {number}", Example())

    def _failures(
        self, name: str, log: RawLog, lines: Sequence[LogLine], state: State, attempt: SweepAttempt | None
    ) -> Iterator[Row]:
        """Yield a row for each kind of error in these lines. Without an `attempt`, nothing can repeat them."""
        version = version_of(self._release, name, dict(log.source.spec))
        kinds: dict[int, list[tuple[LoggedFailure, Weight, int]]] = defaultdict(list)
        for index, logged in numbered_failures([line.text for line in lines]):
            words = words_in(logged.text)
            usual = self._of_control[name].closest(words)
            if usual and usual.matches(words):
                yield failure(state, self._subject(name), f"usual {usual.number}", Example(), Weight.HINT)
            # Proxies and stores complain about the connections of tasks that start and stop.
            elif logged.is_exception or version or not state.is_step:
                # A line that resembles one of the control may differ only in a value that has not varied before.
                may_be_usual = usual is not None and usual.similarity(words) >= _RESEMBLANCE
                weight = _weight(logged, attempt) if attempt and not may_be_usual else Weight.HINT
                kinds[self._new[name].add(words)].append((logged, weight, index))
        # A framework announces an exception in a line of its own.
        of_exceptions = {weight for (logged, weight, _), *_ in kinds.values() if logged.is_exception}
        if Weight.PROOF in of_exceptions:
            of_exceptions.add(Weight.SAMPLE)
        redact = self._filter(log) if kinds else str
        whole = parse_lines(log.lines) if kinds else []
        failures = attempt.failures if attempt and name not in self._workers else ()
        for number, own in kinds.items():
            routes = {index: _route_at(lines[index].time, failures) for _, _, index in own}
            logged, weight, index = next((each for each in own if routes[each[2]]), own[0])
            if logged.is_exception or weight not in of_exceptions:
                self._archive.keep_around(log.source.path, whole, lines[index].time, lines[index].time)
                example = Example(
                    shortened(logged.quote, redact),
                    version=version,
                    during=routes[index],
                    details=shortened(" ".join(details_after(lines, index)), redact),
                    frames=tuple(frames_in(entry_around(lines, index), self._source_paths)[:_MAX_FRAMES]),
                )
                yield failure(state, self._subject(name), f"new {number}", example, weight)

    def _subject(self, name: str) -> Subject:
        return Subject(Aspect.LOG, name, is_worker=name in self._workers)

    def _filter(self, log: RawLog) -> Callable[[str], str]:
        return OutputFilter(log.source.spec, self._release.swarm.confidential)


def _route_at(moment: float, failures: Sequence[Example]) -> str:
    """Return the route of the failed request that was being served then. A server logs its error as it ends."""
    periods = [(*each.period, each.route) for each in failures if each.period and each.is_crash]
    possible = [(abs(end - moment), route) for start, end, route in periods if start <= moment <= end + _LAG_SECONDS]
    return min(possible, default=(0, ""))[1]


def _weight(logged: LoggedFailure, attempt: SweepAttempt) -> Weight:
    if shows_wrong_schema(logged.text):
        return Weight.PROOF
    if may_be_handled(logged.text) and not attempt.has_failed_requests:
        return Weight.HINT
    return Weight.SAMPLE

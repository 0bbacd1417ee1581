"""Guards that make a run invalid even if it lost no request, and notes on what a run cannot show. Pure."""

from __future__ import annotations

import dataclasses
import heapq
from collections.abc import Iterable, Iterator, Sequence

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.findings import Code, RunFinding, Severity
from pytest_swarm.analysis.kinds import NOT_JUDGED
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import AFTER, BEFORE, Operation, Phase, of_kind, operations_in
from pytest_swarm.analysis.responses.denials import reports_quota
from pytest_swarm.runtime.messages import Message
from swarm_loadgen.record import ANSWERED, TIMED_OUT, UNSENT, ClientRecord
from swarm_loadgen.user_file.reports import Read, TaskError

PAUSE_SECONDS = 1.0
"""A pause between two operations, or an operation that stops no task, must contain a request if it lasts this long."""
_LAST_LOST = 3  # the requests before a rollback that show whether the new version served any


@dataclasses.dataclass(frozen=True)
class Control:
    """The requests to the control target, a static server on the service's network. Times are seconds."""

    asked: int
    failed: int
    slowest: float
    first_failure: str = ""

    @classmethod
    def of(cls, records: Sequence[ClientRecord]) -> Control:
        failures = [record for record in records if record.request_class != ANSWERED]
        return cls(
            asked=len(records),
            failed=len(failures),
            slowest=max((record.seconds for record in records), default=0.0),
            first_failure=f"{failures[0].request_class} after {failures[0].seconds:.3f} s" if failures else "",
        )

    def __str__(self) -> str:
        return (
            f"control target: {self.asked - self.failed} of {self.asked} requests succeeded, "
            f"maximum latency {self.slowest:.3f} s"
        )


@dataclasses.dataclass(frozen=True)
class LoadOutput:
    """The output of a load generator that has finished."""

    records: Sequence[ClientRecord]
    requested: int
    """The number of records that must exist."""
    in_flight: int
    control: Control
    clients: tuple[str, ...] = ()
    """The user classes of a custom locustfile; the fields below also apply only to such a file."""
    exit_code: int = 0
    errors: tuple[str, ...] = ()
    lost_workers: tuple[str, ...] = ()
    """For any kind of load, what happened to each worker that did not report its end."""
    task_errors: tuple[TaskError, ...] = ()
    reads: tuple[Read, ...] = ()
    users: int = 0
    """The number of users when the change began."""
    users_started: float | None = None
    ended_early: bool = False
    """Whether the users ended before they were stopped."""


@dataclasses.dataclass(frozen=True)
class Expectations:
    """What the guards check a run against."""

    minimum_sent: int
    versions: int
    """The number of versions that must respond; 0 if the image never changed."""
    output: LoadOutput
    minimum_rate: float = 0.0
    log_problems: tuple[str, ...] = ()
    """Why parts of the service's log could not be read."""
    is_open_ended: bool = False
    """Whether the load lasts as long as the change."""


def violations(ledger: Ledger, expected: Expectations) -> Iterator[RunFinding]:
    """Yield a finding for each guard that the run broke."""
    output = expected.output
    control = expected.output.control
    yield from (Code.WORKER_LOST(reason=reason) for reason in output.lost_workers)
    if output.in_flight:
        yield Code.IN_FLIGHT(count=output.in_flight)
    if ledger.counts[UNSENT]:
        yield Code.UNSENT(count=ledger.counts[UNSENT], requested=ledger.requested, reason=_why_unsent(ledger))
    if ledger.sent < expected.minimum_sent:
        yield Code.TOO_FEW_REQUESTS(sent=ledger.sent, minimum=expected.minimum_sent)
    if ledger.rate < expected.minimum_rate:
        yield Code.RATE_TOO_LOW(rate=ledger.rate, minimum=expected.minimum_rate)
    if _misses_a_version(ledger, expected.versions) and not _all_lost_afterwards(ledger):
        yield Code.VERSION_MISSING(expected=expected.versions, seen=", ".join(sorted(ledger.versions)))
    if output.exit_code:
        yield Code.LOCUSTFILE_EXIT_CODE(code=output.exit_code)
    if not control.asked:
        yield Code.CONTROL_UNUSED()
    elif control.failed:
        yield Code.CONTROL_FAILED(failed=control.failed, sent=control.asked, first=control.first_failure)
    # Only a complete log rules out duplicates. A service without any request log is allowed.
    reason = f" ({'; '.join(expected.log_problems)})" if expected.log_problems else ""
    if ledger.is_logged and ledger.unlogged:
        yield Code.LOG_INCOMPLETE(missing=ledger.unlogged, total=ledger.answered, reason=reason)
    elif not ledger.is_logged and reason:
        yield Code.LOG_UNREADABLE(reason=reason)
    missed = Code.RATE_MISSED_PHASE if expected.is_open_ended else Code.LOAD_MISSED_PHASE
    if output.clients:
        missed = Code.USERS_ENDED_EARLY if output.ended_early else Code.USERS_MISSED_PHASE
    yield from (missed(phase=name) for name in _empty_phases(ledger))


def blind_spots(ledger: Ledger, expected: Expectations) -> Iterator[RunFinding]:
    """Yield a note for each thing that no run of this service or locustfile can show."""
    output = expected.output
    yield from (Code.LOCUSTFILE_ERROR(error=error) for error in output.errors)
    if output.clients:
        yield from hidden_by(output.clients)
        if count := sum(
            entry.request_class == ANSWERED and (entry.record.status or 0) >= 500 for entry in ledger.entries
        ):
            yield Code.ERRORS_ACCEPTED(count=count, noun="response" if count == 1 else "responses")
    elif ledger.answered and not ledger.is_logged:
        yield Code.NO_REQUEST_LOG()
    if ledger.answered and not ledger.names_versions and len(ledger.versions) < expected.versions:
        yield Code.NO_VERSION_HEADER()
    if _has_only_a_constant_version(ledger) and expected.versions > 1:
        yield Code.CONSTANT_VERSION(version=min(ledger.versions))


def not_judged(ledger: Ledger) -> Iterator[RunFinding]:
    """Yield a caveat on the denied requests, and a reason if one is unexplained, or most of a run or its end is."""
    if denied := [entry.record for entry in ledger.entries if entry.record.error == NOT_JUDGED]:
        yield Code.NOT_JUDGED(count=len(denied), first=f"{denied[0].method} {denied[0].path}, {denied[0].status}")
        last = [entry.record.error == NOT_JUDGED for entry in ledger.entries if entry.phase is ledger.phases[-1]]
        before = (entry.record for entry in ledger.entries if entry.phase.name == BEFORE)
        known = {(record.method, record.path, record.status) for record in before if (record.status or 0) >= 400}
        new = (record for record in denied if (record.method, record.path, record.status) not in known)
        if first := next((record for record in new if not reports_quota(record)), None):
            yield Code.ROUTE_NOT_JUDGED(route=f"{first.method} {first.path}")
        elif 2 * len(denied) > ledger.sent or 2 * sum(last) > len(last):
            yield Code.MOSTLY_NOT_JUDGED(count=len(denied))


def hidden_by(clients: Iterable[str]) -> list[RunFinding]:
    """Return the notes on which losses the clients of a custom locustfile hide."""
    notes = []
    for client in clients:
        if client == "FastHttpUser":
            notes.append(Code.CLIENT_RETRIES())
        elif client != "HttpUser":
            notes.append(Code.CLIENT_UNKNOWN(client=client))
    return [*notes, Code.NO_REQUEST_IDS()]


def verdict(ledger: Ledger, findings: Sequence[RunFinding] = ()) -> Message:
    """Return one line with the number of lost requests, or with the reasons why that number proves nothing."""
    invalid, unproven, caveats, _ = (
        [finding.message for finding in findings if finding.severity is own] for own in Severity
    )
    if invalid:
        return Message("invalid run: {reasons}", reasons=Message.join("; ", [*invalid, *unproven]))
    if unproven:
        reasons = Message.join("; ", unproven)
        return Message("unproven: {reasons} ({ledger.lost} of {ledger.sent} lost)", reasons=reasons, ledger=ledger)
    return Message.join("; ", [ledger.verdict(), *caveats])


def _misses_a_version(ledger: Ledger, expected: int) -> bool:
    """Two images may send the same `X-Version`, such as that of their API. The tasks that responded then decide."""
    if not ledger.names_versions or _has_only_a_constant_version(ledger):
        return False
    return max(len(ledger.versions), len(ledger.traced_images)) < expected


def _has_only_a_constant_version(ledger: Ledger) -> bool:
    return len(ledger.versions) == 1 and not ledger.traced_images


def _all_lost_afterwards(ledger: Ledger) -> bool:
    """Whether every request was lost after the last change, or just before a rollback: a version may be missing."""
    rollbacks = {operation.started for operation in of_kind(operations_in(ledger.phases), OperationKind.ROLLBACK)}
    periods = [[entry for entry in ledger.entries if _shows(entry, AFTER)]]
    for started in rollbacks:
        earlier = (entry for entry in ledger.entries if entry.record.scheduled < started)
        periods.append(heapq.nlargest(_LAST_LOST, earlier, key=lambda entry: entry.record.scheduled))
    return any(period and all(entry.is_lost for entry in period) for period in periods)


def _why_unsent(ledger: Ledger) -> Message | str:
    """Return why the first request was not sent. Only a load with a fixed rate (open model) records a reason."""
    unsent = (entry.record for entry in ledger.entries if entry.request_class == UNSENT)
    first = next((record for record in unsent if record.detail), None)
    if first is None:
        return ""
    # With an error, the load generator failed, and was not merely late.
    return Message(" (first: {detail})" + ("" if first.error else ": use a lower {use.rate}"), detail=first.detail)


def _shows(entry: Entry, phase: str) -> bool:
    """Whether a request is evidence of a phase. While all users hang, none sends another."""
    return entry.phase.name == phase or (entry.request_class == TIMED_OUT and entry.ended_in.name == phase)


def _stops_no_task(operation: Operation) -> bool:
    """The requests after such an operation show what it broke."""
    return operation.kind is OperationKind.MIGRATION or operation.had_no_tasks


def _empty_phases(ledger: Ledger) -> list[str]:
    edges = [phase for phase in ledger.phases if phase.name in (BEFORE, AFTER)]
    empty = [phase.name for phase in edges if not any(_shows(entry, phase.name) for entry in ledger.entries)]
    operations = operations_in(ledger.phases)
    pauses = [
        phase
        for phase in ledger.phases
        if not phase.operations and phase not in edges and phase.finished - phase.started >= PAUSE_SECONDS
    ]
    measured = [each for each in operations if not _stops_no_task(each) or each.seconds >= PAUSE_SECONDS]
    spans: list[Operation | Phase] = [*measured, *pauses]
    records = [entry.record for entry in ledger.entries]
    # A request may outlast an operation, and so overlap it without starting in it.
    return empty + [
        span.name
        for span in spans
        if not any(record.scheduled < span.finished and record.finished > span.started for record in records)
    ]

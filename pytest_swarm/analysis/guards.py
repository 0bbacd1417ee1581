"""Finds reasons why a run proves nothing. A run that breaks a guard is invalid, even if it lost no request. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import AFTER, BEFORE, Operation, Phase
from swarm_loadgen.record import ANSWERED, UNSENT, ClientRecord

PAUSE_SECONDS = 1.0
"""Shorter pauses between two operations need no request: a client that sends one after another may miss them."""
_HIDES = {
    # Measured: tests/benchmarks/test_ruler.py.
    "FastHttpUser": "FastHttpUser sends a request again by itself if the connection ended before an answer began: "
    "a loss is not seen if the second try succeeds",
    "HttpUser": "HttpUser waits for ever unless the file gives it a timeout: a request that hangs is never counted",
}
"""Which losses the clients of a user's own Locust file hide from Locust, and so from every count."""


@dataclasses.dataclass(frozen=True)
class Control:
    """How the control target answered, on the same network and at the same time as the service. Times are seconds."""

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
            f"the control target on the same network answered {self.asked - self.failed} of {self.asked} times, "
            f"the slowest after {self.slowest:.3f} s"
        )


@dataclasses.dataclass(frozen=True)
class LoadOutput:
    """What the client's side says of a load that has ended."""

    records: Sequence[ClientRecord]
    requested: int
    """How many records there have to be."""
    in_flight: int
    """How many requests the load had not finished when it ended."""
    control: Control
    clients: tuple[str, ...] = ()
    """The kinds of clients in a user's own Locust file."""
    exit_code: int = 0
    """The exit code of Locust, which a user's own Locust file may set."""
    errors: tuple[str, ...] = ()
    """The errors in the code of a user's own Locust file."""


@dataclasses.dataclass(frozen=True)
class Expectations:
    """What the guards hold a run against: what it was to do, and what else is known of it."""

    minimum_sent: int
    versions: int
    """How many versions have to answer; 0 if the image never changed."""
    account: LoadOutput
    minimum_rate: float = 0.0
    """In requests a second."""
    log_problems: tuple[str, ...] = ()
    """Why parts of the service's log could not be read."""


def violations(ledger: Ledger, expected: Expectations) -> list[str]:
    """Return one sentence for each guard that the run broke. Without any, the run is valid."""
    found, account = [], expected.account
    if account.in_flight:
        found.append(f"{account.in_flight} requests were still in flight when the load ended")
    if ledger.counts[UNSENT]:
        found.append(f"{ledger.counts[UNSENT]} of {ledger.requested} requests were never sent{_why_unsent(ledger)}")
    if ledger.sent < expected.minimum_sent:
        found.append(f"only {ledger.sent} requests were sent, at least {expected.minimum_sent} are needed")
    if ledger.rate < expected.minimum_rate:
        found.append(
            f"only {ledger.rate:.3f} requests a second were sent, at least {expected.minimum_rate:g} are needed"
        )
    if ledger.names_versions and len(ledger.versions) < expected.versions and not _is_lost_in_the_end(ledger):
        found.append(f"{expected.versions} versions had to answer, seen: {', '.join(sorted(ledger.versions))}")
    if account.exit_code:
        found.append(
            f"the locustfile ended with exit code {account.exit_code}: it set environment.process_exit_code, or failed"
        )
    found += _host_trouble(account.control)
    found += _log_gaps(ledger, expected.log_problems)
    found += [
        f"no request in phase {name!r}: the load was too thin, or too short: requests=None lasts as long as the change"
        for name in _empty_phases(ledger)
    ]
    return found


def verdict(ledger: Ledger, broken: Sequence[str], gaps: Sequence[str] = (), doubt: str = "") -> str:
    """Say what the run proves, or why it proves nothing: guards that it broke, or gaps as `proof` finds them.

    `doubt` stands beside the count.
    """
    if broken:
        return f"nothing is proved: {'; '.join([*broken, *gaps])}"
    if gaps:
        return f"unproven: {'; '.join(gaps)} ({ledger.lost} of {ledger.sent} lost)"
    return f"{ledger.verdict()}; {doubt}" if doubt else ledger.verdict()


def unproven(ledger: Ledger, expected: Expectations) -> list[str]:
    """Return one sentence for each thing that no run of this service or Locust file can show."""
    found = [
        f"the locustfile failed, and did not send what was to follow: {error}" for error in expected.account.errors
    ]
    found += hidden_by(expected.account.clients) if expected.account.clients else []
    excused = sum(entry.request_class == ANSWERED and (entry.record.status or 0) >= 500 for entry in ledger.entries)
    if expected.account.clients and excused:
        found.append(f"{excused} answers with a status of 5xx count as good: the locustfile says so")
    if ledger.answered and not ledger.is_logged and not expected.account.clients:
        found.append("the service keeps no log of its requests: a request it finished twice would not be seen")
    if ledger.answered and not ledger.names_versions and len(ledger.versions) < expected.versions:
        found.append("no answer names a version: that the old and the new one answered is not shown")
    return found


def _is_lost_in_the_end(ledger: Ledger) -> bool:
    """Whether nothing was answered after the last change: then the new version is missing because of the losses."""
    last = [entry for entry in ledger.entries if entry.phase.name == AFTER]
    return bool(last) and all(entry.is_lost for entry in last)


def _host_trouble(control: Control) -> list[str]:
    if not control.asked:
        return ["the control target on the same network was never asked"]
    if control.failed:
        return [
            f"the control target on the same network failed {control.failed} of {control.asked} times "
            f"(first: {control.first_failure}): the host was in trouble, whatever the service did"
        ]
    return []


def _why_unsent(ledger: Ledger) -> str:
    """Only a load with a rate gives reasons."""
    unsent = (entry.record for entry in ledger.entries if entry.request_class == UNSENT)
    first = next((record for record in unsent if record.detail), None)
    if first is None:
        return ""
    # With an error, the load generator failed, and was not merely late.
    return f" (first: {first.detail})" + ("" if first.error else ": use a lower rate=")


def _log_gaps(ledger: Ledger, problems: Sequence[str]) -> list[str]:
    """Only a complete log proves that there were no duplicates. A service without any log is allowed."""
    reasons = f" ({'; '.join(problems)})" if problems else ""
    if ledger.is_logged and ledger.unlogged:
        return [f"{ledger.unlogged} of {ledger.answered} answered requests are missing from the service's log{reasons}"]
    if not ledger.is_logged and problems:
        return [f"the service's log could not be read{reasons}"]
    return []


def _empty_phases(ledger: Ledger) -> list[str]:
    edges = [phase for phase in ledger.phases if phase.name in (BEFORE, AFTER)]
    empty = [phase.name for phase in edges if not any(entry.phase is phase for entry in ledger.entries)]
    operations = dict.fromkeys(operation for phase in ledger.phases for operation in phase.operations)
    pauses = [
        phase
        for phase in ledger.phases
        if not phase.operations and phase not in edges and phase.finished - phase.started >= PAUSE_SECONDS
    ]
    spans: list[Operation | Phase] = [*operations, *pauses]
    # A request may last longer than the operation, and so overlap it without starting in it.
    empty += [
        span.name
        for span in spans
        if not any(
            entry.record.scheduled < span.finished and entry.record.finished > span.started for entry in ledger.entries
        )
    ]
    return empty


def hidden_by(clients: Iterable[str]) -> list[str]:
    """Return one sentence for each kind of client, and one for what no Locust file can show."""
    found = [_HIDES.get(client, f"what the client of {client} hides from Locust is not known") for client in clients]
    found.append("the requests of the file carry no id: which task served them, and whether twice, is not known")
    return found

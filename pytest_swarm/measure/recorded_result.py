"""The part of a result that its problems need, beside the input of the detectors. The reports show all of it. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import TypeVar

from msgspec import Struct, structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.services import ServicesAudit
from pytest_swarm.analysis.audits.release.skew import SkewAudit
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.analysis.budget import Budget, Verdict
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.cluster_lanes import ClusterLanes
from pytest_swarm.analysis.downtime import Period
from pytest_swarm.analysis.held_connections import WebSockets
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.responses.changes import Change
from pytest_swarm.measure.result import Result
from pytest_swarm.verdict.outcome import ChangeOutcome, ServiceInfo

_WithProblems = TypeVar("_WithProblems", SkewAudit, SweepAudit)


class RecordedAdvice(Struct):
    """The fix of a cause of losses was tried in a task, and its evidence quotes logs that are not recorded."""

    code: str
    service: str
    fix: str
    settings: tuple[Fix, ...]
    evidence: tuple[tuple[str, str], ...]
    first: str


class RecordedResult(Struct, kw_only=True):
    is_of_command: bool
    budget: Budget
    marked_budget: Budget
    accepted_statuses: dict[str, list[int]]
    operations: tuple[Operation, ...]
    verdicts: tuple[Verdict, ...]
    findings: list[tuple[str, str]]
    """The code and the text of each."""
    change: ChangeOutcome
    service: ServiceInfo | None
    audits: Audits
    lanes: ClusterLanes
    changes: tuple[Change, ...]
    websockets: WebSockets | None
    streams: WebSockets | None
    advice: list[RecordedAdvice]
    accepted_periods: tuple[Period, ...]
    accepted_losses: list[str]
    expected_losses: list[str]
    losses_of_policies: Mapping[str, Sequence[str]]
    """The requests that a broken update policy has lost, by service."""

    def __post_init__(self) -> None:
        skew = _with_causes(self.audits.skew)
        sweeps = _with_causes(self.audits.sweeps)
        services = self.audits.services and _with_rollbacks(self.audits.services)
        self.audits = structs.replace(self.audits, skew=skew, sweeps=sweeps, services=services)


def _with_rollbacks(audit: ServicesAudit) -> ServicesAudit:
    """A recording from before `is_of_rollback` has only the phrase."""
    failures = (
        structs.replace(each, is_of_rollback=True) if each.when.endswith(("the rollback", "failed rollback")) else each
        for each in audit.failures
    )
    return structs.replace(audit, failures=tuple(failures))


def _with_causes(audit: _WithProblems | None) -> _WithProblems | None:
    """JSON has only the message of a problem's `SkewCause`. No other code finds a cause by its message."""
    if audit is None:
        return None
    causes = {cause.value: cause for cause in SkewCause}
    problems = (structs.replace(each, message=causes.get(each.message, each.message)) for each in audit.problems)
    return structs.replace(audit, problems=tuple(problems))


def recorded(result: Result) -> RecordedResult:
    counted = {entry.record.request_id for entry in result.judged.losses}
    return RecordedResult(
        is_of_command=not result.config.location[0],
        budget=result.budget,
        marked_budget=result.marked_budget,
        accepted_statuses={route: list(statuses) for route, statuses in result.settings.accepted.items()},
        operations=result.operations,
        verdicts=result.verdicts,
        findings=[(finding.code, str(finding)) for finding in result.findings],
        change=dataclasses.replace(result.change, audits=Audits()),
        service=result.service,
        audits=result.audits,
        lanes=result.lanes,
        changes=result.ledger.changes,
        websockets=result.ledger.websockets,
        streams=result.ledger.streams,
        advice=[_advice_of(each) for found in result.inferred for each in (found, *found.hidden)],
        accepted_periods=result.judged.accepted_periods,
        accepted_losses=sorted({entry.record.request_id for entry in result.ledger.losses} - counted),
        expected_losses=sorted(result.expected_losses),
        losses_of_policies=result.losses_of_policies,
    )


def _advice_of(found: LossCause) -> RecordedAdvice:
    return RecordedAdvice(found.code, found.full_name, found.advice, tuple(found.settings), found.evidence, found.first)

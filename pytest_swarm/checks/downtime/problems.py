"""Reports accepted downtime in one line, and suggests the budget that would accept other downtime. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.downtime import DowntimeAudit, ServiceDowntime, longest_by_service
from pytest_swarm.analysis.budget import ANY
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.analysis.metrics import is_broken_by_downtime
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import of_kind
from pytest_swarm.runtime.messages import Dialect, counted
from pytest_swarm.verdict.acceptance import line_that_accepts
from pytest_swarm.verdict.claims import Claim, Draft, Harm, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support, Topic
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.problems import LimitProblem


class DowntimeProblem(ProblemKind):
    OUTSIDE_DOWNTIME = (
        Rank.LOSSES,
        "The accepted downtime of {subject} does not explain these failures",
        "Their route did not recover, or an exception was logged that is not about a connection. Read the saved logs: "
        "the clients of {subject} must reconnect, and the route must work in the new version.",
    )


class DowntimeExplainer(Explainer):
    topic = Topic.CHANGE

    def applies_to(self, run: Measured) -> bool:
        return run.audits.downtime is not None

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim]:
        """An accepted restart does not explain the losses that remain after it."""
        for harm in harms:
            own = _restarts_behind(harm, run)
            if own and harm.losses and all(restart.is_accepted for restart in own):
                proof = Source.TASKS("down", f"{own[0].service}, for {own[0].seconds:.1f} s, as accepted")
                claim = DowntimeProblem.OUTSIDE_DOWNTIME.claim(own[0].service, proof)
                yield claim.citing("log", *(each.text for each in harm.claim.evidence if each.label == "log")).about(
                    harm
                )

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        needed = _needing_a_limit(run)
        explained = [(draft, own) for draft in drafts if (own := _restarts_behind(draft, run))]
        if not explained and (draft := _other_effect(drafts, needed, run)):
            explained = [(draft, needed)]
        for draft, restarts in explained:
            for restart in longest_by_service(restarts).values():
                draft.add("down", f"{restart.service}, for {restart.seconds:.1f} s", _healthcheck_wait(restart))
            if needed:
                line = line_that_accepts({each.service: each.seconds for each in needed}, run, dialect)
                draft.when_to_accept += [] if draft.fix else ["Shorten the downtime, or accept it:"]
                draft.acceptance = [Fix(instruction=line, is_alternative=bool(draft.settings))]

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        rollbacks = of_kind(run.operations, OperationKind.ROLLBACK)
        for restart in _audit_of(run).accepted:
            is_of_rollback = any(each.started <= restart.started <= each.finished for each in rollbacks)
            yield Step.ROLLBACK if is_of_rollback else Step.ROLLOUT, Support.DOWNTIME_ACCEPTED

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        audit = _audit_of(run)
        parts = []
        for name, restart in longest_by_service(audit.accepted).items():
            waited = restart.healthcheck_seconds
            share = f" ({waited:.1f} s for its healthcheck's interval)" if waited else ""
            limit = run.budget.downtimes[name]
            of_limit = f" of {limit:g} s" if limit < ANY else ""
            parts.append(f"{name} {restart.seconds:.1f} s{of_limit}{share}")
        if parts:
            lost = counted(audit.accepted_lost, "request")
            yield Section.ACCEPTANCE(f"accepted downtime: {', '.join(parts)}; {lost} lost")


def _audit_of(run: Measured) -> DowntimeAudit:
    assert run.audits.downtime is not None
    return run.audits.downtime


def _restarts_behind(harm: Harm, run: Measured) -> Sequence[ServiceDowntime]:
    if Trait.NO_TASK_SERVED not in harm.traits:
        return ()
    return [restart for restart in _audit_of(run).restarts if restart.full_name == harm.service]


def _other_effect(drafts: Sequence[Draft], restarts: Sequence[ServiceDowntime], run: Measured) -> Draft | None:
    """Return the problem of restarts whose gaps lost no request: a loss at their edges, or a long wait."""
    losing = {restart.full_name for restart in restarts if restart.lost}
    has_waited = any(is_broken_by_downtime(verdict.key) for verdict in run.broken)
    for draft in drafts:
        if draft.kind is Cause.POLICY_BROKEN:  # the user's policy has no such downtime to accept
            continue
        is_loss = draft.service in losing or (bool(losing) and Trait.VAGUE in draft.traits)
        is_wait = has_waited and draft.kind is LimitProblem.OVER_BUDGET
        # A problem has room for two choices.
        if (is_loss or is_wait) and not any(fix.is_alternative for fix in draft.settings):
            return draft
    return None


def _needing_a_limit(run: Measured) -> list[ServiceDowntime]:
    """Return each service's longest restart, if that exceeds its limit, or may lose requests and has none."""
    limits = run.budget.downtimes
    needed = []
    for name, restart in longest_by_service(_audit_of(run).restarts).items():
        is_exceeded = name in limits and restart.seconds > limits[name]
        if is_exceeded or (name not in limits and restart.is_on_path):
            needed.append(restart)
    return needed


def _healthcheck_wait(restart: ServiceDowntime) -> str:
    if not restart.healthcheck_seconds:
        return ""
    return (
        f"{restart.healthcheck_seconds:.1f} s of that was the healthcheck's interval of "
        f"{restart.healthcheck_interval:g} s: {restart.service} was already listening, and plain Compose would not "
        "wait. A start_period with `start_interval: 1s` shortens it"
    )

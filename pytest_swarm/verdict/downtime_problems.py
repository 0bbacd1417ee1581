"""States an accepted downtime in one line, and offers the budget that accepts any other. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.accepted_downtime import limit_with_margin
from pytest_swarm.analysis.audits.downtime import DowntimeAudit, ServiceDowntime
from pytest_swarm.analysis.budget import Budget, is_broken_by_downtime
from pytest_swarm.analysis.causes.advice import DOWN_CAUSES
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.runtime.messages import Dialect, counted
from pytest_swarm.verdict.drafts import Draft, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Topic
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.problems import OVER_BUDGET

OUTSIDE_DOWNTIME = "outside-downtime"
_WITHOUT_A_TASK = {cause.code for cause in DOWN_CAUSES}
_OUTSIDE_FIX = (
    "Their route did not recover, or an exception was logged that is not about a connection. Read the saved logs: "
    "the clients of {service} must reconnect, and the route must work in the new version."
)


class DowntimeExplainer(Explainer):
    topic = Topic.CHANGE

    def applies_to(self, run: Measured) -> bool:
        return run.audits.downtime is not None

    def diagnose(self, run: ExplainedRun, drafts: list[Draft]) -> list[Draft]:
        """An accepted restart does not explain the losses that are left."""
        for draft in drafts:
            own = _restarts_behind(draft, run)
            if own and draft.losses and all(restart.is_accepted for restart in own):
                draft.code = OUTSIDE_DOWNTIME
                draft.title = f"Requests failed for more than the accepted downtime of {own[0].service}"
                draft.fix = _OUTSIDE_FIX.format(service=own[0].service)
                draft.fixes = ()
                draft.evidence = [evidence for evidence in draft.evidence if evidence.label == "log"]
        return drafts

    def complete(self, run: ExplainedRun, drafts: list[Draft], dialect: Dialect) -> list[Draft]:
        needed = _needing_a_limit(run)
        explained = [(draft, own) for draft in drafts if (own := _restarts_behind(draft, run))]
        if not explained and any(is_broken_by_downtime(verdict.key) for verdict in run.broken):
            # No request was lost, but some may have waited.
            limits = [draft for draft in drafts if draft.rank is Rank.LIMIT and draft.code == OVER_BUDGET]
            explained = [(draft, needed) for draft in limits if not draft.keys]
        for draft, restarts in explained:
            for restart in restarts:
                draft.add("down", f"{restart.service}, for {restart.seconds:.1f} s")
                draft.add("waits", _healthcheck_wait(restart))
            if needed:
                line = line_that_accepts({each.service: each.seconds for each in needed}, run, dialect)
                draft.fix = draft.fix or "Shorten the downtime, or accept it:"
                draft.fixes = [*draft.fixes, Fix(instruction=line, is_alternative=bool(draft.fixes))]
        return drafts

    def acceptance(self, run: ExplainedRun) -> Iterator[str]:
        audit = _audit_of(run)
        parts = []
        for name, restart in DowntimeAudit(restarts=tuple(audit.accepted)).longest().items():
            waited = restart.healthcheck_seconds
            share = f" ({waited:.1f} s for its healthcheck's interval)" if waited else ""
            parts.append(f"{name} {restart.seconds:.1f} s of {run.budget.downtimes[name]:g} s{share}")
        if parts:
            yield f"accepted downtime: {', '.join(parts)}; {counted(audit.accepted_lost, 'request')} lost"


def line_that_accepts(downtimes: Mapping[str, float], run: Measured, dialect: Dialect) -> str:
    """Return a comment, and the run's budget with a margin above these seconds, in the form in which it was set."""
    limits = Budget.of({"downtime": {name: limit_with_margin(seconds) for name, seconds in downtimes.items()}})
    if dialect.is_command:
        return f"# to accept the downtime\n--loss-budget {shlex.quote(limits.over(run.budget).as_option())}"
    if run.budget.limits and not run.marked_budget.limits:
        where = "as the loss budget of the ini file, the option or the action"
        return f"# to accept the downtime, {where}\n{limits.over(run.budget).as_option()}"
    marked = limits.over(run.marked_budget if run.budget.limits else Budget({"lost": 0}))
    return f"# to accept the downtime, on the test\n@pytest.mark.loss_budget({marked.as_keywords()})"


def _audit_of(run: Measured) -> DowntimeAudit:
    assert run.audits.downtime is not None
    return run.audits.downtime


def _restarts_behind(draft: Draft, run: Measured) -> Sequence[ServiceDowntime]:
    if draft.code not in _WITHOUT_A_TASK:
        return ()
    return [restart for restart in _audit_of(run).restarts if restart.full_name == draft.service]


def _needing_a_limit(run: Measured) -> list[ServiceDowntime]:
    """Return each service's longest restart, if that exceeds its limit, or may lose requests and has none."""
    limits = run.budget.downtimes
    needed = []
    for name, restart in _audit_of(run).longest().items():
        if restart.seconds > limits[name] if name in limits else restart.is_on_path:
            needed.append(restart)
    return needed


def _healthcheck_wait(restart: ServiceDowntime) -> str:
    if not restart.healthcheck_seconds:
        return ""
    return (
        f"{restart.healthcheck_seconds:.1f} s for the healthcheck's interval of {restart.healthcheck_interval:g} s, "
        f"although {restart.service} was listening. Plain Compose would not wait; a start_period with "
        "`start_interval: 1s` shortens this"
    )

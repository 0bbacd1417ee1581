"""Explains the failures of a Locust file's users, and suggests the setting that accepts normal error statuses. Pure."""

from __future__ import annotations

import json
import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.locustfile import ROUTES_REJECTED_KEY, TASK_ERRORS_KEY, FailingTask, LoadPhase
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.kinds import format_times
from pytest_swarm.analysis.route_history import families_of
from pytest_swarm.runtime.messages import Dialect, Message, counted
from pytest_swarm.verdict.claims import Draft, Harm, ProblemKind, Rank
from pytest_swarm.verdict.clients import format_duration
from pytest_swarm.verdict.counts import BudgetCount, measured
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.model import Step
from swarm_loadgen.user_file.accepted import Accepted, has_error_status, route_of

_IF_RARE = Message("If the status is normal but rare, {use.before:'30s'} may show it before the change.")


class LocustfileProblem(ProblemKind):
    TASK_ERROR = (
        Rank.RELEASE,
        "The Locust file raises an exception at {subject} since the change",
        "Keep the response compatible with this client, or correct that line. If the Locust task is rare, or late in a "
        "flow, check whether the old version fails too, with {use.before:'30s'}.",
    )
    ROUTE_REJECTED = (
        Rank.RELEASE,
        "The route {subject} no longer succeeds",
        "Find out why the new version rejects these requests. If the load uses up a quota or a stock, raise that, or "
        f"allow it with the budget key {ROUTES_REJECTED_KEY}.",
    )


class LocustfileExplainer(Explainer):
    topic = Topic.REQUESTS

    def counts(self, run: ExplainedRun) -> Iterator[BudgetCount]:
        if run.audits.locustfile:
            yield from measured(TASK_ERRORS_KEY, ROUTES_REJECTED_KEY)

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        audit = run.audits.locustfile
        if audit is None:
            return
        yield from map(_of_failing_task, audit.failing_tasks)
        for route in audit.rejected_routes:
            if route.is_broken:
                proof = Source.RESPONSES("seen", str(route))
                harm = LocustfileProblem.ROUTE_REJECTED(route.route, proof, steps={Step.ROLLOUT})
                yield harm.count(ROUTES_REJECTED_KEY, 1, subject=route.route)

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        for draft in drafts:
            losses = list(filter(_may_be_normal, draft.losses))
            if draft.code == Cause.FAILS_ANYWAY.code and losses:
                # The line replaces the test's keyword, so it includes the statuses that are already accepted.
                accepted = _extended(run.settings.accepted, losses)
                line = _as_options(accepted) if dialect.is_command else _as_keyword(accepted)
                draft.when_to_accept.append("If these statuses are normal, accept them:")
                draft.acceptance = [Fix(instruction=line)]
            elif draft.code == Cause.REJECTED.code:
                draft.when_to_accept.append(_IF_RARE)

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        audit = run.audits.locustfile
        if audit is None:
            return
        if audit.accepted:
            yield Section.FACT(f"{counted(audit.accepted, 'response')} had an accepted error status")
        yield from (Section.FACT.routine(_describe_phase(phase)) for phase in audit.phases)


def _of_failing_task(task: FailingTask) -> Harm:
    before = format_times(task.count_before) if task.count_before else "never"
    when = f"{format_times(task.count)}, first at {task.first_seconds:.1f} s; {before} before the change"
    proof = Source.RESPONSES("when", when)
    harm = LocustfileProblem.TASK_ERROR(task.location, proof, steps={Step.ROLLOUT}).count(TASK_ERRORS_KEY, task.count)
    harm.add("fails", task.source, task.exception)
    harm.add("response", task.response)
    return harm


def _describe_phase(phase: LoadPhase) -> str:
    text = f"{phase.name}: {phase.lost} of {phase.requests} lost"
    if phase.p50_seconds is None or phase.p99_seconds is None:
        return text
    return f"{text}, p50 {format_duration(phase.p50_seconds)}, p99 {format_duration(phase.p99_seconds)}"


def _may_be_normal(entry: Entry) -> bool:
    """Whether the response is a client error (4xx). Accepting a server error would hide the losses of an update."""
    return has_error_status(entry.record) and entry.record.status in range(400, 500)


def _extended(accepted: Accepted, losses: Sequence[Entry]) -> dict[str, list[int]]:
    routes_by_status: dict[int, set[str]] = defaultdict(set)
    for entry in losses:
        routes_by_status[entry.record.status or 0].add(route_of(entry.record))
    extended = defaultdict(set, {route: set(statuses) for route, statuses in accepted.items()})
    for status, routes in routes_by_status.items():
        families = families_of(routes)
        for route in routes:
            extended[families.get(route, route)].add(status)
    return {route: sorted(extended[route]) for route in sorted(extended)}


def _as_keyword(accepted: Mapping[str, Sequence[int]]) -> str:
    items = []
    for route, statuses in accepted.items():
        value = statuses[0] if len(statuses) == 1 else tuple(statuses)
        items.append(f"{json.dumps(route, ensure_ascii=False)}: {value}")
    return f"# in load()\nexpect={{{', '.join(items)}}}"


def _as_options(accepted: Mapping[str, Sequence[int]]) -> str:
    values = [f"{route}={','.join(map(str, statuses))}" for route, statuses in accepted.items()]
    return " ".join(f"--expect {shlex.quote(value)}" for value in values)

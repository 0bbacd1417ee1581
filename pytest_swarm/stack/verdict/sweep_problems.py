"""The problems that the sweeps of a Locust file found in the states of a release. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from pytest_swarm.analysis.audits.locustfile import TASK_ERRORS_KEY
from pytest_swarm.analysis.audits.release.skew import CODES
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import GrowingQueue, SweepAudit, SweepProblem, TaskFailure, Visitor
from pytest_swarm.analysis.budget import QUEUES_KEY
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.runtime.messages import Dialect, counted
from pytest_swarm.verdict.drafts import Draft, LoggedLine, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Topic
from pytest_swarm.verdict.loss_problems import route_of_loss
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.scope import tested_by_load
from pytest_swarm.verdict.wording import capitalized, listed, sentence

_FAILURES_SHOWN = 4
_ERRORS_SHOWN = 4
_OF_A_ROLLBACK = (State.ROLLED_BACK, State.OLD_WEB, State.OLD_WORKERS)
_OF_A_ROUTE = {cause.code for cause in (Cause.PROXY, Cause.STALE_ADDRESS, Cause.PORT_CHANGED, Cause.MARKED_DOWN)}
_QUEUE_FIX = (
    "Let a worker of the new version consume this queue. To retire a queue, stop sending to it one release before its "
    "consumer goes."
)


class SweepExplainer(Explainer):
    topic = Topic.VERSIONS

    def applies_to(self, run: Measured) -> bool:
        return run.audits.sweeps is not None and not run.audits.sweeps.not_swept

    def symptoms(self, run: ExplainedRun) -> Iterator[Draft]:
        audit = _audit_of(run)
        yield from map(_of_problem, audit.problems)
        yield from map(_of_queue, audit.stalled_queues)
        if audit.missing_assets and _counts_assets(run):
            cause = SkewCause.ASSETS
            draft = Draft(Rank.RELEASE, "address", capitalized(cause.message), sentence(cause.fix))
            draft.add("fails", _missing_assets(audit))
            draft.add("when", "on the new version, for its own pages, or for those of the old one that are still open")
            draft.steps = {Step.ROLLOUT}
            draft.keys = {"assets_missing"}
            yield draft

    def diagnose(self, run: ExplainedRun, drafts: list[Draft]) -> list[Draft]:
        """What fails in a steady state is no fault of a start or a stop, so the load's same failures belong to it."""
        for problem in _audit_of(run).problems:
            routes = set(_routes_of(problem.failures))
            own = next((draft for draft in drafts if "routes_failed" in draft.keys and routes & draft.routes), None)
            if own is None:
                continue
            if broken_route := _broken_route_behind(own, drafts):
                broken_route.keys |= own.keys
                broken_route.losses += own.losses
                drafts = [draft for draft in drafts if draft is not own]
            else:
                drafts = [draft for draft in drafts if draft is own or not _yields_all(draft, own)]
        _keep_codes_of_load(run, drafts)
        return drafts

    def coverage(self, run: ExplainedRun) -> str:
        return f"{tested_by_load(run)} Swept {_audit_of(run).coverage()}."

    def warnings(self, run: ExplainedRun, dialect: Dialect) -> Iterator[str]:
        audit = _audit_of(run)
        if audit.missing_assets and not _counts_assets(run):
            option = dialect.use("assets", "True")
            yield (
                f"old or new pages cannot load their assets from the new version: {_missing_assets(audit)}; "
                f"{option} makes this a failure"
            )


def _audit_of(run: Measured) -> SweepAudit:
    assert run.audits.sweeps is not None
    return run.audits.sweeps


def _broken_route_behind(own: Draft, drafts: Sequence[Draft]) -> Draft | None:
    """A proxy that has lost its tasks fails in a steady state too. Only the load's diagnosis reads its log."""
    if "errors_logged" in own.keys or any(status not in GATEWAY_STATUSES for _, _, status in own.routes):
        return None
    for draft in drafts:
        if draft.code in _OF_A_ROUTE and not own.routes.isdisjoint(map(route_of_loss, draft.losses)):
            return draft
    return None


def _keep_codes_of_load(run: Measured, drafts: Sequence[Draft]) -> None:
    """Codes are stable, so a cause that the load finds too keeps the code that it has without sweeps."""
    swept = {problem.cause for problem in _audit_of(run).problems}
    for draft in drafts:
        if draft.code in swept:
            losses = set(map(id, draft.losses))
            own = [found.cause for found in run.causes if not losses.isdisjoint(map(id, found.losses))]
            draft.code = next((cause.code for cause in own if draft.code in _codes_of_sweeps(cause)), draft.code)


def _codes_of_sweeps(cause: Cause) -> Collection[str]:
    """The load alone cannot tell which version stored the data, or issued the session, that the other one fails on."""
    if cause.skew is None:
        return ()
    return [CODES[cause.skew]] if cause.skew in CODES else ["old-data", "new-data"]


def _counts_assets(run: Measured) -> bool:
    return any(verdict.key == "assets_missing" for verdict in run.verdicts)


def _missing_assets(audit: SweepAudit) -> str:
    first, *others = audit.missing_assets
    return f"{first}, and {counted(len(others), 'more asset')}" if others else str(first)


def _of_problem(problem: SweepProblem) -> Draft:
    draft = Draft(Rank.RELEASE, problem.cause, capitalized(problem.message), sentence(problem.fix), age=problem.version)
    failures = problem.failures
    draft.add("fails", *_failure_lines(failures))
    draft.routes = set(_routes_of(failures))
    draft.logged = [LoggedLine(error.source, error.line) for error in problem.errors[:_ERRORS_SHOWN]]
    first, *later = problem.states
    draft.add("when", first.description + (f", and in {counted(len(later), 'later state')}" if later else ""))
    if failures:
        of_old_file = ", in the old Locust file" if all(failure.is_of_old_file for failure in failures) else ""
        draft.add("tasks", f"{listed(failure.task for failure in failures)}{of_old_file}, for {_users_of(failures)}")
    draft.steps = {Step.ROLLBACK if first is State.ROLLED_BACK else Step.ROLLOUT}
    if problem.version != "new" and any(state in _OF_A_ROLLBACK for state in problem.states):
        draft.steps.add(Step.ROLLBACK)
    draft.keys = {TASK_ERRORS_KEY if failure.location else "routes_failed" for failure in failures}
    if problem.errors:
        draft.keys.add("errors_logged")
    return draft


def _users_of(failures: Sequence[TaskFailure]) -> str:
    users = [failure.visitor for failure in failures if failure.visitor is not Visitor.EARLIER_URL]
    if Visitor.NEW in users and Visitor.FROM_OLD in users:
        return "new and returning users"
    return users[0] if users else Visitor.EARLIER_URL


def _failure_lines(failures: Sequence[TaskFailure]) -> list[str]:
    by_detail: dict[str, dict[str, None]] = {}
    for failure in failures:
        by_detail.setdefault(failure.detail, {})[failure.route or failure.task] = None
    lines = []
    for detail, (first, *others) in list(by_detail.items())[:_FAILURES_SHOWN]:
        verb = "does" if len(others) == 1 else "do"
        lines.append(f"{first} {detail}, as {verb} {listed(others)}" if others else f"{first} {detail}")
    return lines


def _routes_of(failures: Sequence[TaskFailure]) -> Iterator[tuple[str, str, int]]:
    for failure in failures:
        method, _, path = failure.route.partition(" ")
        if failure.route:
            yield method, path, failure.status


def _of_queue(queue: GrowingQueue) -> Draft:
    title = f"The new version's workers no longer consume the queue {queue.name}"
    draft = Draft(Rank.RELEASE, "queue-stalled", title, _QUEUE_FIX, steps={Step.ROLLOUT}, keys={QUEUES_KEY})
    draft.add("fails", f"{counted(queue.waiting, 'job')} waited in {queue.service}, and nothing tried to take one")
    draft.add("when", f"{queue.state.description}; before the release, a worker took them")
    return draft


def _yields_all(draft: Draft, own: Draft) -> bool:
    """Move the losses of `own`'s routes to it. Return whether nothing is left of the draft."""
    if draft.keys or draft.rank is Rank.STEADY:
        return False
    same = [entry for entry in draft.losses if route_of_loss(entry) in own.routes]
    own.losses += same
    draft.losses = [entry for entry in draft.losses if route_of_loss(entry) not in own.routes]
    return bool(same) and not draft.losses

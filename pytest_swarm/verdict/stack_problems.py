"""The problems of a stack itself: failed steps and crashed services. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.acceptance import FAILED_RESTART
from pytest_swarm.analysis.audits.release.services import VERBS, ServiceFailure, ServicesFinding
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.log_errors import relevant_line
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, of_kind
from pytest_swarm.verdict.drafts import Draft, LoggedLine, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.wording import Versions, capitalized, sentence

_CRASH_FIXES = {
    "old": sentence(SkewCause.RESTART.fix),
    "new": "Correct the new version or its configuration: the saved log has the whole error.",
    "": "Read the service's saved log: the release may overload it, or send it what it cannot handle.",
}
_STARVATION_FIX = (
    "This shows no fault of the release, unless that causes the load. Repeat the test with more cores, fewer nodes or"
    " fewer users."
)
_AFTER_A_FAILED_STEP = {
    cause.code
    for cause in (
        Cause.ONE_REPLICA,
        Cause.ALL_REPLICAS,
        Cause.NO_TASK_LEFT,
        Cause.NOT_LISTENING,
        Cause.NOT_READY,
        Cause.PROXY,
        Cause.PROXY_DOWN,
    )
}
_OF_A_CRASH = {Cause.OWN_FAILURE.code, Cause.UNEXPLAINED.code, Cause.PROXY_DOWN.code}


class ServicesExplainer(Explainer):
    warning_kinds = (ServicesFinding.SERVICE_FAILED_BEFORE,)

    def symptoms(self, run: ExplainedRun) -> Iterator[Draft]:
        yield from crash_drafts(run, Versions.of(run))
        yield from restart_drafts(run)


def crash_drafts(run: Measured, versions: Versions) -> Iterator[Draft]:
    if run.audits.services is None:
        return
    for failure in run.audits.services.failures:
        age = versions.age(failure.version)
        what = f"The {age} version of {failure.service}" if age else f"The service {failure.service}"
        draft = Draft(Rank.RELEASE, "service-failed", f"{what} {VERBS[failure.how]}", _CRASH_FIXES[age], age=age)
        draft.add("service", _describe(failure, age))
        if failure.starvation:
            draft.title = f"The machine was short of CPU, and the healthcheck of {failure.service} timed out"
            draft.fix = _STARVATION_FIX
            draft.add("machine", failure.starvation)
        if failure.line:
            draft.logged.append(LoggedLine(f"{age} {failure.service}".strip(), failure.line))
        draft.steps = {
            Step.ROLLBACK if failure.when.endswith(OperationKind.ROLLBACK) and age != "new" else Step.ROLLOUT
        }
        draft.keys = {"services_failed"}
        yield draft


def restart_drafts(run: Measured) -> Iterator[Draft]:
    restart = run.audits.services.restart if run.audits.services else None
    if restart and restart.failure:
        cause = SkewCause.RESTART
        draft = Draft(Rank.RELEASE, "restart", capitalized(cause.message), sentence(cause.fix), age="old")
        draft.logged.append(LoggedLine(f"old {restart.service}", restart.failure))
        draft.add("fails", f"{restart.service} exits as soon as a container of old is restarted")
        draft.steps = {Step.ROLLBACK}
        draft.keys = {"services_failed"}
        draft.accept = [FAILED_RESTART.key]
        yield draft


def _describe(failure: ServiceFailure, age: str) -> str:
    times = f" {failure.tasks} times" if failure.tasks > 1 else ""
    status = f": {failure.status}" if failure.status else ""
    return f"{age} {failure.service} {VERBS[failure.how]}{times} {failure.when}{status}".strip()


def with_failed_step(run: Measured, drafts: Sequence[Draft]) -> list[Draft]:
    """Add the step that failed. A version that cannot run is its cause, and the downtime since then its effect."""
    culprit = next((draft for draft in drafts if "services_failed" in draft.keys), None)
    effects = set(_OF_A_CRASH)
    began = 0.0
    if run.change.failure:
        failed = _failed_step(run)
        unable = (draft for draft in drafts if draft.code == "restart" or "services_failed" in draft.keys)
        is_of_a_version = failed.steps and failed.code != "migration-failed"
        culprit = next((draft for draft in unable if is_of_a_version and failed.steps <= draft.steps), None)
        if culprit:
            culprit.add("step", f"the {'rollback' if Step.ROLLBACK in failed.steps else 'update'} failed")
            culprit.has_failed_step = True
        else:
            drafts = [*drafts, failed]
            culprit = failed
        effects |= _AFTER_A_FAILED_STEP
        began = min((operation.started for operation in run.operations if operation.has_failed), default=0.0)
    if culprit is None:
        return list(drafts)
    caused = [
        draft
        for draft in drafts
        if draft.code in effects and all(entry.record.finished >= began for entry in draft.losses)
    ]
    for effect in caused:
        culprit.absorb(effect)
    return [draft for draft in drafts if draft not in caused]


def _failed_move(operation: Operation) -> Draft | None:
    """Return the problem of a drain or a scaling. Neither is a step of a release."""
    if operation.kind is OperationKind.DRAIN:
        node = operation.subject
        fix = (
            f"Let each task of {node} run on another node. If one must stay, as with a local volume, "
            "drain(node, reactivate=True) measures its downtime."
        )
        return Draft(Rank.STEP, "drain-incomplete", f"The drain of {node} failed", fix)
    if operation.kind is OperationKind.SCALE:
        fix = "Let each new task find a node, start and pass its healthcheck: the error says what it lacked."
        title = f"Scaling from {operation.subject} replicas failed"
        return Draft(Rank.STEP, "scale-incomplete", title, fix)
    return None


def _failed_step(run: Measured) -> Draft:
    migrations = run.audits.release.migrations if run.audits.release else ()
    migration = next((migration for migration in migrations if migration.failure), None)
    is_rollback = bool(of_kind(run.operations, OperationKind.ROLLBACK))
    last = next((operation for operation in reversed(run.operations) if operation.has_failed), None)
    if last and (moving := _failed_move(last)):
        moving.add("error", run.change.failure.partition("\n")[0])
        return moving
    if migration or any(operation.has_failed for operation in of_kind(run.operations, OperationKind.MIGRATION)):
        fix = "Make the migration succeed on the data that the old version has written."
        draft = Draft(Rank.STEP, "migration-failed", "The migration failed, so no service was updated", fix)
    else:
        name = "rollback" if is_rollback else "update"
        age = "old" if is_rollback else "new"
        fix = f"Make the {age} version start and pass its healthcheck: the saved log has its output."
        draft = Draft(Rank.STEP, f"{name}-incomplete", f"The {name} failed", fix)
    draft.steps = {Step.ROLLBACK if is_rollback else Step.ROLLOUT}
    if migration:
        draft.add("service", f"new {migration.service}: {migration.failure}, after {migration.seconds:.1f} s")
        if line := relevant_line(migration.log) or "".join(migration.log[-1:]):
            draft.logged.append(LoggedLine(f"new {migration.service}", line))
    else:
        lines = [line.strip() for line in run.change.failure.splitlines()]
        draft.add("error", *lines)
        # The error ends with the service's log, and the terminal has room only for its first lines.
        if line := relevant_line(lines[1:]):
            draft.logged.append(LoggedLine("", line))
    return draft

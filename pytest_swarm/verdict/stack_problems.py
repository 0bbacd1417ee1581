"""The problems of a stack itself: failed steps and crashed services. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.acceptance import FAILED_RESTART
from pytest_swarm.analysis.audits.release.services import VERBS, ServiceFailure, ServicesFinding
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.log_errors import relevant_line
from pytest_swarm.analysis.operation_kinds import OperationKind, operation_name
from pytest_swarm.analysis.phases import Operation, describe_period, of_kind
from pytest_swarm.verdict.cause_drafts import draft_of_skew
from pytest_swarm.verdict.drafts import Draft, LoggedLine, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.wording import Versions, listed, sentence

MIGRATION_FIX = "Make the migration succeed on the data that the old version has written."
_START = "start and pass its healthcheck: the saved log has its output."
_CRASH_FIXES = {
    "old": sentence(SkewCause.RESTART.fix),
    "new": "Correct the new version or its configuration: the saved log has the whole error.",
    "": "Read the service's saved log: the release may overload it, or send it what it cannot handle.",
}
_IN_A_ROLLBACK = {
    describe_period(operation_name(OperationKind.ROLLBACK, None, has_failed=has_failed), is_over=is_over)
    for has_failed in (False, True)
    for is_over in (False, True)
}
"""The values of `when` that a rollback gives a failure, which records no other time."""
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


class StackProblem(ProblemKind):
    SERVICE_FAILED = Rank.RELEASE, "The {what} {verb}"
    STARVED = (
        Rank.RELEASE,
        "The machine was short of CPU, and the healthcheck of {subject} timed out",
        "This shows no fault of the release, unless that causes the load. Repeat the test with more cores, fewer nodes"
        " or fewer users.",
        "service-failed",
    )
    DRAIN_INCOMPLETE = (
        Rank.STEP,
        "The drain of {subject} failed",
        "Let each task of {subject} run on another node. If one must stay, as with a local volume, "
        "drain(node, reactivate=True) measures its downtime.",
    )
    SCALE_INCOMPLETE = (
        Rank.STEP,
        "Scaling from {subject} replicas failed",
        "Let each new task find a node, start and pass its healthcheck: the error says what it lacked.",
    )
    MIGRATION_FAILED = Rank.STEP, "The migration failed, so no service was updated", MIGRATION_FIX
    UPDATE_INCOMPLETE = Rank.STEP, "The update failed", f"Make the new version {_START}"
    UPDATE_DISTURBED = (
        Rank.STEP,
        "The {step} failed after {disturbance}",
        "The swarm counts a new task as failed if a drain or a fault stops it or leaves it no node, however healthy "
        "its version is. Repeat the {step} without that step to see whether the version starts. Steps(may_fail=True) "
        "accepts such a failure.",
        "update-incomplete",
    )
    DEPENDENCY_DOWN = (
        Rank.RELEASE,
        "The service {subject[0]} {verb} while {subject[1]} had no task, because no node could run one",
        "Let {subject[0]} retry its connections to {subject[1]} instead of exiting, or keep the node of {subject[1]} "
        "active.",
        "service-failed",
    )
    ROLLBACK_INCOMPLETE = Rank.STEP, "The rollback failed", f"Make the old version {_START}"


_OF_MOVES = {OperationKind.DRAIN: StackProblem.DRAIN_INCOMPLETE, OperationKind.SCALE: StackProblem.SCALE_INCOMPLETE}
"""Neither is a step of a release."""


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
        if failure.starvation:
            draft = StackProblem.STARVED(failure.service)
        elif failure.while_down:
            draft = StackProblem.DEPENDENCY_DOWN((failure.service, listed(failure.while_down)), verb=VERBS[failure.how])
        else:
            what = f"{age} version of {failure.service}" if age else f"service {failure.service}"
            draft = StackProblem.SERVICE_FAILED((failure.service, age, failure.how), what=what, verb=VERBS[failure.how])
            draft.fix = _CRASH_FIXES[age]
        draft.age = "" if failure.while_down else age
        draft.add("service", _describe(failure, age))
        draft.add("machine", failure.starvation)
        if failure.line:
            draft.logged.append(LoggedLine(failure.line, age, failure.service))
        draft.steps = {Step.ROLLBACK if failure.when in _IN_A_ROLLBACK and age != "new" else Step.ROLLOUT}
        draft.keys = {"services_failed"}
        yield draft


def restart_drafts(run: Measured) -> Iterator[Draft]:
    restart = run.audits.services.restart if run.audits.services else None
    if restart and restart.failure:
        draft = draft_of_skew(SkewCause.RESTART)
        draft.logged.append(LoggedLine(restart.failure, "old", restart.service))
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
        is_of_a_version = failed.steps and failed.cause.kind is not StackProblem.MIGRATION_FAILED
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


def _failed_step(run: Measured) -> Draft:
    migrations = run.audits.release.migrations if run.audits.release else ()
    migration = next((migration for migration in migrations if migration.failure), None)
    is_rollback = bool(of_kind(run.operations, OperationKind.ROLLBACK))
    failed = [operation for operation in run.operations if operation.has_failed]
    if failed and failed[-1].kind in _OF_MOVES:
        moving = _OF_MOVES[failed[-1].kind](failed[-1].subject)
        moving.add("error", run.change.failure.partition("\n")[0])
        return moving
    if migration or of_kind(failed, OperationKind.MIGRATION):
        draft = StackProblem.MIGRATION_FAILED()
    elif failed and (disturbance := _disturbance_of(failed[-1], run)):
        draft = StackProblem.UPDATE_DISTURBED(step="rollback" if is_rollback else "update", disturbance=disturbance)
        if is_rollback:
            draft.code = StackProblem.ROLLBACK_INCOMPLETE.code
    else:
        draft = StackProblem.ROLLBACK_INCOMPLETE() if is_rollback else StackProblem.UPDATE_INCOMPLETE()
    draft.steps = {Step.ROLLBACK if is_rollback else Step.ROLLOUT}
    if migration:
        draft.add("service", f"new {migration.service}: {migration.failure}, after {migration.seconds:.1f} s")
        if line := relevant_line(migration.log) or "".join(migration.log[-1:]):
            draft.logged.append(LoggedLine(line, "new", migration.service))
    else:
        lines = [line.strip() for line in run.change.failure.splitlines()]
        draft.add("error", *lines)
        # The error ends with the service's log, and the terminal has room only for its first lines.
        if line := relevant_line(lines[1:]):
            draft.logged.append(LoggedLine(line))
    return draft


def _disturbance_of(failed: Operation, run: Measured) -> str:
    """Name the drains and faults that overlapped the operation."""
    disturbances = [each for each in run.operations if each.is_disturbance]
    overlapping = [each for each in disturbances if each.started <= failed.finished and failed.started <= each.finished]
    return listed(f'"{each.label}"' for each in overlapping)

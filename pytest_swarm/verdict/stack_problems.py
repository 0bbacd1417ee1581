"""The problems of a stack itself: failed steps and crashed services. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.acceptance import FAILED_RESTART
from pytest_swarm.analysis.audits.release.release import MigrationRun
from pytest_swarm.analysis.audits.release.services import VERBS, Restart, ServiceFailure, ServicesAudit, ServicesFinding
from pytest_swarm.analysis.causes.known_errors import rejects_rows
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.analysis.log_errors import relevant_line
from pytest_swarm.analysis.metrics import SERVICES_KEY
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, of_kind
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.cause_claims import claim_of_skew
from pytest_swarm.verdict.claims import Consequence, Draft, Harm, LoggedLine, ProblemKind, Rank
from pytest_swarm.verdict.counts import BudgetCount, measured
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.sections import ReportSection
from pytest_swarm.verdict.wording import Versions, listed, sentence

MIGRATION_FIX = "Make the migration succeed on the data that the old version has written."


class StackProblem(ProblemKind):
    SERVICE_FAILED = Rank.RELEASE, "The {what} {verb}"
    STARVED = (
        Rank.RELEASE,
        "The machine was short of CPU, and the healthcheck of {subject} timed out",
        "This shows no fault of the release, unless that causes the load. Repeat the test with more cores, fewer nodes"
        " or fewer users.",
        "service-failed",
    )
    OUT_OF_MEMORY = (
        Rank.RELEASE,
        "The {what} was killed for lack of memory",
        "Raise its memory limit, or make it use less. A runtime needs memory beyond its heap.",
        "service-failed",
    )
    DRAIN_INCOMPLETE = (
        Rank.STEP,
        "The drain of {subject} failed",
        "Let each task of {subject} run on another node. If one must stay, as with a local volume, "
        "drain(node, reactivate=True) measures its downtime.",
    )
    SCALE_INCOMPLETE = Rank.STEP, "Scaling from {subject} replicas failed"
    MIGRATION_FAILED = Rank.STEP, "The migration failed, so no service was updated"
    UPDATE_INCOMPLETE = Rank.STEP, "The update failed"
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
        "The service {subject[0]} {verb} while {subject[1]} had no task",
        "Let {subject[0]} retry its connections to {subject[1]} instead of exiting, or keep the node of {subject[1]} "
        "active.",
        "service-failed",
    )
    ROLLBACK_INCOMPLETE = Rank.STEP, "The rollback failed"


_OF_MOVES = {OperationKind.DRAIN: StackProblem.DRAIN_INCOMPLETE, OperationKind.SCALE: StackProblem.SCALE_INCOMPLETE}
"""Neither is a step of a release."""
_CANNOT_RUN = (
    StackProblem.SERVICE_FAILED,
    StackProblem.OUT_OF_MEMORY,
    StackProblem.STARVED,
    StackProblem.DEPENDENCY_DOWN,
)


class ServicesExplainer(Explainer):
    warning_kinds = (ServicesFinding.SERVICE_FAILED_BEFORE,)

    def counts(self, run: ExplainedRun) -> Iterator[BudgetCount]:
        if run.audits.services and run.audits.services.watched:
            yield from measured(SERVICES_KEY)

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        services = run.audits.services or ServicesAudit()
        yield from (_of_crash(failure, run) for failure in services.failures)
        if services.restart and services.restart.failure:
            yield _of_restart(services.restart)
        if run.change.failure:
            step = _failed_step(run)
            step.has_failed_step = True
            yield step

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        for draft in drafts:
            if draft.has_failed_step and draft.keys:
                draft.add("step", f"the {_last_step(run)} failed")

    def sections(self, run: ExplainedRun) -> Iterator[ReportSection]:
        services = run.audits.services
        if services and services.watched and not services.failures:
            yield ReportSection(sentences=[f"No service started to fail: {', '.join(services.watched)}."])

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Consequence]:
        """A version that cannot run is the cause of a failed step, and the downtime since then is its effect."""
        unable = [harm for harm in harms if harm.kind in _CANNOT_RUN or Trait.CANNOT_START in harm.traits]
        culprit = next((harm for harm in unable if SERVICES_KEY in harm.keys), None)
        effects = Trait.FOLLOWS_A_CRASH
        began = 0.0
        if step := next((harm for harm in harms if harm.has_failed_step), None):
            is_of_a_version = step.steps and not _has_failed_migration(run)
            culprit = next((harm for harm in unable if is_of_a_version and step.steps <= harm.steps), step)
            if culprit is not step:
                yield Consequence(culprit, Source.EXITS, [step])
            effects |= Trait.FOLLOWS_A_FAILED_STEP
            began = min((operation.started for operation in run.operations if operation.has_failed), default=0.0)
        if culprit:
            caused = [harm for harm in harms if harm.traits & effects]
            later = [harm for harm in caused if all(entry.record.finished >= began for entry in harm.losses)]
            yield Consequence(culprit, Source.EXITS, later)


def _of_crash(failure: ServiceFailure, run: Measured) -> Harm:
    age = Versions.of(run).age(failure.version)
    what = f"{age} version of {failure.service}" if age else f"service {failure.service}"
    verb = VERBS[failure.how]
    exited = Source.EXITS("service", _describe(failure, age))
    if failure.lack_of_memory:
        killed = Source.ERRORS("memory", failure.lack_of_memory)
        claim = StackProblem.OUT_OF_MEMORY.claim((failure.service, age), killed, what=what)
    elif failure.starvation:
        claim = StackProblem.STARVED.claim(failure.service, Source.EXITS("machine", failure.starvation))
    elif failure.while_down:
        claim = StackProblem.DEPENDENCY_DOWN.claim((failure.service, listed(failure.while_down)), exited, verb=verb)
    else:
        if age == "old" and run.audits.schema and run.audits.schema.has_changed:
            exited = exited.with_fix(sentence(SkewCause.RESTART.fix))
        claim = StackProblem.SERVICE_FAILED.claim((failure.service, age, failure.how), exited, what=what, verb=verb)
    harm = Harm(claim, age="" if failure.while_down else age).count(SERVICES_KEY, names={failure.service})
    harm.add("service", exited.text)
    if failure.line:
        harm.logged.append(LoggedLine(failure.line, age, failure.service))
    harm.steps = {Step.ROLLBACK if failure.is_of_rollback and age != "new" else Step.ROLLOUT}
    return harm


def _of_restart(restart: Restart) -> Harm:
    proof = Source.STATES("fails", f"{restart.service} exits as soon as a container of old is restarted")
    harm = Harm(claim_of_skew(SkewCause.RESTART, proof), age="old", steps={Step.ROLLBACK})
    harm.count(SERVICES_KEY, names={restart.service})
    harm.add(proof.label, proof.text)
    harm.logged.append(LoggedLine(restart.failure, "old", restart.service))
    harm.accept = [FAILED_RESTART.key]
    return harm


def _describe(failure: ServiceFailure, age: str) -> str:
    times = f" {failure.tasks} times" if failure.tasks > 1 else ""
    status = f": {failure.status}" if failure.status else ""
    return f"{age} {failure.service} {VERBS[failure.how]}{times} {failure.when}{status}".strip()


def _last_step(run: Measured) -> OperationKind:
    return OperationKind.ROLLBACK if of_kind(run.operations, OperationKind.ROLLBACK) else OperationKind.UPDATE


def _has_failed_migration(run: Measured) -> bool:
    migrations = run.audits.release.migrations if run.audits.release else ()
    operations = of_kind(run.operations, OperationKind.MIGRATION)
    return any(each.failure for each in migrations) or any(each.has_failed for each in operations)


def _failed_step(run: Measured) -> Harm:
    migrations = run.audits.release.migrations if run.audits.release else ()
    if migration := next((migration for migration in migrations if migration.failure), None):
        return _of_migration(migration)
    failed = [operation for operation in run.operations if operation.has_failed]
    error, *log = [line.strip() for line in run.change.failure.splitlines()]
    proof = Source.EXITS("error", error)
    if failed and failed[-1].kind in _OF_MOVES:
        return _OF_MOVES[failed[-1].kind](failed[-1].subject, proof)
    step = _last_step(run)
    is_rollback = step is OperationKind.ROLLBACK
    kind = StackProblem.ROLLBACK_INCOMPLETE if is_rollback else StackProblem.UPDATE_INCOMPLETE
    if _has_failed_migration(run):
        claim = StackProblem.MIGRATION_FAILED.claim(proof=proof)
    elif failed and (disturbance := _disturbance_of(failed[-1], run)):
        claim = StackProblem.UPDATE_DISTURBED.claim(proof=proof, step=step, disturbance=disturbance)
        claim = dataclasses.replace(claim, code=kind.code)
    else:
        claim = kind.claim(proof=proof)
    # The error ends with the service's log, and the terminal has room only for its first lines.
    claim = claim.citing("error", *log).citing("log", relevant_line(log) or "")
    return Harm(claim, steps={Step.ROLLBACK if is_rollback else Step.ROLLOUT})


def _of_migration(migration: MigrationRun) -> Harm:
    ended = f"new {migration.service}: {migration.failure}, after {migration.seconds:.1f} s"
    line = relevant_line(migration.log) or "".join(migration.log[-1:])
    logged = LoggedLine(line, "new", migration.service)
    if migration.lack_of_memory:
        killed = Source.ERRORS("memory", migration.lack_of_memory)
        claim = StackProblem.OUT_OF_MEMORY.claim((migration.service, "new"), killed, what="migration")
        claim = dataclasses.replace(claim, code=StackProblem.MIGRATION_FAILED.code)
    elif rejects_rows(line):
        claim = StackProblem.MIGRATION_FAILED.claim(proof=Source.ERRORS("log", str(logged)).with_fix(MIGRATION_FIX))
    else:
        claim = StackProblem.MIGRATION_FAILED.claim(proof=Source.EXITS("service", ended))
    harm = Harm(claim, steps={Step.ROLLOUT}, logged=[logged] if line else [])
    harm.add("service", ended)
    return harm


def _disturbance_of(failed: Operation, run: Measured) -> str:
    """Name the drains and faults that overlapped the operation."""
    disturbances = [each for each in run.operations if each.is_disturbance]
    overlapping = [each for each in disturbances if each.started <= failed.finished and failed.started <= each.finished]
    return listed(f'"{each.label}"' for each in overlapping)

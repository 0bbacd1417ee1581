"""States what a release has changed, and what its load alone has shown of its steps. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.release import MigrationRun, ReleaseAudit, ReleaseCode
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.metrics import REFUSED_KEY, VIOLATIONS_KEY
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import of_kind
from pytest_swarm.options import ENGINE_TITLES
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.claims import Harm, ProblemKind, Rank
from pytest_swarm.verdict.counts import BudgetCount, measured
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support, Topic
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.problems import LimitProblem
from pytest_swarm.verdict.sections import ListItem, ReportSection, list_section
from pytest_swarm.verdict.wording import Versions, listed

_NO_SKEW_TEST = (
    "version skew was not tested, because the load repeats one request: with load(stack, locustfile=...), each of "
    "your Locust tasks runs in each mix of the old and the new version"
)


class ReleaseProblem(ProblemKind):
    DEPLOY_REFUSED = (
        Rank.STEP,
        "`docker stack deploy` would refuse this release",
        "Give each version of a config or a secret its own `name:`.",
    )


class ReleaseExplainer(Explainer):
    topic = Topic.CHANGE
    is_of_release = True
    warning_kinds = (ReleaseCode.OLD_IMAGE_KEPT,)

    def applies_to(self, run: Measured) -> bool:
        return run.audits.release is not None or run.audits.skew is not None

    def counts(self, run: ExplainedRun) -> Iterator[BudgetCount]:
        if run.audits.release:
            yield from measured(REFUSED_KEY)

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        for refusal in run.audits.release.refusals if run.audits.release else ():
            harm = ReleaseProblem.DEPLOY_REFUSED(proof=Source.ERRORS("seen", refusal), steps={Step.ROLLOUT})
            yield harm.count(REFUSED_KEY, 1)

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        if run.measures_update:
            yield Step.ROLLOUT, Support.TESTED
        if of_kind(run.operations, OperationKind.ROLLBACK):
            yield Step.ROLLBACK, Support.TESTED
        yield from ((step, Support.INCOMPLETE) for step in Step if _is_hidden_by_fault(step, run))
        if (release := run.audits.release) and (release.left_running or _has_untested_mix(run, release)):
            yield Step.ROLLOUT, Support.INCOMPLETE
        # A limit counts against the rollout, although a rollback in the same run may have exceeded it.
        has_limit = any(each.code == LimitProblem.OVER_BUDGET.code and each.fails_a_step for each in problems)
        if has_limit or run.audits.missing_evidence():
            yield from ((step, Support.UNPROVEN) for step in Step)

    def sections(self, run: ExplainedRun) -> Iterator[ReportSection]:
        if release := run.audits.release:
            yield from list_section("Migrations", (_migration(each, release) for each in release.migrations))
            yield from list_section("Services of the release", map(release.named, release.services))

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        services = _changed_services(run)
        changed = str(Versions.of(run)) or services
        # A result on one orchestrator does not apply to the other.
        engine = f" on {ENGINE_TITLES[run.service.engine]}" if changed and run.service else ""
        yield Section.SUBJECT(changed + engine)
        if run.audits.release is not None and run.service is not None:
            yield Section.FACT.routine(_durations(run))
            if services:
                yield Section.FACT(f"the release changes {services}")
        if run.audits.is_release_without_update and VIOLATIONS_KEY in run.budget.limits:
            yield Section.NOTE(f"{VIOLATIONS_KEY} does not apply, because the release replaced no task")
        if _lacks_skew_test(run) and not dialect.is_command:  # `SkewExplainer` names the commands' options
            # The note stays whole, because it says how to test that.
            yield Section.NOTE.routine(_NO_SKEW_TEST, untested="version skew", brief=_NO_SKEW_TEST)


def _durations(run: Measured) -> str:
    """Return the orchestrator, and how long each step of the release took."""
    durations: dict[str, float] = {}
    for operation in run.operations:
        durations[operation.name] = durations.get(operation.name, 0.0) + operation.seconds
    steps = ", ".join(f"{name} {seconds:.1f} s" for name, seconds in durations.items())
    return f"on {run.service.engine_title}: {steps}".removesuffix(": ") if run.service else ""


def _lacks_skew_test(run: Measured) -> bool:
    """Whether only the built-in load has tested a release's new version."""
    audits = run.audits
    has_new_version = audits.release is not None and not audits.release.is_restart
    return has_new_version and run.settings.locustfile is None and not (audits.skew or audits.replay or audits.sweeps)


def _changed_services(run: Measured) -> str:
    services = run.audits.release.services if run.audits.release else ()
    return listed(service.name for service in services)


def _migration(run: MigrationRun, release: ReleaseAudit) -> ListItem:
    name = f"the migration command of {run.service}" if run.is_command else run.service
    end = f"failed after {run.seconds:.3f} s: {run.failure}" if run.failure else f"completed in {run.seconds:.3f} s"
    return ListItem(f"{name} ran with {release.named(run.image)}, and {end}", log=run.log)


def _has_untested_mix(run: Measured, release: ReleaseAudit) -> bool:
    """Whether several services have a new version, and nothing has mixed them. The sweeps report their own gaps."""
    audits = run.audits
    if release.is_restart or audits.sweeps or audits.skew or audits.replay:
        return False
    return len({service.name for service in release.services if not service.is_idle}) > 1


def _is_hidden_by_fault(step: Step, run: Measured) -> bool:
    """Whether a fault was active during the step, whose own losses would then be attributed to the fault."""
    is_rollback = step is Step.ROLLBACK
    faults = [operation for operation in run.operations if operation.is_fault]
    own = [
        each for each in run.operations if not each.is_fault and (each.kind is OperationKind.ROLLBACK) == is_rollback
    ]
    return any(fault.started <= each.finished and each.started <= fault.finished for fault in faults for each in own)

"""Summarises a release's background jobs, and explains the lost ones. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections import defaultdict
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.jobs import JobCounts, JobsAudit, StopCause, WorkerStop
from pytest_swarm.analysis.audits.release.observations import LOST, Aspect, Cell
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.service_facts import SHELLS
from pytest_swarm.analysis.metrics import JOBS_FAILED_KEY, JOBS_LOST_KEY
from pytest_swarm.runtime.messages import Dialect, counted
from pytest_swarm.verdict.claims import Claim, Harm, ProblemKind, Rank
from pytest_swarm.verdict.counts import BudgetCount
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.sections import ReportSection

_TITLES = {
    StopCause.SIGNAL_NOT_RECEIVED: "the signal never reaches the worker",
    StopCause.SIGNAL_IGNORED: "the worker ignores its stop signal",
    StopCause.NO_EXIT: "the worker does not exit",
    StopCause.GRACE_TOO_SHORT: "the grace period ends before the job does",
    StopCause.OWN_TIMEOUT: "the worker's own shutdown timeout is shorter than a job",
    StopCause.EXITS_AT_ONCE: "the worker exits at once",
    StopCause.NOT_REDELIVERED: "it exits with unfinished jobs, which the broker does not deliver again",
    StopCause.UNEXPLAINED: "the worker ends a job without finishing it",
}
_OF_A_PASS = {
    "finished": "finished its job",
    "waited": "waited for a short job",
    "returned": "returned its job to the queue",
}
_FATES = ("enqueued", "finished", "returned", "retried", "failed", "lost", "unknown", "running", "waiting")
_MIN_GRACE_SECONDS = 30
_IF_FIXED = "If this release fixes the stop, accept them, once. Otherwise, give longer jobs more time."


class JobProblem(ProblemKind):
    JOBS_LOST = Rank.DATA, "The stop of {subject} loses jobs"
    FAULTY_STOP = Rank.DATA, "The stop of {subject[0]} loses jobs: {why}"


class JobExplainer(Explainer):
    topic = Topic.TASKS

    def applies_to(self, run: Measured) -> bool:
        return run.audits.sweeps is not None and run.audits.sweeps.jobs is not None

    def counts(self, run: ExplainedRun) -> Iterator[BudgetCount]:
        """The ledger counts its jobs, because those that fail rarely, or are lost during a fault, are in no harm."""
        jobs = jobs_of(run)
        unnamed = jobs.failed - sum(jobs.failed_by_queue.values())
        for queue, failed in {"": unnamed, **jobs.failed_by_queue}.items():
            yield BudgetCount(JOBS_FAILED_KEY, failed, has_default=False, subject=queue)  # a harm adds the default
        yield BudgetCount(JOBS_LOST_KEY, jobs.lost - sum(count.total_lost for count in jobs.effects))

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        losses = defaultdict(list)
        for cell in run.audits.sweeps.cells if run.audits.sweeps else ():
            if cell.subject.aspect is Aspect.STOP and cell.symptom == LOST:
                losses[cell.subject.name].append(cell)
        for service, cells in losses.items():
            yield _of_losses(service, cells, jobs_of(run))

    def sections(self, run: ExplainedRun) -> Iterator[ReportSection]:
        jobs = jobs_of(run)
        stops = [f"The stop of {stop.service}: {stop}. Its job's outcome: {stop.outcome}." for stop in jobs.stops]
        yield ReportSection(jobs.summary, table=list(map(_table_row, jobs.counts)), sentences=stops)

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        jobs = jobs_of(run)
        passed = [stop for stop in jobs.stops if stop.is_correct]
        stops = [f"the stop of {stop.service} {_OF_A_PASS[stop.outcome]}" for stop in passed]
        yield Section.FACT("; ".join([jobs.summary, *stops]))


def jobs_of(run: Measured) -> JobsAudit:
    assert run.audits.sweeps is not None
    assert run.audits.sweeps.jobs is not None
    return run.audits.sweeps.jobs


def _table_row(counts: JobCounts) -> dict[str, str]:
    names = {"queue": counts.queue, "state": str(counts.state), "taken by": f"{counts.version} {counts.worker}"}
    return names | {fate: str(getattr(counts, fate) or "") for fate in _FATES}


def _of_losses(service: str, cells: Sequence[Cell], jobs: JobsAudit) -> Harm:
    stop = next((stop for stop in jobs.stops if stop.service == service), None)
    harm = Harm(claim_of_stop(service, stop), keys={JOBS_LOST_KEY})
    harm.steps = {Step.ROLLBACK if cell.state is State.ROLLBACK else Step.ROLLOUT for cell in cells}
    harm.add("lost", ", and ".join(f"{counted(cell.failures, 'job')} {cell.state.description}" for cell in cells))
    harm.add("seen", cells[0].what)
    return harm


def claim_of_stop(service: str, stop: WorkerStop | None) -> Claim:
    if stop is not None and (stop.outcome == "lost" or stop.was_killed):
        held = f"; the test kept a job waiting for its database for {stop.held_seconds:.1f} s of that"
        is_held = round(stop.held_seconds, 1) and stop.handles_signal and not stop.later_jobs
        text, settings = _advice(stop)
        proof = Source.STOPS("stop", f"{stop}{held if is_held else ''}").with_fix(
            text and f"{text} If the library runs such jobs again later, accept them.",
            fixes.for_service(settings, service, fixes.Form.COMPOSE),
        )
        claim = JobProblem.FAULTY_STOP.claim((service, stop.cause), proof, why=_TITLES[stop.cause])
        claim = claim.citing("log", stop.logged)
        if stop.other_signal and stop.other_exit_seconds is None:
            claim = claim.citing("tried", f"with {stop.other_signal}, a copy was not seen to stop correctly either")
        return dataclasses.replace(claim, code=stop.cause.value)
    if stop is not None and stop.is_correct:
        proof = Source.STOPS("stop", f"the new version {_OF_A_PASS[stop.outcome]}: {stop}")
        return JobProblem.JOBS_LOST.claim(service, proof.with_fix(f"{_IF_FIXED} {fixes.STOP_FIRST_LIMIT}."))
    return JobProblem.JOBS_LOST.claim(service)


def _advice(stop: WorkerStop) -> fixes.Advice:
    longest = f", which took {stop.longest_job_seconds:.1f} s" if stop.longest_job_seconds else ""
    if stop.program in SHELLS and stop.cause not in (StopCause.OWN_TIMEOUT, StopCause.UNEXPLAINED):
        return "Start the worker with `exec`, so that it replaces the shell and gets the signal.", []
    if stop.other_exit_seconds is not None:
        result = f"a copy lost no job, and exited after {stop.other_exit_seconds:.1f} s"
        return f"Stop the worker with {stop.other_signal}: {result}.", [fixes.stop_signal(stop.other_signal)]
    seconds = math.ceil(max(_MIN_GRACE_SECONDS, 2 * stop.grace_seconds, 2 * stop.longest_job_seconds))
    timeout = f"Make the worker's shutdown timeout longer than the longest job{longest}, and shorter than"
    match stop.cause:
        case StopCause.GRACE_TOO_SHORT:
            return fixes.longer_grace_period(f"Make the grace period longer than the longest job{longest}.", seconds)
        case StopCause.OWN_TIMEOUT if max(stop.longest_job_seconds, stop.exit_seconds) + 1 >= stop.grace_seconds:
            return fixes.longer_grace_period(f"{timeout} this grace period.", seconds)
        case StopCause.OWN_TIMEOUT:
            return f"{timeout} the grace period, now {stop.grace_seconds:g} s.", []
        case StopCause.NOT_REDELIVERED:
            return "Acknowledge a job only after it has run, or finish all taken jobs before the worker exits.", []
        case StopCause.UNEXPLAINED:
            return "", []
    return f"On {stop.signal}, make the worker stop taking jobs, and exit only when the running ones have ended.", []

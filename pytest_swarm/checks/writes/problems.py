"""Explains acknowledged writes that were lost or disturbed. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.writes import WritesAudit
from pytest_swarm.analysis.causes.fixes import STOP_FIRST_LIMIT, Fix
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.runtime.messages import Dialect, Message
from pytest_swarm.verdict.claims import Harm, ProblemKind, Rank
from pytest_swarm.verdict.counts import BudgetCount, measured
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured

_JOB_FIX = (
    "A worker that is stopped may drop the jobs that it has taken: acknowledge each job after it has run, and set the "
    f"worker's stop_grace_period (default: 10s) above the longest job. {STOP_FIRST_LIMIT}."
)
_JOB_SETTINGS = """\
Celery:  task_acks_late and task_reject_on_worker_lost; with Redis, a killed worker's
         jobs return only after visibility_timeout (1 hour)
Sidekiq: stop_grace_period above its timeout (-t, 25 s), after which it requeues its jobs
RQ:      a killed worker's job is repeated only with retry=Retry(...)"""
_STORAGE_FIX = (
    "The change dropped stored data: look for a migration on a copy of the database, a restored backup, or data in "
    "memory or in a container's own file system."
)
_DELIVERY_FIX = "Make each job idempotent, and let a stopping worker finish or return its jobs."
_ONLY_ACCEPTED = Message(
    "the writes got 202, but were found at once: if a read only shows that the job is queued, name the text of a "
    "finished one with {use.read_back_contains}"
)


class WritesProblem(ProblemKind):
    WRITES_LOST = Rank.DATA, "Stored data is wrong: {headline}", _DELIVERY_FIX, "writes-lost"
    WRITES_DISTURBED = Rank.DATA, "Stored data is wrong: {headline}", _DELIVERY_FIX, "writes-disturbed"
    WORK_DROPPED = (
        Rank.DATA,
        "Background work was dropped: {headline}",
        "A stopped task drops the work that continues after its response: on the stop signal, wait for that work "
        "before exiting, or hand it to a durable queue.",
        "writes-lost",
    )


class WritesExplainer(Explainer):
    def counts(self, run: ExplainedRun) -> Iterator[BudgetCount]:
        if run.audits.writes:
            yield from measured(*_by_key(run.audits.writes))

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        writes = run.audits.writes
        if writes is None or not (headline := writes.headline()):
            return
        kind = WritesProblem.WRITES_LOST if writes.lost else WritesProblem.WRITES_DISTURBED
        proof = Source.STATES("seen", f"the writes were read back: {', '.join(writes.counts())}")
        when = ""
        if writes.lost_between is not None:
            never = writes.lost - writes.vanished
            first, last = writes.lost_between
            how = {"never appeared": never, "had been read before": writes.vanished}
            fates = " and ".join(f"{count} {text}" for text, count in how.items() if count)
            proof = Source.STATES("lost", f"{fates}, such as {', '.join(writes.lost_markers)}")
            when = f"sent {first:+.1f} s to {last:+.1f} s from the start of the change"
            if not (writes.is_asynchronous and never > writes.vanished):
                proof = proof.with_fix(_STORAGE_FIX)
            elif _replaced_no_worker(run):
                kind = WritesProblem.WORK_DROPPED
            else:
                proof = proof.with_fix(_JOB_FIX, [Fix(instruction=_JOB_SETTINGS)])
        harm = kind(proof=proof, steps={Step.ROLLOUT}, headline=headline)
        for key, count in _by_key(writes).items():
            if count:
                harm.count(key, count)
        harm.add("when", when)
        yield harm

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        """The writes count against the rollout, although a rollback in the same run may have harmed them."""
        codes = {kind.code for kind in WritesProblem}
        if any(problem.code in codes and problem.fails_a_step for problem in problems):
            yield Step.ROLLBACK, Support.UNPROVEN

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        if writes := run.audits.writes:
            yield Section.FACT(f"writes: {', '.join(writes.counts())}")
            if writes.may_show_only_acceptance:
                yield Section.NOTE(_ONLY_ACCEPTED.render(dialect))


def _by_key(writes: WritesAudit) -> dict[str, int]:
    return {"writes_lost": writes.lost, "writes_late": writes.late, "writes_duplicated": writes.duplicated}


def _replaced_no_worker(run: Measured) -> bool:
    """Whether every new task served requests, which a worker does not."""
    if run.audits.release and len(run.audits.release.services) > 1:
        return False  # A release's operations list the tasks of one service only.
    started = {replacement.task for operation in run.operations for replacement in operation.replacements}
    serving = {task_id for entry in run.ledger.entries for task_id in entry.task_ids}
    return bool(started) and started <= serving

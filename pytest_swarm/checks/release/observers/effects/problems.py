"""Explains the rows whose jobs never had their effect. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.jobs import DOUBLED, DROPPED, EffectCount, JobsAudit
from pytest_swarm.analysis.audits.release.observations import Judgment
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.metrics import EFFECTS_KEY, JOBS_LOST_KEY
from pytest_swarm.checks.release.observers.jobs.problems import JobProblem, claim_of_stop, jobs_of
from pytest_swarm.verdict.cause_claims import claim_of_skew
from pytest_swarm.verdict.claims import Claim, Consequence, Harm, ProblemKind, Rank
from pytest_swarm.verdict.counts import BudgetCount, measured
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Topic
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.wording import listed


class EffectProblem(ProblemKind):
    EFFECTS_MISSING = (
        Rank.DATA,
        "The release loses jobs of {subject}",
        "Let the broker keep each job until a worker has finished it, and let each version run the jobs of the other.",
        "jobs-lost",
    )
    WORKERS_IDLE = (
        Rank.DATA,
        "The new version's workers do no job",
        "Let them consume the queue that gets the jobs. If they no longer write to a database, accept this, once.",
        "jobs-lost",
    )
    EFFECTS_DROPPED = (
        Rank.DATA,
        "The new version's jobs leave out some of their writes to {subject}",
        "Let each job write what it did before. If fewer writes are intended, accept this, once.",
    )
    EFFECTS_DOUBLED = (
        Rank.DATA,
        "The new version's jobs write to {subject} twice, or more often",
        "Enqueue each job once, and let it write once. If more rows are intended, accept this, once.",
    )
    LATE_WRITES_LOST = (
        Rank.DATA,
        "The stop of {subject} loses what it writes after its responses",
        "Put that work into a queue, or wait for it before the server exits.",
    )


_OF_STOPS = (JobProblem.FAULTY_STOP, JobProblem.JOBS_LOST, EffectProblem.LATE_WRITES_LOST)
_OF_SYMPTOM = {DROPPED: EffectProblem.EFFECTS_DROPPED, DOUBLED: EffectProblem.EFFECTS_DOUBLED}


class EffectsExplainer(Explainer):
    topic = Topic.TASKS

    def applies_to(self, run: Measured) -> bool:
        return run.audits.sweeps is not None and run.audits.sweeps.jobs is not None

    def counts(self, run: ExplainedRun) -> list[BudgetCount]:
        return measured(EFFECTS_KEY)

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        for cell in run.audits.sweeps.cells if run.audits.sweeps else ():
            if cell.judgment is Judgment.FAILED and cell.symptom in _OF_SYMPTOM:
                table = cell.subject.name
                harm = _OF_SYMPTOM[cell.symptom](table, Source.STATES("seen", cell.what), steps={Step.ROLLOUT})
                harm.add("seen", cell.what)
                yield harm.count(EFFECTS_KEY, 1, subject=table)
        for count in jobs_of(run).effects:
            yield from _of_effect(count, jobs_of(run))

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim | Consequence]:
        """A worker's error says why jobs lack their effects, and those say that the error is not harmless."""
        of_workers = [harm for harm in harms if harm.is_of_workers and harm.logged]
        errors = [harm for harm in of_workers if harm.kind is SkewCause.NEW_ERRORS]
        causes = [harm for harm in of_workers if harm not in errors]
        at_stops = [harm for harm in harms if harm.kind in _OF_STOPS]
        is_of_mix = not any(count.lacks_last_effects for count in jobs_of(run).effects)
        for harm in harms:
            if JOBS_LOST_KEY not in harm.keys or harm in at_stops:
                continue
            yield Consequence(harm, Source.STATES, errors)
            if harm.kind is not EffectProblem.EFFECTS_MISSING or harm.claim.proof is None:
                continue
            if errors and is_of_mix and not causes:
                yield claim_of_skew(SkewCause.SERVICES, harm.claim.proof).about(harm)
            elif known := causes or at_stops:
                yield Consequence(known[0], Source.STATES, [harm])


def _of_effect(count: EffectCount, jobs: JobsAudit) -> Iterator[Harm]:
    """Yield the rows that a stop by the test has lost, and the others."""
    stop = next((stop for stop in jobs.stops if stop.outcome == "lost"), None)
    lost = dict(count.lost)
    if count.servers and (rows := lost.pop(State.WORKER_STOP, 0)):
        proof = Source.STOPS(
            "lost", f"{count.describe_loss(rows)}: each time, the test stopped a new task just after them"
        )
        harm = EffectProblem.LATE_WRITES_LOST(listed(count.servers), proof, steps={Step.ROLLOUT})
        harm.add("lost", proof.text)
        yield harm.count(JOBS_LOST_KEY, rows)
    elif stop and (rows := lost.pop(State.WORKER_STOP, 0)):
        harm = Harm(claim_of_stop(stop.service, stop), steps={Step.ROLLOUT}).count(JOBS_LOST_KEY, rows)
        harm.add("lost", f"{count.describe_loss(rows)}, {State.WORKER_STOP.description}")
        yield harm
    if not lost:
        return
    proof = Source.STATES("lost", count.describe_loss(sum(lost.values())))
    if count.is_idle:
        claim = EffectProblem.WORKERS_IDLE.claim(proof=proof)
    elif State.OLD_WORKERS in lost or State.OLD_WEB in lost:
        claim = claim_of_skew(SkewCause.SERVICES, proof)
    else:
        claim = EffectProblem.EFFECTS_MISSING.claim(count.source, proof)
    harm = Harm(claim).count(JOBS_LOST_KEY, sum(lost.values()))
    harm.steps = {Step.ROLLBACK if state in (State.ROLLBACK, State.ROLLED_BACK) else Step.ROLLOUT for state in lost}
    harm.add("lost", proof.text)
    harm.add("added", ", ".join(f"{lost[state]} {state.description}" for state in State if state in lost))
    yield harm

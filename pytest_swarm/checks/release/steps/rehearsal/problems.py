"""What a rehearsal adds to a verdict: a problem if the budget judges its failure, otherwise a warning. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.rehearsal import RehearsalOutcome, RehearsedService, StopKind
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.metrics import ABANDONED_KEY
from pytest_swarm.checks.shutdown.same_stop import despite_graceful_stop, fails_at_stops, losses_at_stops
from pytest_swarm.runtime.messages import Dialect, counted
from pytest_swarm.verdict.claims import Claim, Harm, LoggedLine, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support, Topic
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured, is_limited
from pytest_swarm.verdict.wording import listed


class RehearsalProblem(ProblemKind):
    STOP_ABANDONS = (
        Rank.LOSSES,
        "requests fail when the new {subject} stops, as it will in the next release",
        "On {signal}, let {subject} refuse new work, finish or cleanly close what is in flight, and only then exit. If "
        "it already does, let its clients reconnect and retry.",
    )
    NO_RECONNECTION = (
        Rank.LOSSES,
        "the new {clients} keeps failing after a task of {subject} has stopped",
        "Let {clients} open a new connection to {subject} when the old one closes.",
    )
    REPLACEMENT_NOT_FOLLOWED = (
        Rank.LOSSES,
        "the new {clients} keeps failing after the tasks of {subject} have been replaced",
        "Let {clients} resolve the name of {subject} again when a connection fails, or connect to its virtual IP.",
    )


class RehearsalExplainer(Explainer):
    topic = Topic.TASKS

    def applies_to(self, run: Measured) -> bool:
        return run.audits.rehearsal is not None

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        return (_harm_of(each) for each in _services(run) if each.has_failed and is_limited(run, ABANDONED_KEY))

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim]:
        for each in _services(run):
            own = [harm for harm in harms if harm.claim.cause == (RehearsalProblem.STOP_ABANDONS, each.service)]
            for harm in losses_at_stops(harms, each.full_name):
                if own:
                    yield _of_same_stop(harm, own[0], each)
                elif each.outcome is RehearsalOutcome.PASSED and each.is_stop_judged and not each.speaks_http:
                    yield from despite_graceful_stop(run, harm, _passed(each))

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        has_problem = any(Step.ROLLOUT in problem.affects for problem in problems)
        for each in run.audits.rehearsal.services if run.audits.rehearsal else ():
            if each.outcome is RehearsalOutcome.UNTESTED:
                yield Step.ROLLOUT, Support.INCOMPLETE
            elif each.outcome is RehearsalOutcome.UNCONFIRMED or (each.has_failed and not has_problem):
                yield Step.ROLLOUT, Support.SUSPECT

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        for each in _services(run):
            if each.outcome is RehearsalOutcome.UNTESTED:
                yield Section.NOTE(f"the next update of {each.service} was not rehearsed: {each.not_tested}")
            elif each.outcome is RehearsalOutcome.PASSED and fails_at_stops(run, each.full_name):
                yield Section.NOTE(f"the rehearsal did not repeat the failures at the stop of {each.service}")
            elif each.outcome is RehearsalOutcome.PASSED:
                yield Section.FACT.routine(_passed(each), brief=f"the next update of {each.service} was rehearsed")
            elif each.outcome is RehearsalOutcome.UNCONFIRMED:
                example = each.last_failure.failures[0]
                yield Section.WARNING(f"at one of {len(each.stops)} stops of {each.service}, {example}")
            elif not is_limited(run, ABANDONED_KEY):
                example = each.last_failure.failures[0]
                yield Section.WARNING(f"{_harm_of(each).claim.title}: {example}")


def _services(run: Measured) -> list[RehearsedService]:
    """Leave out a faulty stop that the shutdown check reports, because that check knows its cause."""
    services = run.audits.rehearsal.services if run.audits.rehearsal else ()
    return [each for each in services if run.audits.rehearsed_fault(each.full_name) is None]


def _of_same_stop(of_load: Harm, own: Harm, rehearsed: RehearsedService) -> Claim:
    """What the load has lost at the stops of a service is the fault that its rehearsal has repeated."""
    advised = own.claim.proof if rehearsed.fix or not of_load.claim.proof else of_load.claim.proof
    assert advised is not None
    proof = Source.STOPS("also", f"{own.claim.title}: {rehearsed.last_failure.failures[0]}")
    return of_load.claim.proven_by(proof.with_fix(advised.fix, advised.settings)).about(of_load, own)


def _passed(rehearsed: RehearsedService) -> str:
    results = []
    if rehearsed.is_stop_judged:
        stop = max(rehearsed.stops, key=lambda stop: stop.connections)
        results.append(f"nothing failed at its stop, with {counted(stop.connections, 'open connection')} ({stop})")
    if rehearsed.clients:
        results.append(f"{listed(rehearsed.clients)} moved on to other tasks")
    without = f" without the failing {listed(rehearsed.left_out)}" if rehearsed.left_out else ""
    return f"the next update of {rehearsed.service} was rehearsed{without}: {', and '.join(results)}"


def _harm_of(rehearsed: RehearsedService) -> Harm:
    stop = rehearsed.last_failure
    clients = listed(rehearsed.clients)
    if rehearsed.outcome is RehearsalOutcome.ABANDONS:
        kind = RehearsalProblem.STOP_ABANDONS
    elif rehearsed.is_called_directly and stop.kind is StopKind.REPLACEMENT:
        kind = RehearsalProblem.REPLACEMENT_NOT_FOLLOWED
    else:
        kind = RehearsalProblem.NO_RECONNECTION
    proof = Source.STOPS("when", "in a rehearsal after the load, whose own counts do not include it")
    if rehearsed.fix and kind is RehearsalProblem.STOP_ABANDONS:
        proof = proof.with_fix(rehearsed.fix, fixes.for_service(rehearsed.fixes, rehearsed.service, fixes.Form.COMPOSE))
    claim = kind.claim(rehearsed.service, proof, signal=stop.signal, clients=clients).citing("fails", *stop.failures)
    if stop.kind is StopKind.SIGNAL:
        counts = ", ".join(str(each.failed) for each in rehearsed.stops)
        count = f"failed Locust tasks in each of {len(rehearsed.stops)} stops: {counts}; none without a stop"
        claim = claim.citing("stop", str(stop)).citing("count", count)
    elif rehearsed.is_called_directly:
        claim = claim.citing(
            "seen", f"{clients} had connected to the addresses of the old tasks of {rehearsed.service}"
        )
    logged = [LoggedLine(line, origin=service) for service, line in stop.logged]
    return Harm(claim, steps={Step.ROLLOUT}, keys={ABANDONED_KEY}, logged=logged)

"""Names the cause of a failed start, if the experiments have shown it. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.experiments import NO_INVESTIGATION
from pytest_swarm.analysis.audits.release.observations import CRASHED, Aspect
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.checks.release.judging.experiment_decisions import Dependence, conclude
from pytest_swarm.verdict.claims import Claim, Harm, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Topic
from pytest_swarm.verdict.stack_problems import StackProblem

_PROOF = "it also exited in a twin with a copy of that data, and started in a first deploy"


class StartProblem(ProblemKind):
    ON_OLD_DATA = (
        Rank.RELEASE,
        "The new version of {subject} exits on the data that the old version left in {places}",
        "Let it start on that data, or convert the data in a migration.",
        "",
    )


class StartsExplainer(Explainer):
    topic = Topic.VERSIONS

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim]:
        investigation = run.audits.sweeps.investigation if run.audits.sweeps else NO_INVESTIGATION
        crashes = [harm for harm in harms if harm.kind is StackProblem.SERVICE_FAILED and harm.age == "new"]
        for harm in crashes:
            for service in map(str, harm.counts[0].names):
                found = conclude((Aspect.EXIT, service, CRASHED), investigation)
                if found.dependence is Dependence.PARTS:
                    places = " or ".join(map(str, found.cure))
                    proof = Source.EXPERIMENTS("proof", _PROOF)
                    yield StartProblem.ON_OLD_DATA.claim(service, proof, places=places).about(harm)

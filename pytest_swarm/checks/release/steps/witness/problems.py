"""Explains the records that can no longer be read. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_swarm.analysis.audits.release.observations import Judgment
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.checks.release.steps.witness.records import UNREADABLE
from pytest_swarm.verdict.claims import Harm, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Topic
from pytest_swarm.verdict.model import Step


class WitnessProblem(ProblemKind):
    RECORDS_LOST = (
        Rank.DATA,
        "Records that {subject} created during the release can no longer be read",
        "Let the new version read wherever the old one writes, and copy the data again after the old one has stopped.",
    )


class WitnessExplainer(Explainer):
    topic = Topic.DATABASES

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        for cell in run.audits.sweeps.cells if run.audits.sweeps else ():
            if cell.symptom == UNREADABLE and cell.judgment is Judgment.FAILED:
                route = cell.subject.name
                proof = Source.STATES("lost", f"{cell.example.text}; those from before and after it are")
                harm = WitnessProblem.RECORDS_LOST(route, proof, steps={Step.ROLLOUT})
                yield harm.count("writes_lost", cell.failures, subject=route)

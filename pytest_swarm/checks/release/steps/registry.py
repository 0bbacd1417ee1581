"""The list of the steps after the load."""

from __future__ import annotations

from pytest_swarm.checks.release.steps.changed_code.tracer import Tracer
from pytest_swarm.checks.release.steps.crawl.step import CrawlStep
from pytest_swarm.checks.release.steps.experiments.step import ExperimentsStep
from pytest_swarm.checks.release.steps.housekeeping.step import HousekeepingStep
from pytest_swarm.checks.release.steps.mixes.step import MixesStep
from pytest_swarm.checks.release.steps.rehearsal.step import RehearsalStep
from pytest_swarm.checks.release.steps.step import LaterStep
from pytest_swarm.checks.release.steps.witness.step import WitnessStep
from pytest_swarm.checks.release.steps.worker_stops.step import WorkerStopsStep

STEPS: tuple[type[LaterStep], ...] = (
    MixesStep,  # first, because it leaves a state untested that the release never reached
    WorkerStopsStep,  # it completes the ledger, so the jobs of later steps are not judged
    CrawlStep,  # before the tracer, which repeats its requests
    HousekeepingStep,
    WitnessStep,
    Tracer,
    RehearsalStep,
    ExperimentsStep,  # last, because nothing that it does is judged
)
"""In the order in which they run."""

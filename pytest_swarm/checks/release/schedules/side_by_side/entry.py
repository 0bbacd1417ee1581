"""The entry point of the check for version skew, which all front ends share."""

from __future__ import annotations

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.plan import Choices
from pytest_swarm.checks.release.probes.replay.recording import Sources
from pytest_swarm.checks.release.schedules.side_by_side.control import Resources, SkewControl, Visit, establish, record
from pytest_swarm.checks.release.schedules.side_by_side.steps import SkewRun
from pytest_swarm.checks.release.stages.stages import Stages
from pytest_swarm.runtime.progress import Progress


def prepare_check(
    stages: Stages,
    source: Sources | Visit,
    workload: LoadSettings,
    rate: float | None,
    choices: Choices,
    progress: Progress,
    resources: Resources | None = None,
) -> tuple[SkewRun, SkewControl]:
    """Record a visit unless one is given, and run the controls. Raises NothingRecorded."""
    visit = source if isinstance(source, Visit) else record(stages, source, workload, progress)
    control = establish(stages, visit, workload, rate, choices, progress, resources)
    return SkewRun(stages, control, choices, progress), control

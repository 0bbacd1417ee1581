"""The probes of the sweeps."""

from __future__ import annotations

from typing import NamedTuple

from pytest_swarm.checks.release.observers.observer import ObservedStack
from pytest_swarm.checks.release.probes.locust.files import LocustFiles
from pytest_swarm.checks.release.probes.locust.revisits import RevisitProbe
from pytest_swarm.checks.release.probes.locust.tasks import SpanProbe, TaskProbe


class SweepProbes(NamedTuple):
    tasks: TaskProbe
    spans: SpanProbe
    revisits: RevisitProbe


def probes_for(stack: ObservedStack, files: LocustFiles) -> SweepProbes:
    return SweepProbes(TaskProbe(stack, files), SpanProbe(stack.table, files), RevisitProbe(stack, files))

"""The list of the sweeps' observers."""

from __future__ import annotations

from pytest_swarm.checks.release.observers.effects.observer import EffectsObserver
from pytest_swarm.checks.release.observers.files.observer import FilesObserver
from pytest_swarm.checks.release.observers.jobs.background import BackgroundWork
from pytest_swarm.checks.release.observers.logs.stack_logs import StackLogs
from pytest_swarm.checks.release.observers.observer import SweepObserver
from pytest_swarm.checks.release.observers.order import in_order
from pytest_swarm.checks.release.observers.stores.emptied_stores import StoresObserver
from pytest_swarm.checks.release.observers.tables.growth import TablesObserver

OBSERVERS: tuple[type[SweepObserver], ...] = in_order(
    (StackLogs, TablesObserver, FilesObserver, StoresObserver, BackgroundWork, EffectsObserver)
)

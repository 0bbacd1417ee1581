"""Configures the measurements of a test from its markers and the session's options."""

from __future__ import annotations

import functools
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.measure.measurement import results_directory
from pytest_swarm.measure.result import MeasureConfig
from pytest_swarm.measure.series import Series
from pytest_swarm.plugin.markers import budget_of, location_of, marked_budget
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.stack.verdict.explainers import RELEASE_EXPLAINERS
from pytest_swarm.watch.verdict import DeployExplainer

if TYPE_CHECKING:
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.measure.service_load import ServiceLoad
    from pytest_swarm.measure.service_target import Sweeps
    from pytest_swarm.measure.stack_watch import SchemaWatch


def measure_config(item: pytest.Item, root: Path, name: str, *, tests_shutdown: bool = False) -> MeasureConfig:
    """Return the configuration of the test's measurement `name`, whose files are saved under `root`."""
    return MeasureConfig(
        item.nodeid,
        results_directory(root.resolve(), item.nodeid, name),
        budget_of(item),
        name,
        location_of(item),
        tests_shutdown=tests_shutdown,
        explainers=(*RELEASE_EXPLAINERS, DeployExplainer()),
        stops_workers=not session_of(item.config).options.no_shutdown_check,
        marked_budget=marked_budget(item) or Budget(),
    )


def load_series(item: pytest.Item, root: Path, swarm: Swarm) -> Series:
    """Return the series of the test's loads. It imports the code for stacks only when a load needs it."""
    configure = functools.partial(measure_config, item, root, tests_shutdown=True)
    return Series(swarm, configure, schemas=_stack_schemas, sweeps=_load_sweeps)


def _stack_schemas(swarm: Swarm, namespace: str) -> SchemaWatch:
    from pytest_swarm.stack.database.schemas import StackSchemas

    return StackSchemas(swarm, namespace)


def _load_sweeps(load: ServiceLoad, schemas: SchemaWatch | None) -> Sweeps:
    from pytest_swarm.stack.sweeps.load_sweeps import LoadSweeps

    return LoadSweeps(load, schemas)

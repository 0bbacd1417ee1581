"""Configures the measurements of a test from its markers and the session's options."""

from __future__ import annotations

import functools
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.checks.shutdown.check import ShutdownCheck
from pytest_swarm.measure.result import MeasureConfig
from pytest_swarm.measure.results_folder import results_directory
from pytest_swarm.measure.series import Series
from pytest_swarm.plugin.markers import RECOVERY_KEY, budget_of, location_of, marked_budget, omits_shutdown_check
from pytest_swarm.watch.verdict import DeployExplainer

if TYPE_CHECKING:
    from pytest_swarm.cluster.swarm import Swarm


def measure_config(item: pytest.Item, root: Path, name: str) -> MeasureConfig:
    """Return the configuration of the test's measurement `name`, whose files are saved under `root`."""
    return MeasureConfig(
        item.nodeid,
        results_directory(root.resolve(), item.nodeid, name),
        budget_of(item),
        name,
        location_of(item),
        explainers=(DeployExplainer(),),
        marked_budget=marked_budget(item) or Budget(),
    )


def load_series(item: pytest.Item, root: Path, swarm: Swarm) -> Series:
    """Return the series of the test's loads."""
    shutdown = ShutdownCheck(is_turned_off=omits_shutdown_check(item))
    configure = functools.partial(measure_config, item, root)
    checks = functools.partial(checks_for, shutdown=shutdown, defers_recovery=RECOVERY_KEY in item.stash)
    return Series(swarm, configure, checks)

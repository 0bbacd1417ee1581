"""Configuration shared by all tests; nothing here needs Docker or a network."""

from __future__ import annotations

import dataclasses
import gc
import os
import sys
from pathlib import Path

import pytest

from tests.gate.parts import WITHOUT_DOCKER
from tests.support.platforms import LinuxModule, why_linux

pytest_plugins = ["pytester", "tests.gate.quick"]

# Disabled during collection: imports create almost no garbage, and scanning for it takes a fifth of the time.
gc.disable()

# With these, nested runs would print annotations, and write to the summary of the job that tests this project.
for _name in [name for name in os.environ if name.startswith("GITHUB_")]:
    del os.environ[_name]

CLUSTER_MARKERS = ("cluster", "gate", "benchmark", "soak")

UNCLOSED_SOCKET_FILTERS = ("ignore:unclosed <socket:ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning")
"""docker-py leaves the sockets of `exec` and of rejected requests to the garbage collector."""

OF_BENCHMARKS = ("tests/unit/benchmarks/", "tests/unit/cluster/proxies/")
"""The tests of the benchmarks' own code, which no user runs."""

ARTICLE = ("rolling_update", "scale_and_drain", "dns", "failover", "node_failure", "loss_budget")
"""The scenarios that `pytest --swarm-nodes=4` runs, in this order: files in tests/cluster."""


def pytest_configure(config: pytest.Config) -> None:
    """Without a selection, run the built-in scenarios if there is a number of nodes, or else the unit tests."""
    if config.args_source != pytest.Config.ArgsSource.TESTPATHS or config.option.markexpr or config.option.keyword:
        return
    scenarios = [f"tests/cluster/test_{name}.py" for name in ARTICLE]
    paths = scenarios if config.getoption("swarm_nodes", None) else WITHOUT_DOCKER
    config.args = [str(config.rootpath / path) for path in paths]
    config.args_source = pytest.Config.ArgsSource.ARGS  # or pytest's header would name all tests


def pytest_pycollect_makemodule(module_path: Path, parent: pytest.Collector) -> pytest.Module | None:
    if sys.platform != "linux" and why_linux(module_path.relative_to(parent.config.rootpath).as_posix()):
        return LinuxModule.from_parent(parent, path=module_path)
    return None


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.nodeid.startswith(OF_BENCHMARKS):
        item.add_marker(pytest.mark.weekly)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect benchmarks and soak tests unless -m names them. A default -m would be overridden by any other -m."""
    unselected = {marker for marker in ("benchmark", "soak") if marker not in config.option.markexpr}
    deselected = [item for item in items if any(item.get_closest_marker(marker) for marker in unselected)]
    if deselected:
        config.hook.pytest_deselected(items=deselected)
        items[:] = [item for item in items if item not in deselected]
    items.sort(key=_run_order)
    for item in items:
        if any(item.get_closest_marker(marker) for marker in CLUSTER_MARKERS):
            item.add_marker(pytest.mark.filterwarnings(*UNCLOSED_SOCKET_FILTERS))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Turn the shutdown check off for tests that are not about it: the sample service fails it on purpose.

    SWARM_NO_SHUTDOWN_CHECK=0 turns it on for all, which must not change any result.
    """
    if "swarm" in getattr(item, "fixturenames", ()) and "SWARM_NO_SHUTDOWN_CHECK" not in os.environ:
        from pytest_swarm.plugin.stash import session_of

        session = session_of(item.config)
        is_off = item.get_closest_marker("shutdown_check") is None
        session.options = dataclasses.replace(session.options, no_shutdown_check=is_off)


def pytest_collection_finish() -> None:
    """Freeze the imported objects: every nested pytest run calls the garbage collector several times."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(20_000)  # the default of 700 spends seconds on objects that are about to be freed
    gc.enable()


def _run_order(item: pytest.Item) -> int:
    """Sort key. Tests without a cluster run first: they fail within minutes, and no cluster can disturb them.

    Tests with a dedicated cluster run next, before a shared cluster takes up resources.
    """
    if {"unit", "simulation", "plugin"} & set(item.path.parts):
        return 0
    return 1 if "fresh_swarm" in getattr(item, "fixturenames", ()) else 2

"""Shared by all tests: only what needs neither Docker nor a network."""

from __future__ import annotations

import gc

import pytest

pytest_plugins = ["pytester"]

# Until all is imported: nearly nothing of that is garbage, and to look for it takes a fifth of the collection.
gc.disable()

ON_A_CLUSTER = ("cluster", "gate", "weekly", "benchmark", "soak")

LEFT_OPEN = ("ignore:unclosed <socket:ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning")
"""docker-py leaves sockets, those of `exec` and of refused requests, to the garbage collector."""


ARTICLE = ("rolling_update", "scale_and_drain", "dns", "failover", "loss_budget")
"""The scenarios that `pytest --swarm-nodes=4` runs, in this order: files in tests/cluster."""


def pytest_configure(config: pytest.Config) -> None:
    """With a number of nodes but no selection of tests, run the article's scenarios instead of the unit tests."""
    if config.args_source != pytest.Config.ArgsSource.TESTPATHS:
        return
    if config.option.markexpr or config.option.keyword:
        config.args = [str(config.rootpath / "tests")]
    elif config.getoption("swarm_nodes", None):
        config.args = [str(config.rootpath / f"tests/cluster/test_{name}.py") for name in ARTICLE]
        # Otherwise pytest's header lists the unit tests' folders.
        config.args_source = pytest.Config.ArgsSource.ARGS


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out what is not for the gate unless -m names it: as a default of -m, any other -m would bring it back."""
    unasked = {marker for marker in ("benchmark", "soak") if marker not in config.option.markexpr}
    left_out = [item for item in items if any(item.get_closest_marker(marker) for marker in unasked)]
    if left_out:
        config.hook.pytest_deselected(items=left_out)
        items[:] = [item for item in items if item not in left_out]
    items.sort(key=_turn)
    for item in items:
        if any(item.get_closest_marker(marker) for marker in ON_A_CLUSTER):
            item.add_marker(pytest.mark.filterwarnings(*LEFT_OPEN))


def pytest_collection_finish() -> None:
    """Let the garbage collector pass over all that was imported: each pytest within a test calls it several times."""
    gc.collect()
    gc.freeze()
    gc.enable()


def _turn(item: pytest.Item) -> int:
    """What needs no cluster comes first: it fails within minutes, and no cluster's doings reach into it.

    Those with a cluster of their own come next, while no shared one takes its part of the machine.
    """
    if {"unit", "simulation", "plugin"} & set(item.path.parts):
        return 0
    return 1 if "fresh_swarm" in getattr(item, "fixturenames", ()) else 2

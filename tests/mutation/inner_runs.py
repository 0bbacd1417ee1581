"""A pytest plugin for a module whose tests run an inner pytest."""

import importlib

import pytest

PRELOADED = (
    *(f"pytest_swarm.plugin.{name}" for name in ("ending", "failed_tests", "load", "measuring", "shutdown")),
    "pytest_swarm.session.comparison",
    "pytest_swarm.session.reports",
    "pytest_swarm.report.page",
    "execnet",
    "tabulate",
    "tests.unit.pytest_swarm.verdicts",
)
"""Every inner run would import these again, which takes half its time."""

for module in PRELOADED:
    importlib.import_module(module)


def pytest_collection_finish(session: pytest.Session) -> None:
    """Keep the mutant out of the outer session, whose exit status says whether a test has killed it."""
    session.config.pluginmanager.unregister(name="swarm_rollout")

import functools

import pytest

from tests.unit.pytest_swarm.checks.sweeps.scripted_stack import Site


@pytest.fixture
def stack(monkeypatch):
    return functools.partial(Site, monkeypatch)

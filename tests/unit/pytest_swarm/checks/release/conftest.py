import functools

import pytest

from tests.unit.pytest_swarm.checks.release.scripted_stack import Site


@pytest.fixture
def stack(monkeypatch):
    return functools.partial(Site, monkeypatch)

"""Where a pytest run keeps its Session."""

from __future__ import annotations

import pytest

from pytest_swarm.session.session import Session

SESSION_KEY = pytest.StashKey[Session]()


def session_of(config: pytest.Config) -> Session:
    return config.stash[SESSION_KEY]

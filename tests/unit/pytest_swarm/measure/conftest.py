"""Fixtures for the tests of a load on a fake cluster."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.unit.pytest_swarm.measure.stage import Stage


@pytest.fixture
def stage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Stage:
    return Stage(tmp_path, monkeypatch)

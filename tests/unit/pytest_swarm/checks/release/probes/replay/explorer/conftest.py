from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from pytest_swarm.checks.release.probes.replay.explorer import require_browser
from pytest_swarm.runtime.errors import ExpectedError
from tests.support.until import wait_until


@pytest.fixture
def folder(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Skip without a browser. Check afterwards that no file and no process is left."""
    try:
        require_browser()
    except ExpectedError as error:
        pytest.skip(str(error))
    before = psutil.Process().children(recursive=True)
    with tempfile.TemporaryDirectory() as name:
        monkeypatch.setattr(tempfile, "tempdir", name)
        yield Path(name)
        assert os.listdir(name) == []
        wait_until(lambda: not [each for each in psutil.process_iter(["cmdline"]) if name in str(each.info["cmdline"])])
    assert psutil.Process().children(recursive=True) == before

"""Each pair has all that a run needs; otherwise an omission would show only after its images are built."""

from __future__ import annotations

import importlib

import pytest
import yaml

from tests.benchmarks.releases import results
from tests.benchmarks.releases.pairs import PAIRS, Pair


@pytest.mark.parametrize("pair", PAIRS.values(), ids=PAIRS)
def test_a_pair_is_complete(pair: Pair) -> None:
    application = pair.application
    services = yaml.safe_load((application.folder / "compose.yml").read_text())["services"]
    script = importlib.import_module(f"tests.benchmarks.releases.applications.{application.name}.truth")

    assert services["web"]["image"] == application.image("${TAG}")
    assert services["web"]["healthcheck"]["test"][0] == "CMD"
    assert script.FLOWS
    assert hasattr(script, "log_in") or not application.login
    assert results.read(pair.name).truth is not None

"""An engine may be silent for minutes while it unpacks an image, but not while it lists containers."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from requests import ReadTimeout

from pytest_swarm.runtime.host import engine_client
from pytest_swarm.runtime.host.error_format import format_error
from tests.unit.pytest_swarm.fake_engine import FakeEngine, engine_at

pytestmark = pytest.mark.integration


@pytest.fixture(params=["host", "node"])
def api(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """A client of an engine that takes longer than the client's usual timeout for everything."""
    monkeypatch.setattr(FakeEngine, "handle_error", lambda *_: None)  # it writes to a client that has timed out
    with engine_at(tmp_path / "engine.sock") as engine:
        engine.responses[".*"] = lambda _: time.sleep(0.1) or {}
        monkeypatch.setenv("DOCKER_HOST", engine.url)
        is_host = request.param == "host"
        client = engine_client.connect_host() if is_host else engine_client.connect_node(tmp_path / "engine.sock")
        with contextlib.closing(client):
            client.api.timeout = 0.02
            yield client.api


def test_a_transfer_outlasts_the_usual_timeout(api: Any) -> None:
    list(api.load_image(b"image"))
    list(api.get_image("registry.test/team/shop:1"))
    api.put_archive("node", "/", b"files")
    api.commit("builder")


def test_another_request_times_out_and_says_so(api: Any) -> None:
    with pytest.raises(ReadTimeout) as caught:
        api.containers()

    assert format_error(caught.value).startswith("the Docker Engine did not respond before the timeout; check whether")

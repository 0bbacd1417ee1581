"""What the start of a version may do, and how long it may take."""

from __future__ import annotations

from unittest import mock

import pytest

from pytest_swarm.skew.compose.containers import Template
from pytest_swarm.skew.compose.copies import ComposeCopy
from pytest_swarm.skew.core.backend import START_SECONDS, CopyFailed


@pytest.mark.parametrize(("script", "expected"), [("alembic upgrade head && uvicorn app", True), ("uvicorn", False)])
def test_the_command_of_an_image_may_migrate(script: str, expected: bool) -> None:
    engine = mock.Mock()
    engine.client.api.inspect_container.return_value = {"Config": {"Entrypoint": None, "Cmd": ["sh", "-c", script]}}

    assert Template(engine, "web", "app:2", "id", is_new=True).may_migrate is expected


def test_a_copy_has_as_long_to_start_as_a_service() -> None:
    site, threads = mock.Mock(), mock.Mock()
    site.stack.timeout, site.ready.side_effect = 600.0, CopyFailed("it does not respond")

    with pytest.raises(CopyFailed):
        ComposeCopy(site, "new", [], threads).ready(mock.Mock(), START_SECONDS)

    assert site.ready.call_args.args[-1] == 600.0

"""A run removes its stack, also after Docker Compose has failed."""

from __future__ import annotations

from unittest import mock

import pytest
from docker.errors import APIError

from pytest_swarm.checks.release.stages.compose.engine import ComposeEngine, owning
from pytest_swarm.cluster.compose.translation import BadStack


def test_a_container_that_appears_during_the_cleanup_is_removed_and_hides_no_error() -> None:
    client = mock.Mock(**{"api.networks.return_value": []})
    attempts = [APIError("volume is in use"), ["container web"], []]

    with (
        mock.patch("pytest_swarm.checks.release.stages.compose.engine.remove_owned", side_effect=attempts) as remove,
        pytest.raises(BadStack, match="no such image"),
        owning(ComposeEngine(client, {}), mock.MagicMock()),
    ):
        raise BadStack("no such image")

    assert remove.call_count == len(attempts)

"""Fuzzes every endpoint: no request may cause an internal error."""

from collections.abc import Iterator
from typing import Any

import pytest
import schemathesis
from schemathesis.config import SchemathesisConfig

from orchestrator.api import known_networks
from tests.fuzz.bounds import TIMES, bounded
from tests.fuzz.openapi import document
from tests.fuzz.world import INTERNAL_ERROR, World, served

pytestmark = pytest.mark.integration

DEADLINE_S = 5.0

# The coverage phase adds thousands of boundary-value requests, so it runs only in soak runs.
CONFIG = SchemathesisConfig.from_dict({"phases": {"coverage": {"enabled": TIMES > 1}}})
schema = schemathesis.openapi.from_dict(document(), config=CONFIG)


@pytest.fixture(scope="module")
def world() -> World:
    return World()


@pytest.fixture(scope="module")
def url(world: World) -> Iterator[str]:
    with pytest.MonkeyPatch.context() as patch, served(world) as address:
        # No node sets up the network here, so attaching a container would wait for the full timeout.
        patch.setattr(known_networks, "ATTACH_TIMEOUT_S", 0.01)
        yield address


@schema.parametrize()
@bounded(3)
def test_no_request_causes_an_internal_error(case: schemathesis.Case[Any], world: World, url: str) -> None:
    world.reset()
    response = case.call(base_url=url, timeout=DEADLINE_S)
    assert INTERNAL_ERROR not in response.text, response.text

"""The engine of this machine, for the tests that need a real one."""

from collections.abc import Iterator

import pytest

from tests.unit.orchestrator.executor.local_engine import imported_image, is_engine_reachable


@pytest.fixture(scope="module")
def local_image() -> Iterator[str]:
    """The name of an image with a shell. Skips the test if no engine responds."""
    if not is_engine_reachable():
        pytest.skip("no Docker Engine responds on /var/run/docker.sock")
    with imported_image() as image:
        yield image

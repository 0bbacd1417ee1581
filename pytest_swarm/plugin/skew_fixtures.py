"""The fixtures that test version skew. `fixtures.py` registers them with the others."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from pytest_swarm.plugin.errors import as_failure
from pytest_swarm.plugin.markers import CONTROL, VERSION_SKEW
from pytest_swarm.plugin.stash import session_of

if TYPE_CHECKING:
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.plugin.compose_switch import ComposeSwitch
    from pytest_swarm.plugin.load import Load
    from pytest_swarm.plugin.version_skew import Record, VersionSwitch


@pytest.fixture
def record(load: Load) -> Iterator[Record]:
    """Record requests to the old version, to replay them during a release: `with record(release) as recording:`.

    The fixture is a `Record`, whose call explains its settings.

    Examples:
        ```python
        import requests


        def test_old_requests_still_work(swarm, record):
            stack = swarm.deploy_stack("compose.yml")
            with record(stack.prepare_release("shop:3")) as recording:
                requests.get(f"{recording.base_url}/", timeout=10)
            run = recording.replay(rollback=True)
            assert run.result.audits.replay.headline() == "", run.explain()
        ```
    """
    from pytest_swarm.plugin.version_skew import Record

    with contextlib.ExitStack() as cleanup:
        yield Record(load, cleanup)


@pytest.fixture(scope="session")
def version_switch(swarm: Swarm, request: pytest.FixtureRequest) -> Iterator[VersionSwitch]:
    """A `VersionSwitch`, which provides the `base_url` of the tests marked `version_skew`. Its scope is the session.

    Each marked test runs once for each combination of the old and the new version of a stack.

    Examples:
        ```python
        import pytest
        import requests


        @pytest.fixture(scope="session")
        def base_url(swarm, version_switch):
            stack = swarm.deploy_stack("compose.yml")
            return version_switch.serve(stack.prepare_release("shop:3"))


        @pytest.mark.version_skew
        def test_order(base_url):
            assert requests.post(f"{base_url}/orders", {"item": "tea", "address": "1 Main Street"}, timeout=10).ok
        ```
    """
    from pytest_swarm.plugin.version_skew import VersionSwitch, require_evidence

    with contextlib.ExitStack() as cleanup:
        yield (switch := VersionSwitch(cleanup))
        require_evidence(switch._switch, request.session)


@pytest.fixture(scope="session")
def compose_switch(request: pytest.FixtureRequest) -> Iterator[ComposeSwitch]:
    """A `ComposeSwitch`, which provides the `base_url` of the tests marked `version_skew`. Its scope is the session.

    Unlike `version_switch`, it runs on any Docker Engine, without a cluster.

    Examples:
        ```python
        import pytest
        import requests


        @pytest.fixture(scope="session")
        def base_url(compose_switch):
            return compose_switch.serve("compose.yml", "shop:3")


        @pytest.mark.version_skew
        def test_order(base_url):
            assert requests.post(f"{base_url}/orders", {"item": "tea", "address": "1 Main Street"}, timeout=10).ok
        ```
    """
    from pytest_swarm.plugin.compose_switch import ComposeSwitch
    from pytest_swarm.plugin.version_skew import require_evidence
    from pytest_swarm.runtime.signals import sigterm_as_interrupt

    with sigterm_as_interrupt(), contextlib.ExitStack() as cleanup:
        yield (switch := ComposeSwitch(cleanup, session_of(request.config)))
        require_evidence(switch._switch, request.session)


@pytest.fixture(scope="session")
def version_combination(request: pytest.FixtureRequest) -> str:
    """The combination of versions that a test marked `version_skew` runs against, such as `new-writes`.

    The first is `control`: the old version alone, before the release. Tests without the marker get that value too. The
    scope is the session.

    Examples:
        ```python
        import pytest
        import requests


        @pytest.fixture(scope="session")
        def base_url(compose_switch):
            return compose_switch.serve("compose.yml", "shop:3")


        @pytest.mark.version_skew
        def test_order(base_url, version_combination):
            order = {"item": "tea", "address": f"1 {version_combination} Street"}
            assert order["address"] in requests.post(f"{base_url}/orders", order, timeout=10).text
        ```
    """
    return str(getattr(request, "param", CONTROL))


@pytest.fixture(autouse=True)
def _swarm_version_routing(request: pytest.FixtureRequest) -> Iterator[None]:
    """Route the requests of a test that is marked `version_skew`."""
    if request.node.get_closest_marker(VERSION_SKEW) is None:
        yield
        return
    from pytest_swarm.plugin.version_skew import selected

    request.getfixturevalue("base_url")
    name = "compose_switch" if "compose_switch" in request.fixturenames else "version_switch"
    switch: ComposeSwitch | VersionSwitch = request.getfixturevalue(name)
    combination = request.node.callspec.params["version_combination"]
    with as_failure(session_of(request.config)), selected(switch._switch, combination, request.node):
        yield

"""Releases that break the version beside them, sign users out or cannot go back: each is told by its own cause.

`versions/shop.py` makes the same release carefully, too. That one loses nothing.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from pytest_swarm import Load, LoadRun
from pytest_swarm.analysis.advice import VERSION_SKEW_CAUSES, Cause
from pytest_swarm.providers.local import Cluster
from tests.cluster.conftest import IMAGE, NEXT_IMAGE, command_of, overlay_network

pytestmark = pytest.mark.cluster

RATE = 30.0
ALONE_SECONDS = 4.0
"""For how long the new version serves by itself before the service goes back."""
LATE_SECONDS = 10.0
"""A busy machine may be late with a request. It is sent all the same."""
MONITOR_SECONDS = 0.5
MOST_OF_THEM = 0.9

Release = Callable[..., LoadRun]


@pytest.fixture
def release(request: pytest.FixtureRequest, swarm: Cluster, load: Load) -> Iterator[Release]:
    """Release version 2 of the shop under load; with `goes_back`, go back to version 1 afterwards."""
    with overlay_network(request, swarm, "shop") as network:

        def run_release(fault: str, *, is_careful: bool, goes_back: bool = False, **settings: Any) -> LoadRun:
            place: dict[str, Any] = {
                "networks": [network],
                "order": settings.pop("order", "stop-first"),
                "monitor": MONITOR_SECONDS,
            }
            store = swarm.deploy(
                f"{IMAGE}:1",
                name="store",
                replicas=1,
                publish={},
                endpoint_mode="dnsrr",
                networks=[network],
                command=command_of("versions/store.py"),
            )
            shop = swarm.deploy(
                f"{IMAGE}:1",
                name="web",
                replicas=settings.pop("replicas", 3),
                command=command_of("versions/shop.py"),
                env={"FAULT": fault, "CAREFUL": "1" if is_careful else ""},
                **place,
            )
            try:
                with load(shop, rate=RATE, late_after=LATE_SECONDS, **settings) as run:
                    shop.update(image=NEXT_IMAGE)
                    if goes_back:
                        time.sleep(ALONE_SECONDS)
                        shop.rollback()
            finally:
                shop.remove()
                store.remove()
            return run

        yield run_release


SESSIONS = {"cookies": True, "replicas": 1, "order": "start-first"}


@pytest.mark.parametrize("is_careful", [False, True], ids=["careless", "careful"])
@pytest.mark.parametrize(
    ("fault", "settings", "cause"),
    [
        ("migration", {}, Cause.OLD_VERSION_BROKEN),
        ("way-back", {"goes_back": True}, Cause.NO_WAY_BACK),
        ("session", SESSIONS, Cause.SESSION_UNKNOWN),
        ("script", {"assets": True}, Cause.FILE_UNKNOWN),
        ("cache", {}, Cause.VERSIONS_CLASH),
    ],
    ids=["migration", "way-back", "session", "script", "cache"],
)
def test_a_release_that_breaks_another_version_is_named(
    release: Release, fault: str, settings: dict[str, Any], cause: Cause, is_careful: bool
) -> None:
    run = release(fault, is_careful=is_careful, **settings)

    found = {finding.cause: finding.count for finding in run.causes}
    if is_careful:
        assert found.keys().isdisjoint(VERSION_SKEW_CAUSES), run.explain()
        assert not run.ledger.changes
        # Docker's swarm mode loses some by itself.
        assert run.lost == 0 or run.cluster.engine.name == "docker", run.explain()
        return
    # Docker's swarm mode refuses some by itself.
    answered_badly = sum(entry.record.status is not None for entry in run.ledger.losses)
    assert found.get(cause, 0) >= MOST_OF_THEM * answered_badly > 0, run.explain()


@pytest.mark.parametrize("is_careful", [False, True], ids=["careless", "careful"])
def test_a_field_that_clients_lose_is_no_lost_request_and_is_named(release: Release, is_careful: bool) -> None:
    run = release("field", is_careful=is_careful)

    assert run.lost == 0 or run.cluster.engine.name == "docker", run.explain()
    changes = [(change.path, change.what, change.is_lasting) for change in run.ledger.changes]
    assert changes == ([] if is_careful else [("/", 'lacks "name" in its JSON', True)])

"""Version skew: releases that break the other version, sign users out or prevent a rollback each get their own cause.

`versions/shop.py` also has a compatible variant of each release, which loses nothing.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from pytest_swarm import Load, LoadRun
from pytest_swarm.analysis.causes.advice import VERSION_SKEW_CAUSES, Cause
from pytest_swarm.cluster.local import Cluster
from tests.cluster.conftest import IMAGE, NEXT_IMAGE, command_of, overlay_network

pytestmark = [pytest.mark.cluster, pytest.mark.loss_budget(lost="any")]

RATE = 30.0
ALONE_SECONDS = 4.0
"""How long the new version serves alone before the rollback."""
LATE_SECONDS = 10.0
"""A busy machine may send a request late; it is still sent."""
MONITOR_SECONDS = 0.5
MIN_ATTRIBUTED_SHARE = 0.9

Release = Callable[..., LoadRun]


@pytest.fixture
def release(request: pytest.FixtureRequest, swarm: Cluster, load: Load) -> Iterator[Release]:
    """Release version 2 of the shop under load; with `rolls_back`, roll back to version 1 afterwards."""
    with overlay_network(request, swarm, "shop") as network:

        def run_release(fault: str, *, is_compatible: bool, rolls_back: bool = False, **settings: Any) -> LoadRun:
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
                command=command_of("release/versions/store.py"),
            )
            shop = swarm.deploy(
                f"{IMAGE}:1",
                name="web",
                replicas=settings.pop("replicas", 3),
                command=command_of("release/versions/shop.py"),
                env={"FAULT": fault, "CAREFUL": "1" if is_compatible else ""},
                **place,
            )
            try:
                with load(shop, rate=RATE, late_after=LATE_SECONDS, **settings) as run:
                    shop.update(image=NEXT_IMAGE)
                    if rolls_back:
                        time.sleep(ALONE_SECONDS)
                        shop.rollback()
            finally:
                shop.remove()
                store.remove()
            return run

        yield run_release


SESSIONS = {"cookies": True, "replicas": 1, "order": "start-first"}


@pytest.mark.parametrize("is_compatible", [False, True], ids=["incompatible", "compatible"])
@pytest.mark.parametrize(
    ("fault", "settings", "cause"),
    [
        ("migration", {}, Cause.OLD_VERSION_BROKEN),
        ("way-back", {"rolls_back": True}, Cause.NO_WAY_BACK),
        ("session", SESSIONS, Cause.SESSION_UNKNOWN),
        ("script", {"assets": True}, Cause.FILE_UNKNOWN),
        ("cache", {}, Cause.VERSIONS_CLASH),
    ],
    ids=["migration", "rollback", "session", "script", "cache"],
)
def test_a_release_that_breaks_another_version_is_reported(
    release: Release, fault: str, settings: dict[str, Any], cause: Cause, is_compatible: bool
) -> None:
    run = release(fault, is_compatible=is_compatible, **settings)

    found = {finding.cause: finding.count for finding in run.causes}
    if is_compatible:
        assert found.keys().isdisjoint(VERSION_SKEW_CAUSES), run.explain()
        assert not run.ledger.changes
        # Docker's swarm mode loses some requests in any update.
        assert run.lost == 0 or run.cluster.engine.name == "docker", run.explain()
        return
    # Docker's swarm mode refuses some connections in any update.
    bad_responses = sum(entry.record.status is not None for entry in run.ledger.losses)
    assert found.get(cause, 0) >= MIN_ATTRIBUTED_SHARE * bad_responses > 0, run.explain()


@pytest.mark.parametrize("is_compatible", [False, True], ids=["incompatible", "compatible"])
def test_a_removed_field_is_reported_but_is_not_a_lost_request(release: Release, is_compatible: bool) -> None:
    run = release("field", is_compatible=is_compatible)

    assert run.lost == 0 or run.cluster.engine.name == "docker", run.explain()
    changes = [(change.path, change.what, change.is_lasting) for change in run.ledger.changes]
    assert changes == ([] if is_compatible else [("/", 'lacks "name" in its JSON', True)])

"""Keeps the tests that share a cluster from affecting each other."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator
from typing import TYPE_CHECKING, TypeGuard

import pytest

from pytest_swarm.cluster.local import Cluster, during_test
from pytest_swarm.plugin.errors import as_failure
from pytest_swarm.plugin.markers import (
    AFTER_CLEANUP_KEY,
    AFTER_TEST_KEY,
    RECOVERY_KEY,
    SHUTDOWN_KEY,
    budget_of,
    completed_runs,
    location_of,
    omits_shutdown_check,
)
from pytest_swarm.plugin.recovery import RecoveryAfterTest
from pytest_swarm.plugin.shutdown import ShutdownAfterTest
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.plugin.without_load import HarmWithoutLoad
from pytest_swarm.report.without_load import observed_without_load
from pytest_swarm.runtime.waiting import DeadlineExceeded

if TYPE_CHECKING:
    from pytest_swarm.cluster.existing import ExistingSwarm
    from pytest_swarm.cluster.services.service import Service
    from pytest_swarm.cluster.swarm import Swarm

_NOT_RESET_KEY: pytest.StashKey[tuple[Swarm, set[Service]]] = pytest.StashKey()
"""The cluster that the last test has left as it was, and the services that were there before that test."""


def isolate(request: pytest.FixtureRequest) -> Iterator[None]:
    """Remove what a test did to the shared cluster. Services of fixtures with a wider scope stay.

    After the last test, only the faults are healed, so that its services can be inspected in a kept cluster.
    """
    cluster: Cluster | ExistingSwarm = request.getfixturevalue("swarm")
    session = session_of(request.config)
    with as_failure(session), contextlib.ExitStack() as after_cleanup:
        request.node.stash[AFTER_CLEANUP_KEY] = after_cleanup
        _reset_after_earlier_attempt(request.node, cluster)
        before = set(cluster.services)
        item = request.node
        runs = functools.partial(completed_runs, item)
        budget = functools.partial(budget_of, item)
        after_test = item.stash[AFTER_TEST_KEY] = []
        if is_local(cluster):
            cluster.accepted_downtime = frozenset(budget().downtimes)
            # Wait for daemons that crashed in an earlier test. Ignore a timeout: this test may not need them.
            with contextlib.suppress(DeadlineExceeded):
                cluster.wait_answering()
            item.stash[RECOVERY_KEY] = RecoveryAfterTest(item, cluster, runs, budget, location_of(item))
            after_test += [HarmWithoutLoad(cluster, budget), item.stash[RECOVERY_KEY]]
        earlier_records = len(cluster.orchestration.records) if is_local(cluster) else 0
        shutdown = ShutdownAfterTest(item, cluster, before, runs, budget, is_turned_off=omits_shutdown_check(item))
        item.stash[SHUTDOWN_KEY] = shutdown
        after_test.append(shutdown)
        try:
            with during_test(cluster) if is_local(cluster) else contextlib.nullcontext():
                yield
                if RECOVERY_KEY in item.stash:
                    item.stash[RECOVERY_KEY].after_teardown()
                shutdown.after_teardown()
        finally:
            if is_local(cluster):
                session.without_load += observed_without_load(item.nodeid, cluster, earlier_records)
            with session.progress.durations.of("cleanup"):
                _restore(item, cluster, before)


def _restore(item: pytest.Item, cluster: Cluster | ExistingSwarm, lasting: set[Service]) -> None:
    if session_of(item.config).another_test_follows:
        cluster.reset(keep=lasting)
    else:
        item.stash[_NOT_RESET_KEY] = (cluster, lasting)
        cluster.heal(wait=False)


def _reset_after_earlier_attempt(item: pytest.Item, cluster: Cluster | ExistingSwarm) -> None:
    used, lasting = item.stash.get(_NOT_RESET_KEY, (None, ()))
    if used is cluster:
        cluster.reset(keep=lasting)


def is_local(swarm: Swarm) -> TypeGuard[Cluster]:
    """Whether this is a cluster of the plugin. A project may override the fixture `swarm` with something else."""
    return type(swarm) is Cluster

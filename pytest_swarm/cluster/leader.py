"""Asks the managers of a local cluster for their leader, and observes it during faults."""

from __future__ import annotations

import contextlib
import functools
import threading
from collections.abc import Iterator
from concurrent import futures

from pytest_swarm.cluster.faults.faults import Faults
from pytest_swarm.cluster.faults.known_roles import IS_WORKER
from pytest_swarm.cluster.orchestration_log import OrchestrationLog
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.background import in_background, raise_if_failed

_POLL_SECONDS = 0.1
_RESPONSE_SECONDS = 1.0


@contextlib.contextmanager
def watching_leader(faults: Faults, log: OrchestrationLog) -> Iterator[None]:
    """Poll from just before each fault until the cluster has recovered. At other times, the managers get no request."""
    has_ended = threading.Event()

    def poll() -> None:
        was_settled = True
        while not has_ended.wait(_POLL_SECONDS):
            is_settled = faults.is_settled
            if not (was_settled and is_settled):
                poll_briefly(faults, log)
            was_settled = is_settled

    faults.before_fault = functools.partial(poll_leader, faults, log)
    polling = in_background(poll, "leader")
    try:
        yield
    finally:
        has_ended.set()
    raise_if_failed(polling)


def poll_briefly(faults: Faults, log: OrchestrationLog) -> None:
    """Poll, but leave a slow response to the background.

    A manager may wait for a silent leader until long after the next one is elected, which only another poll shows.
    """
    polling = in_background(functools.partial(poll_leader, faults, log), "leader poll")
    with contextlib.suppress(futures.TimeoutError):
        polling.result(_RESPONSE_SECONDS)


def poll_leader(faults: Faults, log: OrchestrationLog) -> str:
    """Return the leader's name, or "" if no manager reports one. The log records every poll."""
    sent = clock.now()
    leader = _reported_leader(faults)
    log.add_poll(leader, sent, clock.now(), faults.injected)
    return leader


def _reported_leader(faults: Faults) -> str:
    for manager in faults.usable_managers():
        try:
            nodes = manager.client.api.nodes()
        except api_errors() as error:
            if IS_WORKER in str(error):
                faults.roles.note_worker(manager.name)
            continue
        for node in nodes:
            if (node.get("ManagerStatus") or {}).get("Leader"):
                faults.roles.note_nodes(nodes)
                return str(node["Description"]["Hostname"])
    return ""

"""Collects the managers' events about nodes that go down during a load."""

from __future__ import annotations

import concurrent.futures
import contextlib
import threading
from collections.abc import Iterator

from pytest_swarm.analysis.node_failures import NodeDown
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.background import in_background, raise_if_failed

# Docker's engine keeps only its last 256 events, and each healthcheck adds three.
_POLL_SECONDS = 2.0
_LAST_READ_SECONDS = 5.0


class NodeStates:
    """Collects the moments at which the swarm marked a node as down, unless that node has left the swarm.

    It reads the events, since a node may be down for less than an interval. It polls them, since a stream would end
    with its manager.
    """

    def __init__(self, swarm: Swarm) -> None:
        self._swarm = swarm
        self.failures: frozenset[NodeDown] = frozenset()
        self._ids: dict[NodeDown, str] = {}

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Collect the `failures` during the block."""
        since = clock.now()
        has_ended = threading.Event()

        def poll() -> None:
            while not has_ended.wait(_POLL_SECONDS):
                self._read(since)
            self._read(since)
            self.failures -= {failure for failure in self.failures if self._has_left(failure)}

        polling = in_background(poll, "node states")
        try:
            yield
        finally:
            has_ended.set()
            # A manager that a fault has frozen does not respond.
            concurrent.futures.wait([polling], _LAST_READ_SECONDS)
        raise_if_failed(polling)

    def _read(self, since: float) -> None:
        period = {"since": f"{since:.6f}", "until": f"{clock.now():.6f}"}
        # A fault may keep the managers from responding; the next read covers this period too.
        with contextlib.suppress(*api_errors()):
            events = self._swarm.api.events(**period, filters={"type": "node"}, decode=True)
            with contextlib.closing(events):
                for event in events:
                    attributes = event["Actor"]["Attributes"]
                    if attributes.get("state.new") == "down":
                        failure = NodeDown(event["timeNano"] / 1e9, attributes["name"])
                        self._ids[failure] = event["Actor"]["ID"]
                        self.failures |= {failure}

    def _has_left(self, failure: NodeDown) -> bool:
        """Whether the node has given up the ID that went down, as after `docker swarm leave`."""
        if not has_local_network(self._swarm):
            return False
        node = next((node for node in self._swarm.nodes if node.name == failure.node), None)
        if node is None or node.is_down:
            return False
        try:
            return bool(node.client.info()["Swarm"]["NodeID"] != self._ids[failure])
        except api_errors():
            return False

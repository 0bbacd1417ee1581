"""Records when each container of a service ran, on every node, including containers that have been removed.

An engine does not list removed containers and retains only its last 256 events (moby/moby, daemon/events/events.go), so
the events are polled.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import math
import threading
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.moments import task_end
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.dns.ledger import Life
from pytest_swarm.cluster.services.conditions import parse_timestamp
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL, TASK_LABEL, engine_errors

if TYPE_CHECKING:
    from pytest_swarm.cluster.node import Node

POLL_SECONDS = 0.5
_EVENTS_SECONDS = 5.0
_JOIN_SECONDS = 10.0
_NEVER = "0001-01-01T00:00:00Z"  # the StartedAt of a container that never started


class LifetimeRecorder:
    def __init__(self, nodes: Sequence[Node], service_id: str) -> None:
        self._nodes = nodes
        self._label = f"{SERVICE_LABEL}={service_id}"
        self._lifetimes: dict[str, tuple[Life, ...]] = {}  # by container ID, one for each address
        self._lock = threading.Lock()
        self._stopped = threading.Event()
        self._threads: list[threading.Thread] = []
        self._began = 0.0

    def start(self) -> None:
        """Record the existing containers and start polling. Raises DockerException or OSError."""
        self._began = clock.now()
        for node in self._nodes:
            self._record_existing(node)
        for node in self._nodes:
            thread = threading.Thread(target=self._poll, args=(node,), name=f"lifetimes-{node.name}", daemon=True)
            thread.start()
            self._threads.append(thread)

    def finish(self, operations: Sequence[Operation] = ()) -> tuple[Life, ...]:
        """Stop polling, record the final state and return all lifetimes. Raises DockerException or OSError.

        A container ends when a fault among `operations` kills its node.
        """
        self.stop()
        for node in live_nodes(self._nodes, operations):
            self._read_events(node)
            self._record_existing(node)
        with self._lock:
            return tuple(_ended_with_node(life, operations) for lives in self._lifetimes.values() for life in lives)

    def stop(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join(timeout=_JOIN_SECONDS)

    def _poll(self, node: Node) -> None:
        while not self._stopped.wait(POLL_SECONDS):
            # A poll may fail during a fault. The next one requests all retained events again.
            with contextlib.suppress(*engine_errors()):
                if not node.is_down:
                    self._read_events(node)

    def _read_events(self, node: Node) -> None:
        from docker.errors import NotFound

        for event in self._events(node):
            container = event["Actor"]["ID"]
            moment = event["timeNano"] / 1e9
            with self._lock:
                known = self._lifetimes.get(container, ())
            if event["Action"] == "die":
                self._record(node, container, (dataclasses.replace(life, stopped=moment) for life in known))
            elif not known:
                # A container that was created and removed between two polls cannot be inspected.
                with contextlib.suppress(NotFound):
                    self._record(node, container, _lifetimes_of(node.client.api.inspect_container(container)))

    def _events(self, node: Node) -> list[dict[str, Any]]:
        """Fetch the retained events. docker-py's `events` would mistake a truncated stream for a complete one."""
        api = node.client.api
        filters = {"type": ["container"], "event": ["start", "die"], "label": [self._label]}
        response = api.get(
            f"{api.base_url}/v{api.api_version}/events",
            params={"since": f"{self._began:.9f}", "until": f"{clock.now():.9f}", "filters": json.dumps(filters)},
            timeout=_EVENTS_SECONDS,
        )
        response.raise_for_status()
        return [json.loads(line) for line in response.text.splitlines()]

    def _record_existing(self, node: Node) -> None:
        listed = node.client.containers.list(all=True, filters={"label": self._label}, ignore_removed=True)
        for container in listed:
            self._record(node, container.id, _lifetimes_of(container.attrs))

    def _record(self, node: Node, container: str, lifetimes: Iterator[Life]) -> None:
        with self._lock:
            self._lifetimes[container] = tuple(dataclasses.replace(life, node=node.name) for life in lifetimes)


def live_nodes(nodes: Sequence[Node], operations: Sequence[Operation]) -> list[Node]:
    """Return the nodes that were not killed, or have been restarted since."""
    dead = {name for fault in operations if fault.finished == math.inf for name in fault.killed}
    return [node for node in nodes if node.name not in dead]


def _ended_with_node(life: Life, operations: Sequence[Operation]) -> Life:
    stopped = task_end(life.node, life.started, math.inf if life.stopped is None else life.stopped, operations)
    return life if stopped == math.inf else dataclasses.replace(life, stopped=stopped)


def _lifetimes_of(attrs: Mapping[str, Any]) -> Iterator[Life]:
    state = attrs["State"]
    if state["StartedAt"] == _NEVER:
        return
    stopped = None if state["Running"] else parse_timestamp(state["FinishedAt"])
    for endpoint in attrs["NetworkSettings"]["Networks"].values():
        # A stopped container's address remains only in its configuration.
        if address := (endpoint.get("IPAMConfig") or {}).get("IPv4Address") or endpoint.get("IPAddress"):
            yield Life(address, attrs["Config"]["Labels"][TASK_LABEL], parse_timestamp(state["StartedAt"]), stopped)

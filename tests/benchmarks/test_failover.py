"""Write downtime when the leader's machine dies, measured by repeatedly killing its container."""

from __future__ import annotations

import dataclasses
import statistics
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
from tabulate import tabulate

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node

pytestmark = pytest.mark.benchmark

KILLS = {"orchestrator": 20, "docker": 10}
"""Docker's swarm mode takes half a minute for each."""
MEDIAN_SECONDS_MAX = 1.6
"""The longest election timeout."""
WORST_SECONDS_MAX = 3.5
"""A split vote takes a second one."""
TIMEOUT_SECONDS = 60.0
RESPONSE_SECONDS_MAX = 5.0
"""A manager without a leader returns an error within this time."""
PAUSE_SECONDS = 0.02
"""The interval between a client's attempts, which is the resolution of the measurement."""


@dataclasses.dataclass(frozen=True)
class Failover:
    """In seconds: from the kill to the first acknowledged `write`, and the `slowest_response` meanwhile."""

    write: float
    slowest_response: float


def test_a_new_leader_accepts_writes_quickly(
    swarm: Cluster, record_property: Callable[[str, object], None], capsys: pytest.CaptureFixture[str]
) -> None:
    failovers = [kill_the_leader(swarm, f"kill-{number}") for number in range(KILLS[swarm.engine.name])]
    writes = sorted(failover.write for failover in failovers)
    slowest_response = max(failover.slowest_response for failover in failovers)
    row = [swarm.engine.name, len(writes), writes[0], statistics.median(writes), writes[-1], slowest_response]
    heads = ["engine", "kills", "min s", "median s", "max s", "slowest response s"]
    record_property("failover_seconds", [round(seconds, 3) for seconds in writes])
    with capsys.disabled():
        print("\n" + tabulate([row], heads, floatfmt=".2f") + "\n" + " ".join(f"{each:.2f}" for each in writes))  # noqa: T201
    if swarm.engine.name == "orchestrator":
        assert statistics.median(writes) <= MEDIAN_SECONDS_MAX
        assert writes[-1] <= WORST_SECONDS_MAX
        assert slowest_response <= RESPONSE_SECONDS_MAX


@pytest.mark.loss_budget(failover="60s", lost="any")
def test_an_update_stands_still(swarm: Cluster, load: Load) -> None:
    """The tasks start and respond quickly, so no step of the update hides the stall. The session's table shows it."""
    web = swarm.deploy(
        "docker-swarm-test:1",
        command="/docker-swarm-test",
        replicas=2,
        env={"GRACEFUL": "1", "BLOCK_SECONDS": "0.1"},
        constraints=f"node.hostname != {swarm.leader.name}",
    )
    with load(web, rate=20, targets="task-nodes"):
        web.update(image="docker-swarm-test:2", monitor="1s", during=swarm.kill_leader)


def kill_the_leader(swarm: Cluster, name: str) -> Failover:
    """Time one failover, and start the old leader again. The writes create configs whose names begin with `name`."""
    leader = swarm.leader
    survivors = [node for node in swarm.nodes[: swarm.managers] if node is not leader]
    with ThreadPoolExecutor(len(survivors)) as pool:
        writers = [_Writer(node, name, leader.name) for node in survivors]
        written = threading.Event()
        ended = [pool.submit(writer.run, time.monotonic(), written) for writer in writers]
        fault = swarm.kill(leader, limit=2 * TIMEOUT_SECONDS)
        writes = [end.result() for end in ended]
    fault.heal()
    return Failover(min(write for write in writes if write is not None), max(writer.slowest for writer in writers))


class _Writer:
    """A client of one surviving manager. `slowest` is how long its slowest call took, in seconds."""

    def __init__(self, node: Node, name: str, old_leader: str) -> None:
        self._node = node
        self._name = name
        self._old_leader = old_leader
        self._attempts = 0
        self.slowest = 0.0

    def run(self, began: float, written: threading.Event) -> float | None:
        """Write until a new leader acknowledges. Return the elapsed seconds, or None if another writer was first.

        The leader is checked before each write, so that an acknowledgement from the dying leader does not count.
        """
        while (now := time.monotonic()) - began < TIMEOUT_SECONDS:
            if self._try(self._check_leader) and self._try(self._write):
                written.set()
                return time.monotonic() - began
            if written.is_set():
                return None
            time.sleep(max(PAUSE_SECONDS - (time.monotonic() - now), 0.0))
        return None

    def _try(self, call: Callable[[], bool]) -> bool:
        from docker.errors import APIError

        started = time.monotonic()
        try:
            return call()
        except (APIError, OSError):
            return False
        finally:
            self.slowest = max(self.slowest, time.monotonic() - started)

    def _write(self) -> bool:
        self._attempts += 1
        self._node.client.api.create_config(f"{self._name}-{self._node.name}-{self._attempts}", b"x")
        return True

    def _check_leader(self) -> bool:
        nodes = self._node.client.api.nodes()
        leaders = [node for node in nodes if (node.get("ManagerStatus") or {}).get("Leader")]
        return bool(leaders) and leaders[0]["Description"]["Hostname"] != self._old_leader

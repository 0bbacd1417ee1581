"""A cluster that records what the faults do to its nodes."""

from __future__ import annotations

import dataclasses
from types import SimpleNamespace
from typing import Any

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.engines import Orchestrator
from pytest_swarm.cluster.faults.faults import Faults
from pytest_swarm.cluster.faults.killed_nodes import KilledNodes
from pytest_swarm.cluster.faults.methods import FaultMethods
from pytest_swarm.cluster.faults.network_rules import SILENCE
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.waiting import Done, NotYet


class Container:
    """A node's container that records the actions on it; `refuses` makes the next commands fail."""

    def __init__(self, name: str, actions: list[str]) -> None:
        self.name = name
        self.refuses = ""
        self.process = 100
        self.has_clock = False
        self._actions = actions

    def kill(self) -> None:
        self._do("killed")

    def start(self) -> None:
        self._do("started")

    def pause(self) -> None:
        self._do("paused")

    def unpause(self) -> None:
        self._do("resumed")

    def wait(self, timeout: float) -> None:
        pass

    def exec_run(self, command: list[str]) -> tuple[int, bytes]:
        match command:
            case ["pgrep", *_]:
                return 0, str(self.process).encode()
            case ["kill", signal, process] if process == str(self.process):
                self._do(f"process got {signal}")
                self.process += 1
            case ["grep", *_]:
                return (0 if self.has_clock else 1), b""
            case ["nft", rules] if rules == SILENCE:
                self._do("silenced")
            case ["nft", rules]:
                self._do("cut" if "drop" in rules else "rejoined")
            case ["bash", "-c", _, "bash", "/var/lib/swarm-clock", offset]:
                self._do(f"clock {offset}")
                self.has_clock = True
            case ["bash", *_, directory, "filler"]:
                self._do(f"{directory} filled")
            case ["rm", "-f", file]:
                self._do(f"{file} removed")
            case _:
                self._do(" ".join(command))
        return 0, b""

    def _do(self, action: str) -> None:
        self._actions.append(f"{self.name} {action}")
        if action == self.refuses:
            raise RuntimeError(f"{self.name} cannot be {action}")


class FakeCluster(FaultMethods):
    """Four nodes, three of them managers; `waits` counts the waits for the whole cluster."""

    def __init__(self) -> None:
        self.actions: list[str] = []
        self.operations: list[Operation] = []
        self.running_loads = ()
        self.waits = 0
        self.killed_nodes = KilledNodes()
        self.managers = 3
        self.engine = dataclasses.replace(Orchestrator(), state_directory="/state")
        self.nodes = [_node(f"n{number}", self.actions) for number in range(1, 5)]
        self.leader = self.nodes[1]
        self.api = SimpleNamespace(tasks=list)
        self.faults = Faults(self)  # type: ignore[arg-type]

    def node(self, name: str | Node) -> Node:
        return name if isinstance(name, Node) else {node.name: node for node in self.nodes}[name]

    def node_ids(self) -> dict[str, str]:
        return {node.name: f"id of {node.name}" for node in self.nodes}

    def wait_ready(self, timeout: float) -> None:
        self.waits += 1

    def _no_quorum(self, seconds: float) -> str:
        return self.faults.quorum_obstacle(seconds)


class FakeNode(Node):
    """A node whose API always responds, and that runs a container of each of its `services`."""

    services: tuple[str, ...] = ()

    @property
    def client(self) -> Any:
        containers = [{"Labels": {"com.docker.swarm.service.name": name}} for name in self.services]
        return SimpleNamespace(api=SimpleNamespace(containers=lambda filters: containers))

    def try_command(self, command: list[str]) -> tuple[int, str]:
        status, output = self.container.exec_run(command)
        return status, output.decode()

    def answers(self) -> Done[None] | NotYet:
        return Done(None)

    def knows_leader(self) -> Done[None] | NotYet:
        return Done(None)


def _node(name: str, actions: list[str]) -> Node:
    return FakeNode(name, Container(name, actions), f"10.0.0.{name[1:]}", socket=None)  # type: ignore[arg-type]

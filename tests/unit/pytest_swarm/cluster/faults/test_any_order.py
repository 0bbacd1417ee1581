"""Whatever the order of faults, boots and healing, a node has exactly the faults that are active."""

from __future__ import annotations

import contextlib
import random
import re
import threading
from collections.abc import Callable

import pytest

from pytest_swarm.cluster.faults import faults as faults_module
from pytest_swarm.cluster.faults.fault import Fault, Kind, NodeIsDown
from pytest_swarm.cluster.faults.network_rules import rule_set
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.values import BadArgument
from tests.unit.pytest_swarm.cluster.faults.fake_cluster import Container, FakeCluster

SEEDS = range(40)
STEPS = 12


class Machine(Container):
    """A container with the state that faults change. It runs commands only while it is running."""

    def __init__(self, name: str) -> None:
        super().__init__(name, [])
        self.status = "running"
        self.drops: list[str] = []
        self.is_full = False
        self.is_skewed = False
        self.has_clock = True

    def kill(self) -> None:
        self.status = "exited"
        self.drops = []

    def start(self) -> None:
        self.status = "running"

    def pause(self) -> None:
        self.status = "paused"

    def unpause(self) -> None:
        self.status = "running"

    def exec_run(self, command: list[str]) -> tuple[int, bytes]:
        assert self.status == "running", f"{self.name} is {self.status}"
        match command:
            case ["nft", rules]:
                self.drops = drops_in(rules)
            case ["bash", "-c", _, "bash", "/var/lib/swarm-clock", offset]:
                self.is_skewed = float(offset[:-1]) != 0
            case ["bash", *_, "filler"]:
                self.is_full = True
            case ["rm", *_]:
                self.is_full = False
        return super().exec_run(command)


def drops_in(rules: str) -> list[str]:
    return sorted(re.findall(r".* drop", rules))


def cluster_of_machines() -> FakeCluster:
    cluster = FakeCluster()
    for node in cluster.nodes:
        node.container = Machine(node.name)
    return cluster


def assert_only_active_faults(cluster: FakeCluster) -> None:
    active = cluster.faults.active
    cuts = [cut for fault in active for cut in fault.cuts]
    addresses = {node.name: node.address for node in cluster.nodes}
    for node in cluster.nodes:
        machine = node.container
        faults = [fault for fault in active if node in fault.nodes]
        kinds = {fault.kind for fault in faults}
        # A fault whose healing has begun may be gone already.
        in_force = {fault.kind for fault in faults if not fault.is_ending}
        present = {
            Kind.KILLED: machine.status == "exited",
            Kind.PAUSED: machine.status == "paused",
            Kind.DISK: machine.is_full,
            Kind.CLOCK: machine.is_skewed,
        }
        for kind, is_present in present.items():
            assert (kind in in_force) <= is_present <= (kind in kinds), f"{kind} on {node.name}"
        if machine.status == "running":
            assert machine.drops == drops_in(rule_set(node.name, cuts, addresses)), node.name


class History:
    """Random steps. More of them happen while a node boots, as they do when a limit or another thread heals it."""

    def __init__(self, seed: int) -> None:
        self.cluster = cluster_of_machines()
        self._random = random.Random(seed)
        self._ending: list[Fault] = []

    def step(self) -> None:
        with contextlib.suppress(NodeIsDown, BadArgument):
            self._random.choice([self._inject, self._end])()
        assert_only_active_faults(self.cluster)

    def boot(self, node: Node, engine: object) -> None:
        for _ in range(self._random.randrange(4)):
            self.step()

    def _inject(self) -> None:
        cluster = self.cluster
        node, other = self._random.sample(cluster.nodes[:3], 2)
        injections: list[Callable[[], Fault]] = [
            lambda: cluster.kill(node),
            lambda: cluster.kill(node),
            lambda: cluster.pause(node),
            lambda: cluster.kill_engine(node),
            lambda: cluster.fill_disk(node),
            lambda: cluster.skew_clock(node, 5),
            lambda: cluster.isolate(node),
            lambda: cluster.partition(node, other, one_way=True),
            lambda: cluster.drop(10, node),
        ]
        self._random.choice(injections)()

    def _end(self) -> None:
        if faults := [fault for fault in self.cluster.faults.active if fault not in self._ending]:
            self._ending.append(self._random.choice(faults))
            try:
                self._ending[-1].end()
            finally:
                self._ending.pop()


@pytest.mark.integration
@pytest.mark.parametrize("seed", SEEDS)
def test_a_node_has_exactly_the_active_faults(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    history = History(seed)
    monkeypatch.setattr(faults_module, "prepare_node", history.boot)
    for _ in range(STEPS):
        history.step()

    monkeypatch.setattr(faults_module, "prepare_node", lambda *_: None)
    history.cluster.heal()

    assert history.cluster.faults.active == ()
    assert_only_active_faults(history.cluster)


def test_a_fault_that_another_thread_heals_at_once_is_not_injected_afterwards() -> None:
    cluster = FakeCluster()
    steps: list[str] = []
    healer = threading.Thread(target=cluster.heal)

    def inject() -> None:
        healer.start()
        healer.join(0.05)
        steps.append("injected")

    cluster.faults.begin(Kind.DISK, "disk full", [], inject, lambda: steps.append("undone"), 60)
    healer.join(10)

    assert steps == ["injected", "undone"]


def test_a_node_is_not_killed_while_its_rules_change(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = cluster_of_machines()
    machine = cluster.nodes[1].container
    partition = cluster.partition("n1", "n2")
    killer = threading.Thread(target=cluster.kill, args=["n2"])

    def run_slowly(command: list[str]) -> tuple[int, bytes]:
        if threading.current_thread() is not killer:
            killer.start()
            killer.join(0.05)
        return Machine.exec_run(machine, command)

    with monkeypatch.context() as patch:
        patch.setattr(machine, "exec_run", run_slowly)
        partition.end()
        killer.join(10)

    assert machine.status == "exited"
    cluster.heal()


def test_a_fault_that_could_not_be_healed_keeps_its_limit() -> None:
    cluster = FakeCluster()
    disk = cluster.fill_disk("n1")
    with cluster.kill("n1"), pytest.raises(NodeIsDown):
        disk.end()

    assert not disk._timer.finished.is_set()
    cluster.heal()

"""The wait for starting nodes, and the order in which they join. The nodes are fakes."""

from __future__ import annotations

import signal
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.cluster.engines import Orchestrator
from pytest_swarm.cluster.lifecycle import boot as module
from pytest_swarm.cluster.lifecycle.boot import form_swarm, prepare_node
from pytest_swarm.cluster.node import BootPlan, Node, NodePlan
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded, NotYet


@pytest.fixture(autouse=True)
def without_relay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "Link", lambda *_: SimpleNamespace(routes=lambda: "", close=lambda: None))


@pytest.mark.integration
def test_a_node_that_has_ended_is_not_waited_for(tmp_path: Path) -> None:
    container: Any = SimpleNamespace(status="exited", reload=lambda: None, logs=lambda tail: b"starting\nno cgroups\n")

    with pytest.raises(DeadlineExceeded) as failure:
        prepare_node(Node("n1", container, "10.0.0.1", tmp_path / "docker.sock"), Orchestrator())

    assert str(failure.value) == "API of n1: the node's container has exited; the node's log ends: no cgroups"


def test_the_first_node_initialises_the_swarm_while_the_others_still_start() -> None:
    starts: list[Future[float]] = [Future() for _ in range(4)]
    done: list[str] = []

    def node(name: str) -> Any:
        def init_swarm(**_: str) -> None:
            done.append(f"{name} founds")
            for start in reversed(starts[1:]):
                start.set_result(0.0)

        api = SimpleNamespace(
            init_swarm=init_swarm,
            inspect_swarm=lambda: {"JoinTokens": {"Manager": "manager", "Worker": "worker"}},
            join_swarm=lambda _, token, **__: done.append(f"{name} joins as {token}"),
        )
        return SimpleNamespace(name=name, address="10.0.0.1", client=SimpleNamespace(api=api))

    starts[0].set_result(0.0)
    with ThreadPoolExecutor(4) as pool:
        form_swarm([node(f"n{number}") for number in range(1, 5)], starts, 3, pool, Progress(None))

    assert done[0] == "n1 founds"
    assert [each for each in done[1:] if each.endswith("manager")] == ["n2 joins as manager", "n3 joins as manager"]
    assert "n4 joins as worker" in done


def test_a_boot_that_fails_waits_for_no_other_node(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    is_waited_for = threading.Event()
    events: list[str] = []

    class Starting:
        def __init__(self, plan: NodePlan) -> None:
            self.name = plan.name

        def answers(self) -> NotYet:
            if self.name == "n1":
                assert is_waited_for.wait(10)
                raise KeyboardInterrupt
            is_waited_for.set()
            return NotYet("it starts")

        def has_ended(self) -> bool:
            return False

        def log_tail(self) -> str:
            events.append(f"{self.name} is given up")
            return ""

        def close(self) -> None:
            events.append(f"{self.name} is closed")

    network = SimpleNamespace(attrs={"IPAM": {"Config": [{"Subnet": "10.213.1.0/24"}]}})
    monkeypatch.setattr(module, "_create_network", lambda plan, routes: network)
    monkeypatch.setattr(module, "start_nodes", lambda plans: tuple(map(Starting, plans)))
    host: Any = None
    plan = BootPlan(host, Owner.current(), tmp_path, "node:1", Orchestrator(), ["n1", "n2"], 1)

    with pytest.raises(KeyboardInterrupt):
        module.boot(plan, Progress(None))

    # No thread may use a node's client after it was closed: its new connection would leak.
    assert events == ["n2 is given up", "n2 is closed", "n1 is closed"]


def test_ctrl_c_is_deferred_until_the_network_can_be_removed(tmp_path: Path) -> None:
    made: list[str] = []

    def create(name: str, **_: object) -> object:
        signal.raise_signal(signal.SIGINT)
        made.append(name)
        return SimpleNamespace(id=name)

    api = SimpleNamespace(networks=list)
    host: Any = SimpleNamespace(api=api, networks=SimpleNamespace(create=create, get=str))
    owner = Owner.current()

    with pytest.raises(KeyboardInterrupt):
        module.boot(BootPlan(host, owner, tmp_path, "node:1", Orchestrator(), ["n1"], 1), Progress(None))

    assert made == [owner.name]

"""A task is ready when it listens on its predecessors' ports. The wait for a port that was never served is short."""

import asyncio

import pytest

from orchestrator.agent import readiness
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.model.task import TaskState, TaskStatus
from tests.fakes.fake_engine import Script
from tests.support import virtual_time
from tests.unit.orchestrator.agent.test_worker import ON_A_NETWORK, Node, node, task

S = TaskState


def status_with_earlier_ports(*ports: int, closed_ports: tuple[int, ...] = ()) -> TaskStatus:
    return TaskStatus(S.ASSIGNED).with_listening_ports(ports, closed_ports)


def accept(n1: Node, port: int) -> None:
    n1.connections.accepting.add((n1.status["t1"].process_id, port))


def test_slow_task_must_listen_on_the_ports_of_earlier_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness, "UNPUBLISHED_WAIT_S", 0.01)

    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(spec=ON_A_NETWORK, status=status_with_earlier_ports(80, 45678))])
            await n1.until_state(S.STARTING)
            await asyncio.sleep(1)
            accept(n1, 9000)
            await asyncio.sleep(1)
            assert n1.status["t1"].state is S.STARTING
            accept(n1, 80)
            await n1.until_state(S.RUNNING)
            assert n1.status["t1"].listening_ports == (80, 9000)

    virtual_time.run(scenario())


def test_version_with_other_ports_waits_only_briefly(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness, "OTHER_PORTS_WAIT_S", 0.05)

    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(spec=ON_A_NETWORK, status=status_with_earlier_ports(80))])
            await n1.until_state(S.STARTING)
            accept(n1, 9000)
            await n1.until_state(S.RUNNING)
            assert n1.status["t1"].listening_ports == (9000,)

    virtual_time.run(scenario())


def test_ports_opened_late_are_recorded_for_later_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness, "UNPUBLISHED_WAIT_S", 0.01)
    monkeypatch.setattr(readiness, "FIRST_POLL_DELAY_S", 0.01)

    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(spec=ON_A_NETWORK)])
            await n1.until_state(S.RUNNING)
            assert n1.status["t1"].listening_ports == ()
            accept(n1, 80)
            await n1.until(lambda: n1.status["t1"].listening_ports == (80,))
            await n1.engine.end("t1", 1)
            await n1.until_state(S.FAILED)
            assert n1.status["t1"].listening_ports == (80,)

    virtual_time.run(scenario())


def test_restarted_worker_keeps_the_listening_ports(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task()])
            await n1.until_state(S.RUNNING)
            running = replace(n1.status["t1"].with_listening_ports([80]))
            async with node(engine=n1.engine) as n2:
                await n2.worker.assign([task(status=running)])
                assert dict(n2.worker.statuses)["t1"].listening_ports == (80,)

    virtual_time.run(scenario())


def test_task_with_a_healthcheck_reports_its_ports() -> None:
    """The next version may have no healthcheck."""

    async def scenario() -> None:
        async with node({"web:1": Script(has_healthcheck=True, is_healthy=True)}) as n1:
            await n1.worker.assign([task(spec=ON_A_NETWORK)])
            await n1.until_state(S.RUNNING)
            accept(n1, 80)
            await n1.until(lambda: n1.status["t1"].listening_ports == (80,))

    virtual_time.run(scenario())


TWO_PORTS = (PortConfig(8080, 80), PortConfig(8443, 443))
NEW_SERVICE = status_with_earlier_ports(closed_ports=(8080, 8443))
UNSERVED_8443 = "nothing listens on published port 8443/tcp: the task listens on port 8080/tcp"


def test_unserved_published_port_is_reported_and_delays_the_task_briefly() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(ports=TWO_PORTS, status=NEW_SERVICE)])
            await n1.until_state(S.STARTING)
            accept(n1, 8080)
            await asyncio.sleep(readiness.OTHER_PORTS_WAIT_S - 1)
            assert n1.status["t1"].state is S.STARTING
            await n1.until_state(S.RUNNING)
            assert (n1.status["t1"].error, n1.status["t1"].listening_ports) == (UNSERVED_8443, (8080,))
            await asyncio.sleep(3600)
            accept(n1, 8443)
            await asyncio.sleep(readiness.MAX_POLL_DELAY_S)
            await n1.until(lambda: n1.status["t1"].listening_ports == (8080, 8443))
            assert (n1.status["t1"].error, n1.status["t1"].closed_ports) == ("", ())

    virtual_time.run(scenario())


def test_transient_ports_are_not_reported_repeatedly() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(ports=TWO_PORTS, status=NEW_SERVICE)])
            await n1.until_state(S.STARTING)
            accept(n1, 8080)
            await n1.until_state(S.RUNNING)
            for port in range(40000, 40010):
                accept(n1, port)
                await asyncio.sleep(readiness.MAX_POLL_DELAY_S)
            assert len(n1.status["t1"].listening_ports) <= 2

    virtual_time.run(scenario())


def test_completed_task_keeps_its_unserved_ports() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(ports=TWO_PORTS, status=NEW_SERVICE)])
            await n1.until_state(S.STARTING)
            await asyncio.sleep(60)
            await n1.until_state(S.RUNNING)
            await n1.engine.end("t1", 0)
            await n1.until_state(S.COMPLETE)
            assert (n1.status["t1"].error, n1.status["t1"].closed_ports) == ("", (8080, 8443))

    virtual_time.run(scenario())


def test_all_published_ports_are_required_unless_reported_as_unserved() -> None:
    """Managers of earlier versions never report unserved ports."""

    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(ports=TWO_PORTS)])
            await n1.until_state(S.STARTING)
            await asyncio.sleep(600)
            assert n1.status["t1"].state is S.STARTING
            accept(n1, 8080)
            accept(n1, 8443)
            await n1.until_state(S.RUNNING)

    virtual_time.run(scenario())


def test_a_second_port_that_opens_a_few_seconds_later_is_waited_for() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(ports=TWO_PORTS, status=NEW_SERVICE)])
            await n1.until_state(S.STARTING)
            accept(n1, 8080)
            await asyncio.sleep(5)
            assert n1.status["t1"].state is S.STARTING
            accept(n1, 8443)
            await n1.until_state(S.RUNNING)
            assert (n1.status["t1"].error, n1.status["t1"].listening_ports) == ("", (8080, 8443))

    virtual_time.run(scenario())


def test_task_that_listens_on_another_port_says_so_early_and_is_still_awaited() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(ports=TWO_PORTS, status=NEW_SERVICE)])
            await n1.until_state(S.STARTING)
            accept(n1, 80)
            for seconds in (4, 40):
                await asyncio.sleep(seconds)
                assert n1.status["t1"].state is S.STARTING
                assert n1.status["t1"].message.endswith("8443/tcp yet: the task listens on port 80/tcp")

    virtual_time.run(scenario())


@pytest.mark.integration
def test_task_must_listen_on_all_published_ports_that_earlier_tasks_served() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(ports=TWO_PORTS, status=status_with_earlier_ports(8080, 8443))])
            await n1.until_state(S.STARTING)
            accept(n1, 8080)
            await asyncio.sleep(100)
            status = n1.status["t1"]
            expected = "starting: nothing listens on published port 8443/tcp yet"
            assert (status.state, status.message, status.error) == (S.STARTING, expected, "")
            await n1.until(lambda: n1.status["t1"].error != "")
            assert n1.status["t1"].state is S.STARTING
            accept(n1, 8443)
            await n1.until_state(S.RUNNING)
            assert n1.status["t1"].error == ""

    virtual_time.run(scenario())


def test_task_without_any_served_published_port_eventually_runs() -> None:
    """A database with a wrong published port is still reachable by name."""

    async def scenario() -> None:
        async with node() as n1:
            status = status_with_earlier_ports(closed_ports=(3307,))
            await n1.worker.assign([task(ports=(PortConfig(3307, 3307),), spec=ON_A_NETWORK, status=status)])
            await n1.until_state(S.STARTING)
            accept(n1, 3306)
            await asyncio.sleep(50)
            assert n1.status["t1"].state is S.STARTING
            await asyncio.sleep(15)
            status = n1.status["t1"]
            expected = "nothing listens on published port 3307/tcp: the task listens on port 3306/tcp"
            assert (status.state, status.error) == (S.RUNNING, expected)

    virtual_time.run(scenario())


def test_tasks_from_before_an_upgrade_report_their_ports() -> None:
    async def scenario() -> None:
        async with node() as before:
            await before.worker.assign([task(ports=TWO_PORTS, labels=(("swarm.readiness", "off"),))])
            await before.until_state(S.RUNNING)
            running = before.status["t1"]
            async with node(engine=before.engine) as n1:
                n1.connections.accepting = {(running.process_id, 8080), (running.process_id, 8443)}
                await n1.worker.assign([task(ports=TWO_PORTS, status=running)])
                await n1.until(lambda: "t1" in n1.status and n1.status["t1"].listening_ports == (8080, 8443))

    virtual_time.run(scenario())

"""How the worker executes assignments, against an in-memory engine."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable

import pytest

from orchestrator.agent.worker import Worker
from orchestrator.model.container import ContainerSpec
from orchestrator.model.replacing import replace
from orchestrator.model.service import NetworkReference, PortConfig, TaskSpec
from orchestrator.model.task import EndpointState, Task, TaskState, TaskStatus
from tests.fakes.fake_data_plane import FakeConnections
from tests.fakes.fake_engine import FakeEngine, Script
from tests.fakes.fake_task_files import FakeTaskFiles
from tests.support import virtual_time

DEADLINE_S = 20.0
S = TaskState


def task(image: str = "web:1", **changes: object) -> Task:
    assigned = Task(
        "t1", "s1", "web", 1, TaskSpec(ContainerSpec(image)), 1, node_id="n1", status=TaskStatus(S.ASSIGNED)
    )
    return replace(assigned, **changes)  # type: ignore[arg-type]


def released(assigned: Task) -> Task:
    return replace(assigned, desired_state=S.SHUTDOWN, endpoint=EndpointState.RELEASED)


ON_A_NETWORK = TaskSpec(ContainerSpec("web:1"), networks=(NetworkReference("net1"),))


class Node:
    """A `Worker` with fake dependencies."""

    def __init__(self, engine: FakeEngine) -> None:
        self.engine = engine
        self.connections = FakeConnections()
        self.reported: list[TaskState] = []
        self.status: dict[str, TaskStatus] = {}
        self._changed = asyncio.Event()
        self.revision = 0
        self.worker = Worker(
            engine,
            self.connections,
            FakeTaskFiles(),
            wait_networks_ready=self._wait_networks_ready,
            wait_revision_applied=self._wait_revision_applied,
            report=self._report,
        )

    async def _wait_networks_ready(self, _: Task) -> None:
        return

    async def _wait_revision_applied(self, revision: int) -> None:
        await self.until(lambda: self.revision >= revision)

    def _report(self, task_id: str, status: TaskStatus) -> None:
        if not self.reported or self.reported[-1] is not status.state:
            self.reported.append(status.state)
        self.status[task_id] = status
        self._changed.set()

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(DEADLINE_S):
            while not condition():
                await asyncio.sleep(0.001)

    async def until_state(self, state: TaskState) -> None:
        await self.until(lambda: "t1" in self.status and self.status["t1"].state is state)


@contextlib.asynccontextmanager
async def node(scripts: dict[str, Script] | None = None, engine: FakeEngine | None = None) -> AsyncIterator[Node]:
    created = Node(engine or FakeEngine(scripts))
    try:
        yield created
    finally:
        await created.worker.close()


UNHEALTHY_LATER = {"web:1": Script(has_healthcheck=True, is_healthy=True)}


@contextlib.asynccontextmanager
async def unhealthy_node() -> AsyncIterator[Node]:
    """A node that has just reported that its running task became unhealthy."""
    async with node(UNHEALTHY_LATER) as created:
        await created.worker.assign([task()])
        await created.until_state(S.RUNNING)
        await created.engine.set_health("t1", healthy=False)
        await created.until_state(S.FAILED)
        yield created


def test_a_task_is_prepared_started_and_running() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task()])
            await n1.until_state(S.RUNNING)
            assert n1.reported == [S.PREPARING, S.READY, S.STARTING, S.RUNNING]

    virtual_time.run(scenario())


def test_task_stays_ready_until_its_desired_state_is_running() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(desired_state=S.READY)])
            await n1.until_state(S.READY)
            assert ("start", "t1") not in n1.engine.calls
            await n1.worker.assign([task(desired_state=S.RUNNING)])
            await n1.until_state(S.RUNNING)

    virtual_time.run(scenario())


def test_pull_continues_on_desired_running_and_is_cancelled_on_shutdown() -> None:
    async def scenario() -> None:
        async with node({"web:1": Script(pull_hangs=True)}) as n1:
            await n1.worker.assign([task(desired_state=S.READY)])
            await n1.until_state(S.PREPARING)
            await n1.worker.assign([task(desired_state=S.RUNNING)])
            await asyncio.sleep(1)
            assert n1.status["t1"].state is S.PREPARING
            await n1.worker.assign([released(task())])
            await n1.until_state(S.SHUTDOWN)
            assert ("prepare", "t1") not in n1.engine.calls

    virtual_time.run(scenario())


def test_a_published_port_must_accept_before_the_task_counts_as_running() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(ports=(PortConfig(8080, 80),))])
            await n1.until_state(S.STARTING)
            await asyncio.sleep(1)
            assert n1.status["t1"].state is S.STARTING
            n1.connections.accepting.add((n1.status["t1"].process_id, 8080))
            await n1.until_state(S.RUNNING)

    virtual_time.run(scenario())


def test_readiness_label_disables_the_gate() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(ports=(PortConfig(8080, 80),), labels=(("swarm.readiness", "off"),))])
            await n1.until_state(S.RUNNING)

    virtual_time.run(scenario())


def test_port_that_earlier_tasks_served_is_awaited_and_reported() -> None:
    async def scenario() -> None:
        async with node() as n1:
            served_before = TaskStatus(S.ASSIGNED).with_listening_ports([8080])
            labels = (("swarm.readiness-timeout", "30ms"),)
            await n1.worker.assign([task(ports=(PortConfig(8080, 80),), labels=labels, status=served_before)])
            await n1.until(lambda: "t1" in n1.status and n1.status["t1"].error != "")
            expected = "published port 8080/tcp accepted no connection within 0.03s: still waiting for it"
            assert (n1.status["t1"].state, n1.status["t1"].error) == (S.STARTING, expected)
            assert ("stop", "t1") not in n1.engine.calls
            n1.connections.accepting.add((n1.status["t1"].process_id, 8080))
            await n1.until_state(S.RUNNING)
            assert n1.status["t1"].error == ""

    virtual_time.run(scenario())


def test_task_without_published_ports_must_accept_on_any_port() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(spec=ON_A_NETWORK)])
            await n1.until_state(S.STARTING)
            await asyncio.sleep(1)
            assert n1.status["t1"].state is S.STARTING
            n1.connections.accepting.add((n1.status["t1"].process_id, 1234))
            await n1.until_state(S.RUNNING)

    virtual_time.run(scenario())


@pytest.mark.parametrize("label", [("swarm.readiness", "off"), ("swarm.readiness-timeout", "30ms")])
def test_task_on_a_network_that_never_listens_still_runs(label: tuple[str, str]) -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(spec=ON_A_NETWORK, labels=(label,))])
            await n1.until_state(S.RUNNING)

    virtual_time.run(scenario())


def test_healthcheck_alone_decides_readiness() -> None:
    async def scenario() -> None:
        async with node({"web:1": Script(has_healthcheck=True)}) as n1:
            await n1.worker.assign([task(ports=(PortConfig(8080, 80),))])
            await n1.until_state(S.STARTING)
            await n1.engine.set_health("t1", healthy=True)
            await n1.until_state(S.RUNNING)

    virtual_time.run(scenario())


def test_task_is_stopped_only_after_its_endpoint_is_released() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task()])
            await n1.until_state(S.RUNNING)
            await n1.worker.assign([task(desired_state=S.SHUTDOWN, endpoint=EndpointState.DRAINING)])
            await asyncio.sleep(1)
            assert ("stop", "t1") not in n1.engine.calls
            await n1.worker.assign([released(task())])
            await n1.until_state(S.SHUTDOWN)
            assert ("stop", "t1") in n1.engine.calls

    virtual_time.run(scenario())


@pytest.mark.parametrize(("label", "waits"), [("0s", False), ("5s", True)])
def test_later_requests_are_blocked_if_clients_retry(label: str, waits: bool) -> None:
    """Clients that send their next request immediately would always have one in flight."""

    async def scenario() -> None:
        async with node() as n1:
            labelled = task(labels=(("swarm.drain-idle", label),))
            await n1.worker.assign([labelled])
            await n1.until_state(S.RUNNING)
            n1.connections.open[n1.status["t1"].process_id] = 1
            await n1.worker.assign([released(labelled)])
            await asyncio.sleep(1)
            assert (n1.status["t1"].state is S.RUNNING) is waits
            await asyncio.sleep(58)
            assert (n1.status["t1"].state is S.RUNNING) is waits
            await n1.until_state(S.SHUTDOWN)

    virtual_time.run(scenario())


def test_a_connection_that_is_never_idle_delays_the_signal_only_for_a_moment() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task()])
            await n1.until_state(S.RUNNING)
            process_id = n1.status["t1"].process_id
            n1.connections.never_idle.add(process_id)
            await n1.worker.assign([released(task())])
            await asyncio.sleep(1)
            assert n1.status["t1"].state is S.RUNNING
            await asyncio.sleep(1)
            assert n1.status["t1"].state is S.SHUTDOWN
            assert n1.connections.ended_drains == [process_id]
            assert n1.status["t1"].message == "shutdown; stopped waiting for 1 busy connection"

    virtual_time.run(scenario())


def test_a_removed_task_reports_its_open_connections_while_it_is_still_listed() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task()])
            await n1.until_state(S.RUNNING)
            n1.connections.never_idle.add(n1.status["t1"].process_id)
            await n1.worker.assign([replace(released(task()), desired_state=S.REMOVE)])
            await asyncio.sleep(1.9)
            assert n1.status["t1"].state is S.RUNNING
            assert n1.status["t1"].message == "started; stopped waiting for 1 busy connection"
            await n1.until_state(S.SHUTDOWN)

    virtual_time.run(scenario())


def test_exited_container_is_complete_or_failed() -> None:
    async def scenario() -> None:
        for code, state in ((0, S.COMPLETE), (3, S.FAILED)):
            async with node() as n1:
                await n1.worker.assign([task()])
                await n1.until_state(S.RUNNING)
                await n1.engine.end("t1", code)
                await n1.until_state(state)
                assert n1.status["t1"].exit_code == code

    virtual_time.run(scenario())


def test_task_whose_container_cannot_be_created_is_rejected() -> None:
    async def scenario() -> None:
        async with node({"web:1": Script(rejection="No such image: web:1")}) as n1:
            await n1.worker.assign([task()])
            await n1.until_state(S.REJECTED)
            assert n1.status["t1"].error == "No such image: web:1"

    virtual_time.run(scenario())


def test_unassigned_task_is_stopped_and_removed() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task()])
            await n1.until_state(S.RUNNING)
            await n1.worker.assign([])
            await n1.until(lambda: not n1.engine.containers)
            assert n1.engine.calls[-2:] == [("stop", "t1"), ("remove", "t1")]

    virtual_time.run(scenario())


def test_restarted_worker_resumes_running_tasks_and_removes_orphans() -> None:
    async def scenario() -> None:
        async with node() as before:
            await before.worker.assign([task(), replace(task(), id="t2")])
            await before.until(
                lambda: all(s.state is S.RUNNING for s in before.status.values()) and len(before.status) == 2
            )
        engine = FakeEngine(containers=before.engine.containers)
        async with node(engine=engine) as after:
            await after.worker.assign([task(status=TaskStatus(S.RUNNING))])
            await after.until(lambda: list(engine.containers) == ["t1"])
            assert [call for call in engine.calls if call[1] == "t1"] == []
            assert dict(after.worker.statuses)["t1"].state is S.RUNNING

    virtual_time.run(scenario())


def test_a_restarted_worker_reports_a_running_task_that_is_gone_as_failed() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(status=TaskStatus(S.RUNNING, container_id="gone"))])
            await n1.until_state(S.FAILED)
            assert n1.status["t1"].error == "the container is gone"

    virtual_time.run(scenario())


def test_stop_waits_for_the_local_load_balancers() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task()])
            await n1.until_state(S.RUNNING)
            await n1.worker.assign([replace(released(task()), withdrawn_revision=9)])
            await asyncio.sleep(1)
            assert ("stop", "t1") not in n1.engine.calls
            n1.revision = 9
            await n1.until_state(S.SHUTDOWN)

    virtual_time.run(scenario())


def test_an_unhealthy_task_is_reported_first_and_stopped_when_the_managers_release_it() -> None:
    async def scenario() -> None:
        async with unhealthy_node() as n1:
            failed = n1.status["t1"]
            assert (failed.is_running_unhealthy, failed.process_id) == (True, 1)
            assert dict(n1.worker.process_ids()) == {"t1": 1}
            # The managers have received the failure and ordered a shutdown, but other nodes still route to the task.
            leaving = replace(released(task(status=failed)), endpoint=EndpointState.WITHDRAWING)
            await n1.worker.assign([leaving])
            await asyncio.sleep(1)
            assert ("stop", "t1") not in n1.engine.calls
            await n1.worker.assign([replace(leaving, endpoint=EndpointState.RELEASED)])
            await n1.until(lambda: not n1.status["t1"].is_running_unhealthy)
            assert ("stop", "t1") in n1.engine.calls
            assert n1.status["t1"].error == "dockerexec: unhealthy container"

    virtual_time.run(scenario())


def test_unhealthy_task_that_exits_is_not_waited_for() -> None:
    async def scenario() -> None:
        async with unhealthy_node() as n1:
            await n1.engine.end("t1", 1)
            await n1.until(lambda: not n1.status["t1"].is_running_unhealthy)
            assert (n1.status["t1"].state, n1.status["t1"].process_id) == (S.FAILED, 0)

    virtual_time.run(scenario())


def test_a_restarted_worker_stops_an_unhealthy_task_that_was_released_meanwhile() -> None:
    async def scenario() -> None:
        async with unhealthy_node() as before:
            failed = before.status["t1"]
        engine = FakeEngine(UNHEALTHY_LATER, containers=before.engine.containers)
        async with node(engine=engine) as after:
            await after.worker.assign([replace(released(task()), status=failed)])
            await after.until(lambda: ("stop", "t1") in engine.calls)
            await after.until(lambda: not dict(after.worker.statuses)["t1"].is_running_unhealthy)

    virtual_time.run(scenario())


def test_restarted_worker_reports_an_unhealthy_task_that_has_exited() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task(status=TaskStatus(S.FAILED, error="unhealthy", is_running_unhealthy=True))])
            await n1.until_state(S.FAILED)
            assert (n1.status["t1"].error, n1.status["t1"].is_running_unhealthy) == ("unhealthy", False)

    virtual_time.run(scenario())


def test_engine_errors_are_retried_without_failing_the_task() -> None:
    async def scenario() -> None:
        async with node() as n1:
            n1.engine.fail_next("wait_exit", 2)
            n1.engine.fail_next("stop", 1)
            await n1.worker.assign([task()])
            await n1.until_state(S.RUNNING)
            await n1.worker.assign([released(task())])
            await n1.until_state(S.SHUTDOWN)
            assert S.FAILED not in n1.reported

    virtual_time.run(scenario())


def test_a_task_that_fails_while_the_engine_is_down_is_stopped_when_that_returns() -> None:
    async def scenario() -> None:
        async with node({"web:1": Script(start_failure="the connection to the engine failed")}) as n1:
            n1.engine.fail_next("stop", 4)
            await n1.worker.assign([task()])
            await n1.until_state(S.FAILED)
            assert ("stop", "t1") not in n1.engine.calls

            await n1.until(lambda: ("stop", "t1") in n1.engine.calls)

    virtual_time.run(scenario())


def test_removal_is_retried_until_it_succeeds() -> None:
    async def scenario() -> None:
        async with node() as n1:
            await n1.worker.assign([task()])
            await n1.until_state(S.RUNNING)
            n1.engine.fail_next("remove", 1)
            await n1.worker.assign([])
            await n1.until(lambda: not n1.engine.containers)

    virtual_time.run(scenario())

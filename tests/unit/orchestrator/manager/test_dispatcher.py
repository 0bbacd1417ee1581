"""An agent and a dispatcher in a real session: WebSocket over mutual TLS on 127.0.0.1."""

import asyncio
from typing import Any
from unittest.mock import Mock

import pytest

from orchestrator.manager import agent_session_rules
from orchestrator.manager.dispatch_rules import DispatcherCore
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import Unavailable
from orchestrator.model.gossip import GossipKey, Keyring
from orchestrator.model.replacing import replace
from orchestrator.model.session import LOG_WINDOW_FRAMES, AssignmentsDelta, Heartbeat, LogFrame, LogRequest
from orchestrator.model.task import TaskState, TaskStatus
from orchestrator.state.actions import (
    RemoveNode,
    RotateGossipKeys,
    SetDesiredState,
)
from tests.support.until import until
from tests.unit.orchestrator.manager.session_rig import CLUSTER, DEADLINE_S, Relay, Rig

pytestmark = pytest.mark.integration

FAILOVER_TIMEOUT_S = 1.5
"""Far less than the timeout for a silent manager's pong or close frame."""


def test_a_node_registers_and_receives_its_tasks() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running():
            await until(lambda: bool(rig.agent.received))
            assert [task.id for task in rig.agent.received[-1].tasks] == ["t1"]
            assert rig.agent.received[-1].managers == ("10.1.0.1:2377",)
            await until(lambda: rig.store.state.node("n1").description.hostname == "n1")

    asyncio.run(scenario())


def test_data_plane_progress_wakes_the_controllers_immediately() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running() as session:
            await until(lambda: "n1" in rig.observations.by_node)
            woken = rig.woken
            rig.agent.heartbeat = Heartbeat(1, (("t1", 2),))
            session.report_progress()
            await until(lambda: rig.observations.by_node["n1"].revision == 1)
            assert rig.observations.by_node["n1"].flows == (("t1", 2),)
            assert rig.woken > woken

    asyncio.run(scenario())


def test_a_reported_status_is_committed_and_an_invalid_one_blocks_no_other() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running() as session:
            await until(lambda: session.connected_to is not None)
            session.report("t1", TaskStatus(TaskState.RUNNING, "started"))
            await until(lambda: rig.store.state.task("t1").status.state is TaskState.RUNNING)
            session.report("t1", TaskStatus(TaskState.PREPARING, "late"))
            session.report("unknown", TaskStatus(TaskState.RUNNING))
            session.report("t1", TaskStatus(TaskState.FAILED, "finished"))
            await until(lambda: rig.store.state.task("t1").status.state is TaskState.FAILED)

    asyncio.run(scenario())


def test_statuses_missed_by_an_old_session_come_with_the_next_hello() -> None:
    async def scenario() -> None:
        rig = Rig()
        rig.agent.statuses = (("t1", TaskStatus(TaskState.RUNNING, "started")),)
        async with rig.running():
            await until(lambda: rig.store.state.task("t1").status.state is TaskState.RUNNING)

    asyncio.run(scenario())


def test_a_changed_desired_state_is_pushed() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running():
            await until(lambda: bool(rig.agent.received))
            await rig.store.propose((SetDesiredState("t1", TaskState.SHUTDOWN),))
            await until(lambda: rig.agent.received[-1].tasks[0].dispatched_state is TaskState.SHUTDOWN)

    asyncio.run(scenario())


def test_a_change_during_a_send_is_sent_next(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        rig = Rig(replace(CLUSTER, spec=ClusterSpec(heartbeat_period=60.0)))
        async with rig.running():
            await until(lambda: bool(rig.agent.received))
            send, resume = rig.dispatcher._send, asyncio.Event()
            held: list[object] = []

            async def slowly(connection: Any, message: Any) -> None:
                held.append(message)
                await resume.wait()
                await send(connection, message)

            monkeypatch.setattr(rig.dispatcher, "_send", slowly)
            await rig.store.propose((RotateGossipKeys((), (GossipKey("first", 1.0),)),))
            await until(lambda: bool(held))
            await rig.store.propose((SetDesiredState("t1", TaskState.SHUTDOWN),))
            for _ in range(3):
                rig.dispatcher._broadcaster.request()
                await asyncio.sleep(0.01)
            assert len(held) == 1
            resume.set()
            await until(lambda: rig.agent.received[-1].tasks[0].dispatched_state is TaskState.SHUTDOWN)

    asyncio.run(scenario())


def test_an_agent_gets_at_most_one_message_per_round(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        rig = Rig(replace(CLUSTER, spec=ClusterSpec(heartbeat_period=60.0)))
        async with rig.running():
            await until(lambda: bool(rig.agent.received))
            # There is always a message while the agent waits for a revision that it has not received yet.
            monkeypatch.setattr(DispatcherCore, "next_assignments", lambda *_, **__: AssignmentsDelta(1, 0))
            sent: list[object] = []

            async def record(connection: object, message: object) -> None:
                sent.append(message)

            monkeypatch.setattr(rig.dispatcher, "_send", record)
            for count in range(1, 4):
                rig.dispatcher._broadcaster.request()
                await until(lambda count=count: len(sent) >= count)
            await asyncio.sleep(0.05)
            assert len(sent) == 3

    asyncio.run(scenario())


def test_an_agent_gets_heartbeats_during_rounds_that_do_not_affect_it() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running():
            await until(lambda: bool(rig.agent.received))
            received = len(rig.agent.received)
            async with asyncio.timeout(DEADLINE_S):
                while len(rig.agent.received) < received + 20:
                    rig.dispatcher._broadcaster.request()
                    await asyncio.sleep(0.01)

    asyncio.run(scenario())


def test_a_send_failure_closes_the_session_and_is_logged(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        rig = Rig()
        with monkeypatch.context() as broken:
            broken.setattr(agent_session_rules, "tasks_for", Mock(side_effect=KeyError("no such task")))
            async with rig.running():
                await until(lambda: "cannot send assignments node=n1" in caplog.text)
                assert "no such task" in caplog.text
                broken.undo()
                # The agent has reconnected.
                await until(lambda: bool(rig.agent.received))

    asyncio.run(scenario())


def test_rotated_gossip_keys_are_distributed_immediately() -> None:
    async def scenario() -> None:
        rig = Rig(replace(CLUSTER, spec=ClusterSpec(heartbeat_period=60.0)))
        async with rig.running():
            await until(lambda: bool(rig.agent.received))
            assert rig.agent.received[-1].keyring == Keyring("c1", ())
            keys = (GossipKey("first", 1.0), GossipKey("second", 2.0))
            await rig.store.propose((RotateGossipKeys((), keys),))
            await until(lambda: rig.agent.received[-1].keyring == Keyring("c1", ("first", "second")))

    asyncio.run(scenario())


def test_a_deposed_leader_ends_its_sessions_and_the_agent_returns_to_it_when_it_leads_again() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running() as session:
            await until(lambda: session.connected_to is not None)
            rig.store.depose()
            await until(lambda: session.connected_to is None)
            rig.store.elect()
            await until(lambda: session.connected_to is not None)

    asyncio.run(scenario())


def test_assignments_carry_the_term_and_the_agent_leaves_a_deposed_leader() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running() as session:
            await until(lambda: bool(rig.agent.received))
            assert rig.agent.received[-1].term == rig.agent.term == rig.store.leader_term == 1
            # The agent has seen a later term; this leader does not know, and keeps sending assignments.
            rig.agent.term = 2
            received = len(rig.agent.received)
            await rig.store.propose((SetDesiredState("t1", TaskState.SHUTDOWN),))
            await until(lambda: session.connected_to is None)
            assert len(rig.agent.received) == received
            rig.store.elect()
            await until(lambda: len(rig.agent.received) > received)
            assert rig.agent.received[-1].tasks[0].dispatched_state is TaskState.SHUTDOWN

    asyncio.run(scenario())


def test_an_agent_leaves_a_manager_once_each_time_gossip_declares_it_dead() -> None:
    async def scenario() -> None:
        rig = Rig(replace(CLUSTER, spec=ClusterSpec(heartbeat_period=60.0)))
        async with rig.running() as session:
            await until(lambda: len(rig.agent.received) == 1)
            session.exclude(frozenset({"127.0.0.1"}))
            # There is no other manager.
            await until(lambda: len(rig.agent.received) == 2)
            # A third node's failure does not change this manager's status.
            session.exclude(frozenset({"127.0.0.1", "127.0.0.2"}))
            await rig.store.propose((SetDesiredState("t1", TaskState.SHUTDOWN),))
            await until(lambda: len(rig.agent.received) == 3)
            assert session.connected_to is not None
            session.exclude(frozenset())
            session.exclude(frozenset({"127.0.0.1"}))
            await until(lambda: len(rig.agent.received) == 4)

    asyncio.run(scenario())


def test_an_agent_leaves_a_dead_manager_without_waiting_for_a_response() -> None:
    async def scenario() -> None:
        rig = Rig(replace(CLUSTER, spec=ClusterSpec(heartbeat_period=60.0)))
        rig.managers = []
        async with rig.running() as session:
            relay = Relay(rig.address)
            async with relay.running():
                rig.managers = [relay.address]
                await until(lambda: session.connected_to == relay.address)
                relay.die()
                rig.managers = [relay.address, rig.address]
                session.exclude(frozenset({"127.0.0.2"}))
                await until(lambda: session.connected_to == rig.address, FAILOVER_TIMEOUT_S)

    asyncio.run(scenario())


def test_a_node_that_claims_to_be_another_gets_no_session() -> None:
    async def scenario() -> None:
        rig = Rig()
        rig.agent.node_id = "n2"
        async with rig.running() as session:
            await until(lambda: session.connected_to is not None)
            await until(lambda: session.connected_to is None)
            assert not rig.agent.received

    asyncio.run(scenario())


def test_a_removed_node_loses_its_session() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running() as session:
            await until(lambda: bool(rig.agent.received))
            await rig.store.propose((RemoveNode("n1", force=True),))
            await until(lambda: session.connected_to is None)

    asyncio.run(scenario())


def test_a_log_comes_from_the_node_that_has_it() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running():
            await until(lambda: bool(rig.agent.received))
            request = LogRequest(41, "t1")
            async with asyncio.timeout(DEADLINE_S):
                frames = [frame async for frame in rig.dispatcher.log_broker.logs([("n1", request)])]
            assert [frame.data for frame in frames] == ["one\n", "two\n", ""]
            assert {frame.request_id for frame in frames} == {41}
            assert [f async for f in rig.dispatcher.log_broker.logs([("gone", replace(request, request_id=1))])] == [
                LogFrame(1, end=True, error="node gone is not available")
            ]

    asyncio.run(scenario())


def test_a_node_reports_its_standalone_containers() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running():
            await until(lambda: bool(rig.agent.received))
            async with asyncio.timeout(DEADLINE_S):
                responses = await asyncio.gather(
                    rig.dispatcher.attachment_broker.query("n1"), rig.dispatcher.attachment_broker.query("n1")
                )
            assert list(responses) == [{"net1": "byhand"}] * 2
            rig.dispatcher.attachment_broker._timeout_s = 0.1
            with pytest.raises(Unavailable, match="node gone did not report"):
                await rig.dispatcher.attachment_broker.query("gone")

    asyncio.run(scenario())


def test_an_attachment_query_without_a_response_fails() -> None:
    async def scenario() -> None:
        rig = Rig()
        rig.agent.attachments = None
        async with rig.running() as session:
            await until(lambda: bool(rig.agent.received))
            rig.dispatcher.attachment_broker._timeout_s = 0.1
            with pytest.raises(Unavailable, match="node n1 did not report"):
                await rig.dispatcher.attachment_broker.query("n1")
            # The session stays open.
            session.report("t1", TaskStatus(TaskState.PREPARING))
            await until(lambda: rig.store.state.task("t1").status.state is TaskState.PREPARING)

    asyncio.run(scenario())


def test_an_unread_log_blocks_nothing_and_is_complete_when_read_later() -> None:
    async def scenario() -> None:
        rig = Rig()
        rig.agent.log = tuple(f"{number}\n" for number in range(5 * LOG_WINDOW_FRAMES))
        async with rig.running() as session:
            await until(lambda: bool(rig.agent.received))
            logs = rig.dispatcher.log_broker.logs([("n1", LogRequest(1, "t1"))])
            async with asyncio.timeout(DEADLINE_S):
                first = await anext(logs)
                # The log stream is blocked on its reader, but later session messages still arrive.
                session.report("t1", TaskStatus(TaskState.PREPARING))
                await until(lambda: rig.store.state.task("t1").status.state is TaskState.PREPARING)
                rest = [frame async for frame in logs]
            assert [first.data, *(frame.data for frame in rest)] == [*rig.agent.log, ""]

    asyncio.run(scenario())

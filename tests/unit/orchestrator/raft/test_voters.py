"""Single-server membership changes."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from orchestrator.model.errors import FailedPrecondition, Unavailable
from orchestrator.raft.replica_base import decode_conf_change, is_conf_change
from orchestrator.raft.snapshots import read_members
from orchestrator.raft.stable_node import StableNode
from orchestrator.raft.transport import ManagerTransport
from orchestrator.raft.voters import Voters
from orchestrator.state.actions import RotateJoinTokens
from tests.unit.orchestrator.raft.group import (
    TIMING,
    Group,
    token,
    until,
    wait_caught_up,
    wait_for_leader,
    wait_for_token,
)

pytestmark = pytest.mark.integration


def test_a_manager_that_cannot_be_reached_is_not_added(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            with pytest.raises(Unavailable, match=r"^could not connect to the prospective manager at 127\.0\.0\.9:"):
                await Voters(store).add_manager("127.0.0.9")
            assert store.peers == {}
            await store.propose([RotateJoinTokens(worker_token="x")])

    asyncio.run(scenario())


def test_adding_twice_changes_nothing(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            await Voters(first).add_manager(second.address)
            await Voters(first).add_manager(first.address)
            assert sorted(first.peers) == [second.address, third.address]

    asyncio.run(scenario())


def test_two_managers_can_join_concurrently(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first = await group.bootstrap()
            second, third = group.start(2, [1]), group.start(3, [1])
            membership = Voters(first)
            await asyncio.gather(membership.add_manager(second.address), membership.add_manager(third.address))
            await wait_caught_up(second)
            await wait_caught_up(third)
            assert sorted(third.peers) == [first.address, second.address]

    asyncio.run(scenario())


def test_a_dead_manager_is_removed(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            await third.close()
            await Voters(first).remove_manager(third.address)
            await Voters(first).remove_manager(third.address)
            assert list(first.peers) == [second.address]
            await until(second, lambda: list(second.peers) == [first.address])

    asyncio.run(scenario())


def test_connected_but_unresponsive_peer_does_not_count_toward_the_quorum(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            assert second._replica is not None
            second._replica.transport.setOnMessageReceivedCallback(lambda *_: None)
            async with asyncio.timeout(5.0):
                while first.active_peers != (third.address,):
                    await asyncio.sleep(TIMING.tick_period)
            assert first.peers[second.address]
            assert first.status is not None
            assert [(peer.connected, peer.recently_active) for peer in first.status.peers] == [
                (True, False),
                (True, True),
            ]
            with pytest.raises(FailedPrecondition, match="loss of quorum"):
                await Voters(first).remove_manager(third.address)
            assert sorted(first.peers) == [second.address, third.address]

    asyncio.run(scenario())


def test_follower_cannot_add_a_manager(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            _, second, _ = await group.start_three()
            group.start(4, [1, 2, 3])
            with pytest.raises(Unavailable):
                await Voters(second).add_manager("127.0.0.4")

    asyncio.run(scenario())


def test_leadership_is_transferred(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            await first.propose([RotateJoinTokens(worker_token="before")])
            await Voters(first).transfer_leadership(timeout=5.0)
            leader = await wait_for_leader(second, third)
            assert token(leader) == "before"
            await leader.propose([RotateJoinTokens(worker_token="after")])
            await wait_for_token(first, "after")

    asyncio.run(scenario())


def test_leader_transfers_leadership_before_its_removal(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            with pytest.raises(Unavailable, match="the new leader can remove it"):
                await Voters(first).remove_manager(first.address)
            leader = await wait_for_leader(second, third)
            await Voters(leader).remove_manager(first.address)
            assert first.address not in leader.peers

    asyncio.run(scenario())


def test_last_manager_cannot_be_removed(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            with pytest.raises(FailedPrecondition, match="last manager"):
                await Voters(store).remove_manager(store.address)

    asyncio.run(scenario())


def test_configuration_change_is_acknowledged_only_when_the_member_list_is_durable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A manager that acknowledged the change and is killed must not restart with the old members."""
    send = ManagerTransport.send
    seen: list[tuple[str, bool, bool]] = []

    def record_and_send(transport: ManagerTransport, node: StableNode, message: Any) -> bool:
        replica = transport._syncObj
        path = tmp_path / replica.own_id.partition(":")[0].rpartition(".")[2] / "members.json"
        changes = [(at, command) for command, at, _ in replica.journal[:] if is_conf_change(command)]
        # An earlier response may have waited for the disk meanwhile.
        if changes and message["type"] == "next_node_idx" and message["next_node_idx"] > changes[-1][0]:
            kind, changed = decode_conf_change(changes[-1][1])
            if message["success"] and changed != replica.own_id:
                seen.append((kind, changed in (read_members(path) or ()), changed in replica.peer_ids))
        return send(transport, node, message)

    monkeypatch.setattr(ManagerTransport, "send", record_and_send)

    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, _, third = await group.start_three()
            await Voters(first).remove_manager(third.address)

    asyncio.run(scenario())
    assert set(seen) == {("add", True, True), ("rem", False, False)}


@pytest.mark.parametrize("newcomer", [2, 9])
def test_manager_that_was_offline_follows_a_leader_that_it_does_not_know(tmp_path: Path, newcomer: int) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first = await group.bootstrap()
            second, offline = group.start(4, [1]), group.start(5, [1, 4])
            for store in (second, offline):
                await Voters(first).add_manager(store.address)
                await wait_caught_up(store)
            await offline.close()
            new = group.start(newcomer, [1, 4])
            await Voters(first).add_manager(new.address)
            await wait_caught_up(new)
            while not new.is_leader:
                leader = await wait_for_leader(first, second, new)
                if leader is not new:
                    await Voters(leader).transfer_leadership()
            await new.propose([RotateJoinTokens(worker_token="later")])
            restarted = group.start(5)
            await wait_for_token(restarted, "later")
            assert sorted(restarted.peers) == sorted([first.address, second.address, new.address])

    asyncio.run(scenario())

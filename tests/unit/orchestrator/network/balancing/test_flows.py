"""Flows to withdrawn endpoints, with an in-memory conntrack table."""

import asyncio
from collections.abc import Sequence

import pytest

from orchestrator.model.network import Endpoint, LoadBalancedService, NetworkConfiguration, Peer
from orchestrator.model.replacing import replace
from orchestrator.network.balancing import flow_table
from orchestrator.network.balancing.flow_rules import IDLE_TIMEOUT_S, PROTOCOL_TCP, UDP_REPLY_TIMEOUT_S, Flow, TcpState
from orchestrator.network.balancing.flow_table import FlowTable
from orchestrator.network.balancing.ingress_rules import endpoint_mark

OLD, NEW, LOST = "10.0.1.11", "10.0.1.12", "10.0.1.13"


class FakeConntrack:
    """A conntrack table that the test fills."""

    def __init__(self) -> None:
        self.entries: dict[bytes, Flow] = {}
        self.dumps = 0
        self.looked_up: list[bytes] = []

    def add(self, name: bytes, endpoint: str, state: TcpState, protocol: int = PROTOCOL_TCP) -> None:
        """Add an entry, whose id is its position."""
        has_reply = state not in (TcpState.NONE, TcpState.SYN_SENT)
        self.entries[name] = Flow(protocol, endpoint, state, has_reply, False, name, len(self.entries))

    def move(self, name: bytes, state: TcpState) -> None:
        """Change an entry's TCP state."""
        self.entries[name] = replace(self.entries[name], state=state)

    def flows(self, mark: int, mask: int) -> list[Flow]:
        """Return the entries that match the masked mark."""
        self.dumps += 1
        return [flow for flow in self.entries.values() if endpoint_mark(flow.endpoint) & mask == mark]

    def refresh(self, flows: Sequence[Flow]) -> list[Flow]:
        """Return the entries that have not been replaced."""
        self.looked_up += [flow.reply_tuple for flow in flows]
        return self._same(flows)

    def _same(self, flows: Sequence[Flow]) -> list[Flow]:
        present = [self.entries.get(flow.reply_tuple) for flow in flows]
        return [
            now
            for now, before in zip(present, flows, strict=True)
            if now is not None and now.conntrack_id == before.conntrack_id
        ]

    def delete(self, flows: Sequence[Flow]) -> None:
        """Delete the entries that have not been replaced."""
        for flow in self._same(flows):
            del self.entries[flow.reply_tuple]


def configuration(
    serving: Sequence[str], draining: Sequence[str] = (), terminating: Sequence[str] = ()
) -> NetworkConfiguration:
    def endpoints(addresses: Sequence[str]) -> tuple[Endpoint, ...]:
        return tuple(Endpoint(f"task-{address}", "web.1", "n1", address) for address in addresses)

    service = LoadBalancedService(
        "s", "web", (), endpoints(serving), endpoints(draining), terminating=endpoints(terminating)
    )
    return NetworkConfiguration(services=(service,))


SERVING = configuration([OLD, LOST])
WITHDRAWN = configuration([NEW, LOST], [OLD])


class Fixture:
    """A `FlowTable` that has applied `SERVING`, with its conntrack table and clock."""

    def __init__(self) -> None:
        self.now = 100.0
        self.tracking = FakeConntrack()
        self.table = FlowTable(self.tracking, lambda: self.now)
        self.sync(SERVING)
        self.tracking.dumps = 0

    def sync(self, desired: NetworkConfiguration) -> None:
        asyncio.run(self.table.sync(desired))

    def open(self, desired: NetworkConfiguration = WITHDRAWN) -> dict[str, int]:
        return dict(asyncio.run(self.table.count_open(desired)))


def test_open_connections_are_counted_by_task_until_they_end() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"a", OLD, TcpState.ESTABLISHED)
    fixture.tracking.add(b"b", OLD, TcpState.SYN_SENT)
    fixture.tracking.add(b"c", NEW, TcpState.ESTABLISHED)
    fixture.sync(WITHDRAWN)
    assert fixture.open() == {f"task-{OLD}": 2}
    fixture.tracking.move(b"a", TcpState.TIME_WAIT)
    fixture.tracking.move(b"b", TcpState.CLOSE)
    assert fixture.open() == {}
    assert sorted(fixture.tracking.entries) == [b"a", b"c"]


def test_table_is_dumped_once_per_withdrawal() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"a", OLD, TcpState.ESTABLISHED)
    fixture.sync(WITHDRAWN)
    for _ in range(5):
        fixture.open()
    fixture.sync(WITHDRAWN)
    fixture.sync(configuration([NEW, LOST], terminating=[OLD]))
    fixture.sync(configuration([NEW, LOST]))
    assert (fixture.tracking.dumps, fixture.tracking.entries) == (1, {})


def test_a_flow_that_is_reset_during_the_drain_is_deleted_when_its_task_stops() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"reset", OLD, TcpState.ESTABLISHED)
    fixture.tracking.add(b"open", OLD, TcpState.ESTABLISHED)
    fixture.sync(WITHDRAWN)
    fixture.tracking.move(b"reset", TcpState.CLOSE)
    fixture.sync(configuration([NEW, LOST], terminating=[OLD]))
    assert sorted(fixture.tracking.entries) == [b"open"]


def test_a_task_that_stops_without_a_drain_is_dumped_once() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"a", OLD, TcpState.ESTABLISHED)
    fixture.sync(configuration([NEW, LOST], terminating=[OLD]))
    fixture.sync(configuration([NEW, LOST]))
    assert (fixture.tracking.dumps, fixture.tracking.entries) == (1, {})


def test_old_flows_of_a_withdrawn_task_on_another_node_end_with_it() -> None:
    fixture, peers = Fixture(), (Peer("n1", "192.168.0.1"),)
    fixture.tracking.add(b"long ago", OLD, TcpState.TIME_WAIT)
    fixture.tracking.entries[b"long ago"] = replace(fixture.tracking.entries[b"long ago"], idle_s=IDLE_TIMEOUT_S)
    fixture.sync(replace(WITHDRAWN, peers=peers))
    fixture.sync(replace(configuration([NEW, LOST], terminating=[OLD]), peers=peers))
    assert (fixture.tracking.looked_up, sorted(fixture.tracking.entries)) == ([], [b"long ago"])
    fixture.sync(configuration([NEW, LOST]))
    assert fixture.tracking.entries == {}


def test_reused_address_is_dumped_again() -> None:
    fixture = Fixture()
    fixture.sync(WITHDRAWN)
    fixture.sync(SERVING)
    fixture.tracking.add(b"of the next task", OLD, TcpState.ESTABLISHED)
    fixture.sync(WITHDRAWN)
    assert fixture.open() == {f"task-{OLD}": 1}


def test_long_closed_flow_is_deleted_without_another_lookup() -> None:
    """A busy client leaves thousands in a minute, and the withdrawal is acknowledged only after this."""
    fixture = Fixture()
    fixture.tracking.add(b"open", OLD, TcpState.ESTABLISHED)
    fixture.tracking.add(b"long ago", OLD, TcpState.TIME_WAIT)
    fixture.tracking.entries[b"long ago"] = replace(fixture.tracking.entries[b"long ago"], idle_s=IDLE_TIMEOUT_S)
    fixture.sync(WITHDRAWN)
    assert (fixture.open(), fixture.tracking.looked_up) == ({f"task-{OLD}": 1}, [b"open"])
    assert sorted(fixture.tracking.entries) == [b"open"]


@pytest.mark.parametrize("desired", [configuration([NEW], [LOST]), configuration([NEW], terminating=[LOST])])
def test_long_closed_flow_stays_if_its_task_is_on_another_node(desired: NetworkConfiguration) -> None:
    """No engine would delete the entry here, so neither a withdrawal nor a connecting client waits for a deletion."""
    fixture = Fixture()
    fixture.tracking.add(b"long ago", LOST, TcpState.TIME_WAIT)
    fixture.tracking.entries[b"long ago"] = replace(fixture.tracking.entries[b"long ago"], idle_s=IDLE_TIMEOUT_S)
    fixture.sync(replace(desired, peers=(Peer("n1", "192.168.0.1"),)))
    assert fixture.tracking.looked_up == []
    assert sorted(fixture.tracking.entries) == [b"long ago"]


def test_no_dump_without_a_withdrawal() -> None:
    fixture = Fixture()
    fixture.sync(configuration([OLD, NEW, LOST]))
    assert fixture.tracking.dumps == 0


def test_entry_replaced_for_another_endpoint_is_neither_counted_nor_deleted() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"a", OLD, TcpState.ESTABLISHED)
    fixture.sync(WITHDRAWN)
    fixture.tracking.entries[b"a"] = replace(fixture.tracking.entries[b"a"], endpoint=NEW, conntrack_id=99)
    assert fixture.open() == {}
    assert fixture.tracking.entries[b"a"].endpoint == NEW


def test_pending_handshakes_to_an_unreachable_task_are_rebalanced() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"connecting", LOST, TcpState.SYN_SENT)
    fixture.tracking.add(b"connected", LOST, TcpState.ESTABLISHED)
    fixture.sync(configuration([OLD], terminating=[LOST]))
    assert sorted(fixture.tracking.entries) == [b"connected"]


def test_handshake_that_completes_during_the_wait_is_kept() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"connecting", LOST, TcpState.SYN_SENT)

    async def follow() -> None:
        asyncio.get_running_loop().call_later(0.01, fixture.tracking.move, b"connecting", TcpState.ESTABLISHED)
        await fixture.table.sync(configuration([OLD], terminating=[LOST]))

    asyncio.run(follow())
    assert sorted(fixture.tracking.entries) == [b"connecting"]


def test_only_a_client_that_is_connecting_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """A withdrawal is acknowledged only after this wait."""
    monkeypatch.setattr(flow_table, "SYN_ACK_TIMEOUT_S", 60.0)
    fixture = Fixture()
    fixture.tracking.add(b"reset", LOST, TcpState.CLOSE)
    fixture.tracking.add(b"datagram", LOST, TcpState.NONE, protocol=17)

    async def follow() -> None:
        async with asyncio.timeout(10):
            await fixture.table.sync(configuration([OLD], terminating=[LOST]))

    asyncio.run(follow())
    assert fixture.tracking.entries == {}


def test_no_flow_outlives_its_task() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"serving", NEW, TcpState.ESTABLISHED)
    fixture.tracking.add(b"idle", OLD, TcpState.ESTABLISHED)
    fixture.tracking.add(b"cut off", OLD, TcpState.LAST_ACK)
    fixture.tracking.add(b"answered", OLD, TcpState.TIME_WAIT)
    fixture.tracking.add(b"died by itself", LOST, TcpState.ESTABLISHED)
    fixture.sync(WITHDRAWN)
    fixture.sync(configuration([NEW, LOST], terminating=[OLD]))
    assert len(fixture.tracking.entries) == 5
    fixture.sync(configuration([NEW]))
    assert sorted(fixture.tracking.entries) == [b"serving"]


def test_flows_to_unknown_addresses_are_dumped_once_at_startup() -> None:
    tracking = FakeConntrack()
    table = FlowTable(tracking, lambda: 0.0)
    tracking.add(b"lost", LOST, TcpState.SYN_SENT)
    tracking.add(b"ended", LOST, TcpState.ESTABLISHED)
    tracking.add(b"old", OLD, TcpState.ESTABLISHED)
    tracking.add(b"new", NEW, TcpState.SYN_SENT)
    asyncio.run(table.sync(configuration([NEW], [OLD])))
    assert sorted(tracking.entries) == [b"new", b"old"]
    assert dict(asyncio.run(table.count_open(configuration([NEW], [OLD])))) == {f"task-{OLD}": 1}
    assert tracking.dumps == 1


def test_unreplied_datagram_delays_its_task_temporarily() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"u", OLD, TcpState.NONE, protocol=17)
    fixture.sync(WITHDRAWN)
    assert fixture.open() == {f"task-{OLD}": 1}
    fixture.now += UDP_REPLY_TIMEOUT_S
    assert fixture.open() == {}
    assert fixture.tracking.entries == {}

"""Flows to withdrawn endpoints, over a tracking table in memory."""

import asyncio
from collections.abc import Sequence

import pytest

from orchestrator.model.network import BalancedService, Endpoint, NetworkConfiguration, Peer
from orchestrator.model.replacing import replace
from orchestrator.network.balancing import conntrack
from orchestrator.network.balancing.conntrack import FlowTable
from orchestrator.network.balancing.flow_rules import PROTOCOL_TCP, SILENCE_S, UDP_ANSWER_WAIT_S, Flow, TcpState
from orchestrator.network.balancing.ingress_rules import endpoint_mark

OLD, NEW, LOST = "10.0.1.11", "10.0.1.12", "10.0.1.13"


class FakeTracking:
    """A tracking table that the test fills."""

    def __init__(self) -> None:
        self.entries: dict[bytes, Flow] = {}
        self.dumps = 0
        self.looked_up: list[bytes] = []

    def add(self, name: bytes, endpoint: str, state: TcpState, protocol: int = PROTOCOL_TCP) -> None:
        """An entry; the kernel's id is its number."""
        answered = state not in (TcpState.NONE, TcpState.SYN_SENT)
        self.entries[name] = Flow(protocol, endpoint, state, answered, False, name, len(self.entries))

    def move(self, name: bytes, state: TcpState) -> None:
        """The connection goes on."""
        self.entries[name] = replace(self.entries[name], state=state)

    def flows(self, mark: int, mask: int) -> list[Flow]:
        """Entries under the mask."""
        self.dumps += 1
        return [flow for flow in self.entries.values() if endpoint_mark(flow.endpoint) & mask == mark]

    def refresh(self, flows: Sequence[Flow]) -> list[Flow]:
        """Those that are still the same."""
        self.looked_up += [flow.reply_tuple for flow in flows]
        return self._same(flows)

    def _same(self, flows: Sequence[Flow]) -> list[Flow]:
        present = [self.entries.get(flow.reply_tuple) for flow in flows]
        return [
            now
            for now, before in zip(present, flows, strict=True)
            if now is not None and now.identity == before.identity
        ]

    def forget(self, flows: Sequence[Flow]) -> None:
        """Delete those that are still the same."""
        for flow in self._same(flows):
            del self.entries[flow.reply_tuple]


def configuration(
    serving: Sequence[str], draining: Sequence[str] = (), lingering: Sequence[str] = ()
) -> NetworkConfiguration:
    def endpoints(addresses: Sequence[str]) -> tuple[Endpoint, ...]:
        return tuple(Endpoint(f"task-{address}", "web.1", "n1", address) for address in addresses)

    service = BalancedService("s", "web", (), endpoints(serving), endpoints(draining), lingering=endpoints(lingering))
    return NetworkConfiguration(services=(service,))


SERVING = configuration([OLD, LOST])
WITHDRAWN = configuration([NEW, LOST], [OLD])


class Fixture:
    """A flow table that has followed `SERVING`, its tracking table and its clock."""

    def __init__(self) -> None:
        self.now = 100.0
        self.tracking = FakeTracking()
        self.table = FlowTable(self.tracking, lambda: self.now)
        self.follow(SERVING)
        self.tracking.dumps = 0

    def follow(self, wanted: NetworkConfiguration) -> None:
        asyncio.run(self.table.follow(wanted))

    def open(self, wanted: NetworkConfiguration = WITHDRAWN) -> dict[str, int]:
        return dict(asyncio.run(self.table.open(wanted)))


def test_open_connections_are_counted_by_task_until_they_end() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"a", OLD, TcpState.ESTABLISHED)
    fixture.tracking.add(b"b", OLD, TcpState.SYN_SENT)
    fixture.tracking.add(b"c", NEW, TcpState.ESTABLISHED)
    fixture.follow(WITHDRAWN)
    assert fixture.open() == {f"task-{OLD}": 2}
    fixture.tracking.move(b"a", TcpState.TIME_WAIT)
    fixture.tracking.move(b"b", TcpState.CLOSE)
    assert fixture.open() == {}
    assert sorted(fixture.tracking.entries) == [b"a", b"c"]


def test_the_table_is_walked_once_per_withdrawal() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"a", OLD, TcpState.ESTABLISHED)
    fixture.follow(WITHDRAWN)
    for _ in range(5):
        fixture.open()
    fixture.follow(WITHDRAWN)
    fixture.follow(configuration([NEW, LOST], lingering=[OLD]))
    fixture.follow(configuration([NEW, LOST]))
    assert (fixture.tracking.dumps, fixture.tracking.entries) == (1, {})


def test_a_flow_that_is_reset_during_the_drain_is_deleted_when_its_task_stops() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"reset", OLD, TcpState.ESTABLISHED)
    fixture.tracking.add(b"open", OLD, TcpState.ESTABLISHED)
    fixture.follow(WITHDRAWN)
    fixture.tracking.move(b"reset", TcpState.CLOSE)
    fixture.follow(configuration([NEW, LOST], lingering=[OLD]))
    assert sorted(fixture.tracking.entries) == [b"open"]


def test_old_flows_of_a_withdrawn_task_on_another_node_end_with_it() -> None:
    fixture, peers = Fixture(), (Peer("n1", "192.168.0.1"),)
    fixture.tracking.add(b"long ago", OLD, TcpState.TIME_WAIT)
    fixture.tracking.entries[b"long ago"] = replace(fixture.tracking.entries[b"long ago"], silent_for=SILENCE_S)
    fixture.follow(replace(WITHDRAWN, peers=peers))
    fixture.follow(replace(configuration([NEW, LOST], lingering=[OLD]), peers=peers))
    assert (fixture.tracking.looked_up, sorted(fixture.tracking.entries)) == ([], [b"long ago"])
    fixture.follow(configuration([NEW, LOST]))
    assert fixture.tracking.entries == {}


def test_an_address_that_serves_again_is_listed_again() -> None:
    fixture = Fixture()
    fixture.follow(WITHDRAWN)
    fixture.follow(SERVING)
    fixture.tracking.add(b"of the next task", OLD, TcpState.ESTABLISHED)
    fixture.follow(WITHDRAWN)
    assert fixture.open() == {f"task-{OLD}": 1}


def test_what_has_long_ended_is_deleted_without_another_look() -> None:
    """A busy client leaves thousands in a minute, and the withdrawal is acknowledged only after this."""
    fixture = Fixture()
    fixture.tracking.add(b"open", OLD, TcpState.ESTABLISHED)
    fixture.tracking.add(b"long ago", OLD, TcpState.TIME_WAIT)
    fixture.tracking.entries[b"long ago"] = replace(fixture.tracking.entries[b"long ago"], silent_for=SILENCE_S)
    fixture.follow(WITHDRAWN)
    assert fixture.tracking.looked_up == [b"open"]
    assert sorted(fixture.tracking.entries) == [b"open"]


@pytest.mark.parametrize("wanted", [configuration([NEW], [LOST]), configuration([NEW], lingering=[LOST])])
def test_what_has_long_ended_stays_when_its_task_is_on_another_node(wanted: NetworkConfiguration) -> None:
    """No engine would delete it there. So neither a withdrawal nor a client that is connecting waits for that."""
    fixture = Fixture()
    fixture.tracking.add(b"long ago", LOST, TcpState.TIME_WAIT)
    fixture.tracking.entries[b"long ago"] = replace(fixture.tracking.entries[b"long ago"], silent_for=SILENCE_S)
    fixture.follow(replace(wanted, peers=(Peer("n1", "192.168.0.1"),)))
    assert fixture.tracking.looked_up == []
    assert sorted(fixture.tracking.entries) == [b"long ago"]


def test_nothing_is_walked_when_nothing_was_withdrawn() -> None:
    fixture = Fixture()
    fixture.follow(configuration([OLD, NEW, LOST]))
    assert fixture.tracking.dumps == 0


def test_an_entry_reborn_for_another_endpoint_is_not_counted_and_not_deleted() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"a", OLD, TcpState.ESTABLISHED)
    fixture.follow(WITHDRAWN)
    fixture.tracking.entries[b"a"] = replace(fixture.tracking.entries[b"a"], endpoint=NEW, identity=99)
    assert fixture.open() == {}
    assert fixture.tracking.entries[b"a"].endpoint == NEW


def test_clients_still_connecting_to_a_task_not_heard_of_are_balanced_afresh() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"connecting", LOST, TcpState.SYN_SENT)
    fixture.tracking.add(b"connected", LOST, TcpState.ESTABLISHED)
    fixture.follow(configuration([OLD], lingering=[LOST]))
    assert sorted(fixture.tracking.entries) == [b"connected"]


def test_a_client_that_is_answered_at_that_moment_stays_connected() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"connecting", LOST, TcpState.SYN_SENT)

    async def follow() -> None:
        asyncio.get_running_loop().call_later(0.01, fixture.tracking.move, b"connecting", TcpState.ESTABLISHED)
        await fixture.table.follow(configuration([OLD], lingering=[LOST]))

    asyncio.run(follow())
    assert sorted(fixture.tracking.entries) == [b"connecting"]


def test_only_a_client_that_is_connecting_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """A withdrawal is acknowledged only after this."""
    monkeypatch.setattr(conntrack, "ANSWER_S", 60.0)
    fixture = Fixture()
    fixture.tracking.add(b"reset", LOST, TcpState.CLOSE)
    fixture.tracking.add(b"datagram", LOST, TcpState.NONE, protocol=17)

    async def follow() -> None:
        async with asyncio.timeout(10):
            await fixture.table.follow(configuration([OLD], lingering=[LOST]))

    asyncio.run(follow())
    assert fixture.tracking.entries == {}


def test_no_flow_outlives_its_task() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"serving", NEW, TcpState.ESTABLISHED)
    fixture.tracking.add(b"idle", OLD, TcpState.ESTABLISHED)
    fixture.tracking.add(b"cut off", OLD, TcpState.LAST_ACK)
    fixture.tracking.add(b"answered", OLD, TcpState.TIME_WAIT)
    fixture.tracking.add(b"died by itself", LOST, TcpState.ESTABLISHED)
    fixture.follow(WITHDRAWN)
    fixture.follow(configuration([NEW, LOST], lingering=[OLD]))
    assert len(fixture.tracking.entries) == 5
    fixture.follow(configuration([NEW]))
    assert sorted(fixture.tracking.entries) == [b"serving"]


def test_after_a_start_flows_to_unknown_addresses_are_looked_for_once() -> None:
    tracking = FakeTracking()
    table = FlowTable(tracking, lambda: 0.0)
    tracking.add(b"lost", LOST, TcpState.SYN_SENT)
    tracking.add(b"ended", LOST, TcpState.ESTABLISHED)
    tracking.add(b"old", OLD, TcpState.ESTABLISHED)
    tracking.add(b"new", NEW, TcpState.SYN_SENT)
    asyncio.run(table.follow(configuration([NEW], [OLD])))
    assert sorted(tracking.entries) == [b"new", b"old"]
    assert dict(asyncio.run(table.open(configuration([NEW], [OLD])))) == {f"task-{OLD}": 1}
    assert tracking.dumps == 1


def test_an_unanswered_datagram_holds_its_task_for_a_while() -> None:
    fixture = Fixture()
    fixture.tracking.add(b"u", OLD, TcpState.NONE, protocol=17)
    fixture.follow(WITHDRAWN)
    assert fixture.open() == {f"task-{OLD}": 1}
    fixture.now += UDP_ANSWER_WAIT_S
    assert fixture.open() == {}
    assert fixture.tracking.entries == {}

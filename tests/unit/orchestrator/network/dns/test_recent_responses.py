"""How long clients that resolved a withdrawn task's address may still use it."""

import time

import pytest

from orchestrator import clock
from orchestrator.model.dns_records import DNS_CACHE_WAIT_S, DnsZone, TaskRecords
from orchestrator.model.network import NetworkConfiguration
from orchestrator.network.dns.dns_rules import RecentResponses
from tests.unit.orchestrator.network.dns.name_server import Rig, run

WEB = "10.0.1.5"
TASKS = (WEB, "10.0.1.6")
"""The tasks of the rig's service `web`."""
LONG_AFTER = 1000.0


def names(*, is_withdrawn: bool) -> tuple[DnsZone, ...]:
    return (DnsZone("net1", "webnet", tasks=(TaskRecords("web.1.task", WEB, is_withdrawn=is_withdrawn),)),)


def test_address_is_in_use_until_the_last_response_expires() -> None:
    recent = RecentResponses(0.0)
    recent.record(TASKS, LONG_AFTER)
    recent.set_zones(names(is_withdrawn=True), LONG_AFTER + 1.0)
    assert recent.may_be_in_use(WEB, LONG_AFTER + DNS_CACHE_WAIT_S - 0.1)
    assert not recent.may_be_in_use(WEB, LONG_AFTER + DNS_CACHE_WAIT_S)


def test_address_is_not_in_use_without_a_recent_query() -> None:
    recent = RecentResponses(0.0)
    recent.record((WEB,), 10.0)
    recent.set_zones(names(is_withdrawn=False), 11.0)
    recent.set_zones(names(is_withdrawn=True), LONG_AFTER)
    assert not recent.may_be_in_use(WEB, LONG_AFTER)


def test_address_is_assumed_in_use_after_a_restart() -> None:
    recent = RecentResponses(LONG_AFTER)
    recent.set_zones(names(is_withdrawn=True), LONG_AFTER + 0.1)
    assert recent.may_be_in_use(WEB, LONG_AFTER + DNS_CACHE_WAIT_S - 0.1)
    assert not recent.may_be_in_use(WEB, LONG_AFTER + DNS_CACHE_WAIT_S)


def test_unchanged_names_do_not_extend_the_wait() -> None:
    recent = RecentResponses(0.0)
    recent.record((WEB,), LONG_AFTER)
    for later in (0.1, 2.0):
        recent.set_zones(names(is_withdrawn=True), LONG_AFTER + later)
    assert not recent.may_be_in_use(WEB, LONG_AFTER + DNS_CACHE_WAIT_S)


def test_reused_address_is_tracked_again() -> None:
    recent = RecentResponses(0.0)
    recent.set_zones(names(is_withdrawn=True), LONG_AFTER)
    recent.set_zones(names(is_withdrawn=False), LONG_AFTER)
    recent.record((WEB,), LONG_AFTER)
    recent.set_zones(names(is_withdrawn=True), LONG_AFTER)
    assert recent.may_be_in_use(WEB, LONG_AFTER)


@pytest.mark.integration
def test_server_records_the_addresses_that_it_returns(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(rig: Rig) -> None:
        monkeypatch.setattr(clock, "monotonic", lambda: time.monotonic() + LONG_AFTER)
        await rig.udp("web.1.task")
        await rig.tcp("web")  # its virtual address
        leaving = tuple(TaskRecords(f"web.{n}.task", address, is_withdrawn=True) for n, address in enumerate(TASKS))
        await rig.server.apply(NetworkConfiguration(2, dns_zones=(DnsZone("net1", "webnet", tasks=leaving),)))
        assert [rig.server.is_recently_resolved((address,)) for address in TASKS] == [False, True]

    run(test)

"""Queries that the DNS server forwards to upstream resolvers."""

import asyncio
import socket

import dns.rcode
import pytest

from tests.unit.orchestrator.network.dns.name_server import (
    CONFINED,
    INNER_GATEWAY,
    RESOLVER,
    UNRESPONSIVE,
    Rig,
    Upstream,
    addresses,
    run,
)

pytestmark = pytest.mark.integration


def test_query_is_forwarded_over_the_same_transport() -> None:
    async def test(rig: Rig) -> None:
        assert addresses(await rig.udp("example.com")) == ["192.0.2.1"]
        assert addresses(await rig.tcp("example.org")) == ["192.0.2.1"]
        assert rig.upstream.queries == ["example.com.", "example.org."]

    run(test)


def test_task_nameservers_are_used_for_forwarding() -> None:
    async def test(rig: Rig) -> None:
        rig.server._forwarder._resolvers = tuple
        assert (await rig.udp("example.com")).rcode() == dns.rcode.SERVFAIL
        assert addresses(await rig.udp("example.com", source="127.0.0.2")) == ["192.0.2.1"]

    run(test)


@pytest.mark.parametrize("invalid", ["a..b", "x" * 64, "nul\0"])
def test_invalid_resolver_address_is_skipped(invalid: str) -> None:
    async def test(rig: Rig) -> None:
        rig.server._forwarder._resolvers = lambda: (invalid, RESOLVER)
        assert addresses(await rig.udp("example.com")) == ["192.0.2.1"]
        assert addresses(await rig.tcp("example.com")) == ["192.0.2.1"]

    run(test)


@pytest.mark.parametrize("code", [None, dns.rcode.SERVFAIL, dns.rcode.REFUSED])
def test_upstream_failure_is_returned_in_time(code: dns.rcode.Rcode | None) -> None:
    async def test(rig: Rig) -> None:
        reply = await rig.udp("example.com")
        assert reply.rcode() == (dns.rcode.SERVFAIL if code is None else code)

    run(test, Upstream(code))


def test_upstream_nxdomain_is_returned() -> None:
    async def test(rig: Rig) -> None:
        assert (await rig.udp("example.com")).rcode() == dns.rcode.NXDOMAIN

    run(test, Upstream(dns.rcode.NXDOMAIN))


def test_dead_upstream_does_not_delay_cluster_names() -> None:
    async def test(rig: Rig) -> None:
        upstream = [asyncio.create_task(rig.udp(f"{number}.example.com")) for number in range(4)]
        await asyncio.sleep(0)
        assert addresses(await rig.udp("web")) == ["10.0.1.100"]
        replies = await asyncio.gather(*upstream)
        assert {reply.rcode() for reply in replies} == {dns.rcode.SERVFAIL}
        # No more than the limit were forwarded; the others failed immediately.
        assert len(rig.upstream.queries) <= 2

    run(test, Upstream(None), MAX_PENDING=2)


def test_pending_queries_of_one_client_do_not_starve_another() -> None:
    async def test(rig: Rig) -> None:
        rig.server._forwarder._resolvers = lambda: (UNRESPONSIVE,)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as unresponsive:
            unresponsive.bind((UNRESPONSIVE, rig.port))
            pending = [asyncio.create_task(rig.udp(f"{number}.example.com")) for number in range(8)]
            await asyncio.sleep(0)
            # This client's own nameserver responds.
            assert addresses(await rig.udp("example.com", source="127.0.0.2")) == ["192.0.2.1"]
            assert {reply.rcode() for reply in await asyncio.gather(*pending)} == {dns.rcode.SERVFAIL}

    run(test, MAX_PENDING=4)


def test_queries_from_internal_networks_are_not_forwarded() -> None:
    async def test(rig: Rig) -> None:
        for source in (CONFINED, ""):
            assert addresses(await rig.udp("vault", source=source, at=INNER_GATEWAY)) == ["10.0.2.100"]
            reply = await rig.udp("secret.example.com", source=source, at=INNER_GATEWAY)
            assert (reply.rcode(), reply.answer) == (dns.rcode.SERVFAIL, [])
        assert (await rig.tcp("secret.example.com", at=INNER_GATEWAY)).rcode() == dns.rcode.SERVFAIL
        assert rig.upstream.queries == []

    run(test)

"""What the name server asks others."""

import asyncio
import socket

import dns.rcode
import pytest

from tests.unit.network.names.name_server import CONFINED, INNER_GATEWAY, RESOLVER, SILENT, Outside, Rig, addresses, run


def test_the_outside_is_asked_over_the_same_transport() -> None:
    async def test(rig: Rig) -> None:
        assert addresses(await rig.udp("example.com")) == ["192.0.2.1"]
        assert addresses(await rig.tcp("example.org")) == ["192.0.2.1"]
        assert rig.outside.asked == ["example.com.", "example.org."]

    run(test)


def test_a_task_with_nameservers_of_its_own_has_them_asked() -> None:
    async def test(rig: Rig) -> None:
        rig.server._forwarder._resolvers = tuple
        assert (await rig.udp("example.com")).rcode() == dns.rcode.SERVFAIL
        assert addresses(await rig.udp("example.com", source="127.0.0.2")) == ["192.0.2.1"]

    run(test)


@pytest.mark.parametrize("nonsense", ["a..b", "x" * 64, "nul\0"])
def test_a_resolver_that_is_no_address_is_passed_over(nonsense: str) -> None:
    async def test(rig: Rig) -> None:
        rig.server._forwarder._resolvers = lambda: (nonsense, RESOLVER)
        assert addresses(await rig.udp("example.com")) == ["192.0.2.1"]
        assert addresses(await rig.tcp("example.com")) == ["192.0.2.1"]

    run(test)


@pytest.mark.parametrize("code", [None, dns.rcode.SERVFAIL, dns.rcode.REFUSED])
def test_an_outside_that_does_not_know_is_a_failure_in_time(code: dns.rcode.Rcode | None) -> None:
    async def test(rig: Rig) -> None:
        reply = await rig.udp("example.com")
        assert reply.rcode() == (dns.rcode.SERVFAIL if code is None else code)

    run(test, Outside(code))


def test_a_name_the_outside_denies_does_not_exist() -> None:
    async def test(rig: Rig) -> None:
        assert (await rig.udp("example.com")).rcode() == dns.rcode.NXDOMAIN

    run(test, Outside(dns.rcode.NXDOMAIN))


def test_a_dead_outside_delays_nobody_else() -> None:
    async def test(rig: Rig) -> None:
        outside = [asyncio.create_task(rig.udp(f"{number}.example.com")) for number in range(4)]
        await asyncio.sleep(0)
        assert addresses(await rig.udp("web")) == ["10.0.1.100"]
        replies = await asyncio.gather(*outside)
        assert {reply.rcode() for reply in replies} == {dns.rcode.SERVFAIL}
        # No more than the limit went out; the others were refused at once.
        assert len(rig.outside.asked) <= 2

    run(test, Outside(None), MAX_UNDER_WAY=2)


def test_what_one_asks_in_vain_takes_no_room_of_anothers() -> None:
    async def test(rig: Rig) -> None:
        rig.server._forwarder._resolvers = lambda: (SILENT,)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
            silent.bind((SILENT, rig.port))
            in_vain = [asyncio.create_task(rig.udp(f"{number}.example.com")) for number in range(8)]
            await asyncio.sleep(0)
            # Its own nameserver answers.
            assert addresses(await rig.udp("example.com", source="127.0.0.2")) == ["192.0.2.1"]
            assert {reply.rcode() for reply in await asyncio.gather(*in_vain)} == {dns.rcode.SERVFAIL}

    run(test, MAX_UNDER_WAY=4)


def test_what_is_confined_to_internal_networks_learns_nothing_of_the_outside() -> None:
    async def test(rig: Rig) -> None:
        for source in (CONFINED, ""):
            assert addresses(await rig.udp("vault", source=source, at=INNER_GATEWAY)) == ["10.0.2.100"]
            reply = await rig.udp("secret.example.com", source=source, at=INNER_GATEWAY)
            assert (reply.rcode(), reply.answer) == (dns.rcode.SERVFAIL, [])
        assert (await rig.tcp("secret.example.com", at=INNER_GATEWAY)).rcode() == dns.rcode.SERVFAIL
        assert rig.outside.asked == []

    run(test)

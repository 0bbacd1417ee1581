"""Forwarding to a leader that responds, dies, hangs or is deposed, over real TLS on 127.0.0.x."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from types import SimpleNamespace

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from orchestrator import clock
from orchestrator.manager import forwarding
from orchestrator.manager.forwarding import Forwarder, LeaderTracker
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import ClusterError, LostLeadership, NoLeader
from orchestrator.model.node import NodeRole
from orchestrator.pki import authority
from orchestrator.state import objects
from tests.fakes.memory_store import MemoryStore
from tests.support.reserved_port import reserved_port
from tests.support.until import until

CLUSTER = authority.bootstrap_cluster("c1", ClusterSpec(), clock.now())
OWN = authority.issue(CLUSTER, "m1", NodeRole.MANAGER, clock.now())
RESPONSE_TIMEOUT_S = 5.0


class FollowerStore(MemoryStore):
    """A follower's store whose leader the test sets."""

    leader: str | None = None
    leader_reads = 0
    """The number of reads of `leader_address`."""

    @property
    def leader_address(self) -> str | None:
        self.leader_reads += 1
        return self.leader

    def follow(self, leader: str | None) -> None:
        self.leader = leader
        self._notify()


class UnsteadyStore(FollowerStore):
    """A store that leads at first. Its first `failures` calls of `read_barrier` fail, and make another manager lead."""

    leader = "127.0.0.1"
    failures = 1
    tries = 0

    async def read_barrier(self) -> None:
        self.tries += 1
        if self.tries <= self.failures:
            self._is_leader = False
            self.follow("127.0.0.2")
            raise NoLeader


class Rig:
    """A forwarding follower, and leaders on separate addresses."""

    def __init__(self, http: TestClient[web.Request, web.Application], store: FollowerStore, port: int) -> None:
        self.http = http
        self.store = store
        self._port = port
        self.requests: list[str] = []
        self.silent: set[str] = set()
        self.fatal: set[str] = set()
        self._runners: list[web.AppRunner] = []

    async def lead(self, address: str) -> None:
        """Start a manager at this address that responds with its address.

        It hangs while the address is in `silent`, and aborts the connection for the methods in `fatal`.
        """

        async def reply(request: web.Request) -> web.StreamResponse:
            self.requests.append(address)
            if request.method in self.fatal and request.transport is not None:
                request.transport.abort()
            while address in self.silent:
                await asyncio.sleep(0.01)
            return web.Response(text=address)

        application = web.Application()
        application.router.add_route("*", "/api/{path:.*}", reply)
        runner = web.AppRunner(application, shutdown_timeout=0.1)
        await runner.setup()
        await web.TCPSite(runner, address, self._port, ssl_context=authority.server_context(OWN)).start()
        self._runners.append(runner)

    async def call(self, method: str = "GET") -> tuple[int, str]:
        """Return the status and text, which must arrive within the promised time."""
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            reply = await self.http.request(method, "/services")
            return reply.status, await reply.text()

    async def close(self) -> None:
        self.silent.clear()
        for runner in self._runners:
            await runner.cleanup()


@contextlib.asynccontextmanager
async def rig(monkeypatch: pytest.MonkeyPatch, port: int) -> AsyncIterator[Rig]:
    monkeypatch.setattr(objects, "MANAGEMENT_PORT", port)
    store = FollowerStore()
    leaders = LeaderTracker(store)
    tls = authority.client_context(OWN)
    forwarder = Forwarder(leaders, lambda: tls)

    async def forward(request: web.Request) -> web.StreamResponse:
        try:
            return await forwarder.forward(request)
        except ClusterError as error:
            return web.Response(status=500, text=type(error).__name__)

    application = web.Application()
    application.router.add_route("*", "/{path:.*}", forward)
    async with TestClient(TestServer(application)) as http:
        made = Rig(http, store, port)
        try:
            yield made
        finally:
            await made.close()
            await forwarder.close()
            leaders.close()


def run(monkeypatch: pytest.MonkeyPatch, scenario: Callable[[Rig], Awaitable[None]]) -> None:
    async def run_it() -> None:
        with reserved_port() as port:
            async with rig(monkeypatch, port) as made:
                await scenario(made)

    asyncio.run(asyncio.wait_for(run_it(), 20.0))


@pytest.mark.integration
def test_a_request_is_forwarded_to_the_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(rig: Rig) -> None:
        await rig.lead("127.0.0.2")
        rig.store.follow("127.0.0.2")
        assert await rig.call("POST") == (200, "127.0.0.2")

    run(monkeypatch, scenario)


@pytest.mark.integration
def test_a_request_waits_a_bounded_time_for_an_election(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(rig: Rig) -> None:
        await rig.lead("127.0.0.2")
        waiting = asyncio.create_task(rig.call("POST"))
        await until(lambda: rig.store.leader_reads)
        rig.store.follow("127.0.0.2")
        assert await waiting == (200, "127.0.0.2")
        rig.store.follow(None)
        assert await rig.call() == (500, NoLeader.__name__)
        began = clock.monotonic()
        assert await rig.call("POST") == (500, NoLeader.__name__)
        assert clock.monotonic() - began < forwarding.ELECTION_WAIT_S / 2

    run(monkeypatch, scenario)


def test_the_election_wait_starts_when_the_leader_is_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        store = FollowerStore()
        leaders = LeaderTracker(store)
        store.follow("127.0.0.2")
        await asyncio.sleep(0)
        monkeypatch.setattr(forwarding, "clock", SimpleNamespace(monotonic=lambda: clock.monotonic() + 3600.0))
        store.follow(None)
        await asyncio.sleep(0)
        waiting = asyncio.create_task(leaders.wait())
        await asyncio.sleep(0.01)
        store.follow("127.0.0.3")
        assert await waiting == "127.0.0.3"

    asyncio.run(scenario())


def test_a_leader_that_is_deposed_while_it_catches_up_knows_its_successor() -> None:
    async def scenario() -> None:
        store = UnsteadyStore()
        assert not await LeaderTracker(store).read_barrier()
        assert (store.leader, store.tries) == ("127.0.0.2", 1)

    asyncio.run(scenario())


def test_a_follower_read_catches_up_with_the_successor() -> None:
    async def scenario() -> None:
        store = UnsteadyStore()
        assert not await LeaderTracker(store).read_barrier(follower_reads=True)
        assert store.tries == 2

    asyncio.run(scenario())


def test_catching_up_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forwarding, "FIND_LEADER_TIMEOUT_S", 0.2)

    async def scenario() -> None:
        store = UnsteadyStore()
        store.failures = 1000
        with pytest.raises(NoLeader):
            await LeaderTracker(store).read_barrier(follower_reads=True)
        assert store.tries > 1

    asyncio.run(scenario())


@pytest.mark.integration
def test_a_read_is_retried_on_the_successor_of_a_silent_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(rig: Rig) -> None:
        await rig.lead("127.0.0.2")
        await rig.lead("127.0.0.3")
        rig.silent.add("127.0.0.2")
        rig.store.follow("127.0.0.2")
        waiting = asyncio.create_task(rig.call())
        await until(lambda: rig.requests)
        rig.store.follow("127.0.0.3")
        assert await waiting == (200, "127.0.0.3")

    run(monkeypatch, scenario)


@pytest.mark.integration
def test_a_write_a_silent_leader_may_have_begun_is_not_sent_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forwarding, "WRITE_OUTCOME_TIMEOUT_S", 0.2)

    async def scenario(rig: Rig) -> None:
        await rig.lead("127.0.0.2")
        await rig.lead("127.0.0.3")
        rig.silent.add("127.0.0.2")
        rig.store.follow("127.0.0.2")
        waiting = asyncio.create_task(rig.call("POST"))
        await until(lambda: rig.requests)
        rig.store.follow("127.0.0.3")
        assert await waiting == (500, LostLeadership.__name__)
        assert rig.requests == ["127.0.0.2"]

    run(monkeypatch, scenario)


@pytest.mark.integration
def test_a_deposed_leader_can_still_return_the_outcome_of_a_write(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(rig: Rig) -> None:
        await rig.lead("127.0.0.2")
        await rig.lead("127.0.0.3")
        rig.silent.add("127.0.0.2")
        rig.store.follow("127.0.0.2")
        waiting = asyncio.create_task(rig.call("POST"))
        await until(lambda: rig.requests)
        rig.store.follow("127.0.0.3")
        rig.silent.clear()
        assert await waiting == (200, "127.0.0.2")

    run(monkeypatch, scenario)


@pytest.mark.integration
def test_an_unsent_write_is_retried_on_the_successor(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(rig: Rig) -> None:
        await rig.lead("127.0.0.3")
        rig.store.follow("127.0.0.2")
        waiting = asyncio.create_task(rig.call("POST"))
        # The leader is read before the request, during it, and after the connection was refused.
        await until(lambda: rig.store.leader_reads >= 4)
        rig.store.follow("127.0.0.3")
        assert await waiting == (200, "127.0.0.3")

    run(monkeypatch, scenario)


@pytest.mark.integration
def test_a_request_fails_if_a_dead_leader_has_no_successor(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(rig: Rig) -> None:
        rig.store.follow("127.0.0.2")
        assert await rig.call("POST") == (500, NoLeader.__name__)

    run(monkeypatch, scenario)


@pytest.mark.integration
def test_a_truncated_response_is_an_error_for_the_client(monkeypatch: pytest.MonkeyPatch) -> None:

    async def scenario(rig: Rig) -> None:
        async def half(request: web.Request) -> web.StreamResponse:
            response = web.StreamResponse()
            await response.prepare(request)
            await response.write(b"[half")
            await asyncio.Event().wait()
            return response

        application = web.Application()
        application.router.add_route("*", "/api/{path:.*}", half)
        runner = web.AppRunner(application, shutdown_timeout=0.1)
        await runner.setup()
        tls = authority.server_context(OWN)
        await web.TCPSite(runner, "127.0.0.4", rig._port, ssl_context=tls).start()
        rig._runners.append(runner)
        rig.store.follow("127.0.0.4")
        reply = await rig.http.get("/services")
        assert await reply.content.readany() == b"[half"
        rig.store.follow(None)
        with pytest.raises(aiohttp.ClientError):
            await reply.read()

    run(monkeypatch, scenario)


@pytest.mark.integration
@pytest.mark.parametrize("method", ["DELETE", "POST"])
def test_a_write_is_not_retried_when_the_connection_breaks(method: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Retrying a removal that succeeded would return "not found"."""

    async def scenario(made: Rig) -> None:
        await made.lead("127.0.0.1")
        made.store.follow("127.0.0.1")
        # This request opens a keep-alive connection to the leader.
        assert await made.call() == (200, "127.0.0.1")
        made.fatal.add(method)
        assert await made.call(method) == (500, "LostLeadership")
        assert len(made.requests) == 2

    run(monkeypatch, scenario)

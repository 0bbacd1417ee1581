"""A joining node downloads the root certificate; every connection stays on 127.0.0.1."""

import asyncio

import pytest
from aiohttp import web

from orchestrator import clock, identity
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import InvalidArgument, Unavailable
from orchestrator.model.node import NodeRole
from orchestrator.node import joining
from orchestrator.pki import authority

CLUSTER = authority.bootstrap_cluster("cluster-a", ClusterSpec(), clock.now())
MANAGER = authority.issue(CLUSTER, "node-m", NodeRole.MANAGER, clock.now())
OTHER = authority.bootstrap_cluster("cluster-b", ClusterSpec(), clock.now())


def download(ca_pem: str, token: str) -> str:
    """Fetch the root from a manager that serves `ca_pem`."""

    async def serve_and_fetch() -> str:
        application = web.Application()

        async def serve_ca(_: web.Request) -> web.StreamResponse:
            return web.Response(text=ca_pem)

        application.router.add_get("/ca", serve_ca)
        runner = web.AppRunner(application)
        await runner.setup()
        site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=authority.server_context(MANAGER))
        await site.start()
        host, port = runner.addresses[0]
        try:
            return await joining.download_root_ca(["127.0.0.1:1", f"{host}:{port}"], token, 5.0)
        finally:
            await runner.cleanup()

    return asyncio.run(serve_and_fetch())


@pytest.mark.integration
def test_root_is_verified_by_the_token_digest() -> None:
    assert download(CLUSTER.ca_certificate, CLUSTER.worker_token) == CLUSTER.ca_certificate


@pytest.mark.integration
@pytest.mark.parametrize("served", [OTHER.ca_certificate, "", "x" * 100_000])
def test_another_root_is_refused(served: str) -> None:
    with pytest.raises(InvalidArgument, match=r"^remote CA does not match fingerprint(\. Expected: [0-9a-f]{64})?$"):
        download(served, CLUSTER.worker_token)


def test_malformed_token_is_rejected_before_any_request() -> None:
    with pytest.raises(InvalidArgument, match=r"^invalid join token$"):
        asyncio.run(joining.download_root_ca(["127.0.0.1:1"], "SWMTKN-1-" + identity.new_secret(), 5.0))


@pytest.mark.integration
def test_download_times_out_without_a_response() -> None:
    with pytest.raises(Unavailable, match=r"^could not get the root certificate from 127\.0\.0\.1:1: "):
        asyncio.run(joining.download_root_ca(["127.0.0.1:1"], CLUSTER.worker_token, 0.1))

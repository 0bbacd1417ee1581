"""HTTP/2-only services, such as gRPC: a cut of a shared connection loses all its in-flight requests."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_swarm.cli.main import main
from tests.support.until import wait_until
from tests.unit.pytest_swarm.cli.http2_server import Http2Server, http2_server
from tests.unit.pytest_swarm.cli.test_held import once_begun, the_run

pytestmark = pytest.mark.integration

GRPC = ("--header", "Content-Type: application/grpc", "--data", "item")


def shared(server: Http2Server) -> int:
    """How many connections have had several requests."""
    return sum(len(each) > 1 for each in server.seen)


def watch(server: Http2Server, how: str, *options: str) -> int:
    """Watch a command during which the server ends a shared connection. It lasts until another one is in use."""

    def end_one() -> None:
        try:
            wait_until(lambda: shared(server) == 2, timeout_s=30)
            server.end_the_shared(how)
            wait_until(lambda: shared(server) > 2, timeout_s=30)
        finally:
            Path("replaced").touch()

    ending = once_begun(end_one)
    url = f"http://127.0.0.1:{server.port}/shop.Shop/Get"
    deploy = "touch begun; until [ -e replaced ]; do sleep 0.1; done"
    status = main(["watch", url, "--after", "1s", "--rate", "40", *options, "--", "sh", "-c", deploy])
    ending.join(10)
    return status


def test_a_cut_of_a_shared_connection_loses_its_in_flight_requests() -> None:
    with http2_server({"content-type": "application/grpc"}, {"grpc-status": "0"}) as server:
        status = watch(server, "cut", *GRPC)

    run = the_run()
    assert {loss["request_id"] for loss in run["losses"]} == server.cut_off
    assert len(server.cut_off) > 1
    # A server with unread data resets the connection.
    assert set(run["kinds"]) <= {"closed-early-reused", "reset-reused"}
    assert status == 1
    assert run["sent"] == sum(map(len, server.seen))
    # A quarter of the requests used two shared connections and the first one's replacement; the others had their own.
    assert shared(server) == 3
    assert server.bodies == {b"\0\0\0\0\x04item"}


def test_a_server_that_sends_goaway_loses_nothing() -> None:
    with http2_server() as server:
        status = watch(server, "goodbye")

    assert (status, the_run()["lost"]) == (0, 0)
    assert shared(server) == 3


def test_a_call_that_fails_is_lost_with_its_status(capfd: pytest.CaptureFixture[str]) -> None:
    with http2_server({"content-type": "application/grpc"}, {"grpc-status": "14"}) as server:
        url = f"http://127.0.0.1:{server.port}/shop.Shop/Get"
        status = main(["watch", url, "--rate", "5", *GRPC, "--", "true"])

    assert status == 6
    assert "POST /shop.Shop/Get returns 200: gRPC status 14; use another URL" in capfd.readouterr().err

"""Keep-alive connections through the proxy to our own API."""

import asyncio

import pytest

from tests.unit.orchestrator.api.front import (
    GET_INFO,
    GET_SWARM,
    OK,
    POST_SWARM,
    TIMEOUT_S,
    Run,
    error_of,
    front,
    respond_keep_alive,
    respond_once,
    run,
)

pytestmark = pytest.mark.integration

__all__ = ["run"]


def test_connection_to_our_own_api_is_kept_alive(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, respond_keep_alive) as it:
            reader, writer = await it.connect()
            for request in (GET_SWARM, GET_SWARM, POST_SWARM + b"body", GET_SWARM):
                writer.write(request)
                assert await reader.readexactly(len(OK)) == OK
            assert it.heads == [("own", GET_SWARM)]
            writer.write(GET_INFO)
            assert await reader.read() == OK
            assert [backend for backend, _ in it.heads] == ["own", "engine"]
            writer.close()

    run(scenario())


def test_delayed_body_and_pipelined_requests(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, respond_keep_alive) as it:
            reader, writer = await it.connect()
            writer.write(GET_SWARM + POST_SWARM + b"bo")
            await reader.readexactly(len(OK))
            writer.write(b"dy" + GET_SWARM + GET_INFO)
            assert await reader.read() == 3 * OK
            assert [backend for backend, _ in it.heads] == ["own", "engine"]
            writer.close()

    run(scenario())


def test_malformed_request_on_a_keep_alive_connection_is_not_forwarded(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, respond_keep_alive) as it:
            response = await it.send(GET_SWARM + b"garbage\r\n\r\n" + GET_SWARM)
            assert response.startswith(OK)
            assert error_of(response.removeprefix(OK)) == (400, "malformed HTTP request")
            assert it.heads == [("own", GET_SWARM)]

    run(scenario())


def test_response_without_a_length_closes_the_connection(run: Run) -> None:
    stream = b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nline\n"

    async def follow(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for byte in stream:
            writer.write(bytes([byte]))
            await writer.drain()

    async def scenario() -> None:
        async with front(respond_once, follow) as it:
            assert await it.send(GET_SWARM) == stream

    run(scenario())


def test_idle_connection_times_out(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, respond_keep_alive, keep_alive_timeout_s=0.02) as it:
            assert await it.send(GET_SWARM) == OK
            await it.ended.wait()

    run(scenario())


def test_idle_connection_does_not_delay_shutdown(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, respond_keep_alive) as it:
            reader, writer = await it.connect()
            writer.write(GET_SWARM)
            await reader.readexactly(len(OK))
            await it.proxy.close(grace_s=2 * TIMEOUT_S)
            assert await reader.read() == b""
            writer.close()

    run(scenario())


def test_idle_connections_are_evicted_for_new_ones(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, respond_keep_alive, max_connections=1) as it:
            kept, first = await it.connect()
            first.write(GET_SWARM)
            await kept.readexactly(len(OK))
            assert await it.send(GET_INFO) == OK
            assert await kept.read() == b""
            first.close()

    run(scenario())


def test_request_during_shutdown_is_served_with_connection_close(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, respond_keep_alive) as it:
            reader, writer = await it.connect()
            writer.write(GET_SWARM)
            await reader.readexactly(len(OK))
            closing = asyncio.create_task(it.proxy.close(grace_s=TIMEOUT_S))
            await asyncio.sleep(0)
            writer.write(GET_SWARM)
            head, _, body = (await reader.read()).partition(b"\r\n\r\n")
            assert head.endswith(b"\r\nConnection: close")
            assert body == OK.partition(b"\r\n\r\n")[2]
            await closing
            writer.close()

    run(scenario())


def test_empty_line_after_a_body_is_ignored(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, respond_keep_alive) as it:
            reader, writer = await it.connect()
            for request in (POST_SWARM + b"body\r\n", GET_SWARM):
                writer.write(request)
                assert await reader.readexactly(len(OK)) == OK
            writer.close()

    run(scenario())


def test_later_request_gets_a_fresh_header_timeout(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, respond_keep_alive, keep_alive_timeout_s=0.5) as it:
            reader, writer = await it.connect()
            writer.write(GET_SWARM)
            await reader.readexactly(len(OK))
            writer.write(GET_SWARM[:5])
            await asyncio.sleep(0.6)
            writer.write(GET_SWARM[5:])
            assert await reader.readexactly(len(OK)) == OK
            writer.close()

    run(scenario())


def test_half_closed_client_receives_its_response(run: Run) -> None:
    """`socat` half-closes like this when it reads from a pipe."""

    async def respond_late(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(0.05)
        await respond_keep_alive(reader, writer)

    async def scenario() -> None:
        async with front(respond_once, respond_late) as it:
            reader, writer = await it.connect()
            writer.write(GET_SWARM)
            writer.write_eof()
            assert await reader.read() == OK
            writer.close()

    run(scenario())


def test_client_disconnect_before_the_response_releases_the_backend(run: Run) -> None:
    async def never_respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()

    async def scenario() -> None:
        async with front(respond_once, never_respond, linger_s=0.05) as it:
            _, writer = await it.connect()
            writer.write(GET_SWARM)
            writer.close()
            async with asyncio.timeout(TIMEOUT_S / 2):
                await it.ended.wait()

    run(scenario())

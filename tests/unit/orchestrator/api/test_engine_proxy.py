"""The node's API proxy: routing, and transparent copying of bytes."""

import asyncio
import contextlib
import socket

import pytest

from orchestrator.api.held_sockets import make_socket
from orchestrator.api.http_head_rules import MAX_HEAD_BYTES
from tests.unit.orchestrator.api.front import (
    GET_INFO,
    OK,
    UPGRADE,
    UPGRADED,
    Run,
    echo,
    error_of,
    front,
    respond_once,
    run,
    write_forever,
)

pytestmark = pytest.mark.integration

__all__ = ["run"]


def test_requests_are_routed_to_the_right_backend(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, respond_once) as it:
            for request in (GET_INFO, b"GET /swarm HTTP/1.1\r\nHost: docker\r\nConnection: keep-alive\r\n\r\n"):
                assert await it.send(request) == OK
            assert it.heads == [
                ("engine", b"GET /v1.45/info HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n"),
                ("own", b"GET /swarm HTTP/1.1\r\nHost: docker\r\nConnection: keep-alive\r\n\r\n"),
            ]

    run(scenario())


def test_head_may_arrive_byte_by_byte(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once) as it:
            reader, writer = await it.connect()
            for byte in GET_INFO:
                writer.write(bytes([byte]))
                await asyncio.sleep(0)
            assert await reader.read() == OK
            writer.close()

    run(scenario())


def test_an_upgrade_keeps_its_head_and_its_half_close(run: Run) -> None:
    async def scenario() -> None:
        async with front(echo) as it:
            reader, writer = await it.connect()
            writer.write(UPGRADE + b"early ")
            assert await reader.readexactly(len(UPGRADED) + 6) == UPGRADED + b"early "
            writer.write(b"late ")
            writer.write_eof()
            assert await reader.read() == b"late goodbye"
            writer.close()
            assert it.heads == [("engine", UPGRADE)]

    run(scenario())


def test_backend_may_half_close_and_keep_reading(run: Run) -> None:
    received = bytearray()

    async def half_closed(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(UPGRADED)
        writer.write_eof()
        received.extend(await reader.read())

    async def scenario() -> None:
        async with front(half_closed, linger_s=0.0) as it:
            reader, writer = await it.connect()
            writer.write(UPGRADE)
            assert await reader.read() == UPGRADED
            writer.write(b"still talking")
            await writer.drain()
            writer.write_eof()
            await it.ended.wait()
            writer.close()
            assert received == b"still talking"

    run(scenario())


def test_rejected_upgrade_closes_the_connection(run: Run) -> None:
    async def refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 409 Con")
        await writer.drain()
        writer.write(b"flict\r\nContent-Length: 2\r\n\r\n{}")
        await reader.read()

    async def scenario() -> None:
        async with front(refuse) as it:
            reader, writer = await it.connect()
            writer.write(UPGRADE)
            expected = b"HTTP/1.1 409 Conflict\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}"
            assert await reader.readexactly(len(expected)) == expected
            writer.close()

    run(scenario())


@pytest.mark.parametrize("size", [0, 100, 5_000_000])
def test_bodies_pass_untouched_both_ways(run: Run, size: int) -> None:
    body = bytes(range(256)) * (size // 256) + b"\r\n\r\nHTTP/1.1"

    async def mirror(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n" + await reader.readexactly(len(body)))
        await writer.drain()

    async def scenario() -> None:
        async with front(mirror) as it:
            assert await it.send(GET_INFO + body) == b"HTTP/1.1 200 OK\r\n\r\n" + body

    run(scenario())


def test_slow_receiver_applies_backpressure(run: Run) -> None:
    gate = asyncio.Event()

    async def slow(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await gate.wait()
        while await reader.read(1 << 20):
            pass

    async def scenario() -> None:
        async with front(slow) as it:
            _, writer = await it.connect()
            writer.transport.set_write_buffer_limits(high=0)
            writer.write(GET_INFO)
            sent = 0
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.5):
                    while sent < 64 << 20:
                        writer.write(bytes(1 << 18))
                        sent += 1 << 18
                        await writer.drain()
            assert sent < 8 << 20
            gate.set()
            await writer.drain()
            writer.close()
            await it.ended.wait()

    run(scenario())


def test_client_disconnect_ends_the_stream(run: Run) -> None:
    async def follow(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\n\r\nline\n")
        assert await reader.read() == b""

    async def scenario() -> None:
        async with front(follow) as it:
            reader, writer = await it.connect()
            writer.write(GET_INFO)
            await reader.readuntil(b"line\n")
            writer.transport.abort()
            await it.ended.wait()

    run(scenario())


def test_backend_failure_closes_the_client_connection(run: Run) -> None:
    async def die(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\n\r\npart")
        await writer.drain()
        writer.transport.abort()

    async def scenario() -> None:
        async with front(die) as it:
            assert await it.send(GET_INFO) == b"HTTP/1.1 200 OK\r\n\r\npart"

    run(scenario())


def test_response_arrives_before_the_upload_completes(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once) as it:
            reader, writer = await it.connect()
            writer.write(GET_INFO)
            assert await reader.readexactly(len(OK)) == OK
            writer.write(b"more of the upload")
            await writer.drain()
            assert await reader.read() == b""
            writer.close()

    run(scenario())


def test_a_client_that_lingers_is_closed(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, linger_s=0.01) as it:
            reader, writer = await it.connect()
            writer.write(GET_INFO)
            assert await reader.read() == OK
            with pytest.raises(ConnectionError):
                await write_forever(writer)
            writer.close()

    run(scenario())


@pytest.mark.parametrize("request_", [b"\x16\x03\x01\x02", b"garbage\r\n\r\n", b"GET / HTTP/3\r\n\r\n"])
def test_malformed_request_gets_400(run: Run, request_: bytes) -> None:
    async def scenario() -> None:
        async with front(respond_once) as it:
            assert error_of(await it.send(request_)) == (400, "malformed HTTP request")
            assert it.heads == []

    run(scenario())


def test_oversized_head_is_rejected(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once) as it:
            response = await it.send(b"GET /" + b"a" * (MAX_HEAD_BYTES + 1))
            assert error_of(response) == (431, "request head too large")

    run(scenario())


def test_slow_head_times_out(run: Run) -> None:
    async def scenario() -> None:
        # The bytes must arrive before the timeout, even if a busy machine stalls this process.
        async with front(respond_once, head_timeout_s=1.0) as it:
            assert error_of(await it.send(b"GET / HT")) == (408, "timed out reading the request headers")
        async with front(respond_once, head_timeout_s=0.02) as it:
            assert await it.send(b"") == b""

    run(scenario())


def test_an_absent_engine_is_a_clean_503(run: Run) -> None:
    async def scenario() -> None:
        async with front(None) as it:
            status, message = error_of(await it.send(GET_INFO + b"body"))
            assert status == 503
            assert message.startswith("Cannot connect to the Docker daemon at unix://")

    run(scenario())


def test_too_many_connections_are_rejected(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once, max_connections=1) as it:
            _, first = await it.connect()
            assert error_of(await it.send(b"")) == (503, "too many connections")
            first.close()

    run(scenario())


def test_a_stale_socket_is_replaced_and_a_file_is_not(run: Run) -> None:
    async def scenario() -> None:
        async with front(respond_once) as it:
            stale = it.directory / "stale"
            with socket.socket(socket.AF_UNIX) as left:
                left.bind(str(stale))
            await it.proxy.listen(make_socket(str(stale)))
            assert stale.stat().st_mode & 0o777 == 0o660
            (it.directory / "file").touch()
            with pytest.raises(OSError, match="is not a socket"):
                await it.proxy.listen(make_socket(str(it.directory / "file")))

    run(scenario())

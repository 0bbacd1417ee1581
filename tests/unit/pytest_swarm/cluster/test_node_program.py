"""The lines that a program on a node returns, with a socket pair in the engine's place."""

import socket
from collections.abc import Iterator
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_swarm.cluster.node_program import NodeProgram
from pytest_swarm.runtime.host.frames import HEADER, STDOUT

STDERR = 2


@pytest.fixture
def connected() -> Iterator[tuple[NodeProgram, socket.socket]]:
    own, engine = socket.socketpair()
    api = Mock(exec_create=lambda *_, **__: {"Id": "1"}, exec_start=lambda *_, **__: Mock(_sock=own))
    node = SimpleNamespace(name="n1", container=SimpleNamespace(id="c1", client=SimpleNamespace(api=api)))
    with own, engine:
        yield NodeProgram(node, 1, ["pytest_swarm.runtime.host.frames"]), engine


def frame(stream: int, data: bytes) -> bytes:
    return HEADER.pack(stream, len(data)) + data


def test_a_line_may_span_frames_and_leaves_the_next_one_unread(connected) -> None:
    program, engine = connected
    engine.sendall(frame(STDOUT, b"fir") + frame(STDERR, b"noise\n") + frame(STDOUT, b"st\n") + frame(STDOUT, b"2\n"))

    assert [program.receive(5), program.receive(5)] == [b"first\n", b"2\n"]


def test_a_program_that_ends_is_reported_with_its_error(connected) -> None:
    program, engine = connected
    engine.sendall(frame(STDOUT, b"half") + frame(STDERR, b"KeyError: 'port'\n"))
    engine.shutdown(socket.SHUT_WR)

    with pytest.raises(RuntimeError, match="the probe on n1 ended: KeyError: 'port'"):
        program.receive(5)

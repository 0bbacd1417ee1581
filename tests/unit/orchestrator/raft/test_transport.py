"""The wire format of messages between managers."""

import pickle
import zlib
from unittest.mock import Mock

import pytest
from pysyncobj.tcp_connection import TcpConnection

from orchestrator.raft import transport


@pytest.mark.parametrize("size", [0, 60_000, 70_000])
def test_messages_are_not_compressed_and_earlier_versions_read_them(size: int) -> None:
    assert transport.ManagerTransport, "importing it changes PySyncObj's connections"
    socket, message = Mock(), {"type": "append_entries", "entries": [b"x" * size]}
    socket.send.side_effect = len
    connection = TcpConnection(Mock(), socket=socket)
    connection.send(message)
    (sent,) = socket.send.call_args.args
    assert len(sent) > size
    assert pickle.loads(zlib.decompress(sent[4:])) == message

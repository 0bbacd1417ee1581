"""Importing PySyncObj has no side effects on other modules."""

import socket

import orchestrator.raft.transport


def test_socket_module_is_not_patched() -> None:
    assert orchestrator.raft.transport
    assert socket.inet_ntop(socket.AF_INET, b"\x7f\x00\x00\x01") == "127.0.0.1"

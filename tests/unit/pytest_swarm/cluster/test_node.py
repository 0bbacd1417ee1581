"""What a command in a node has printed."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_swarm.cluster.node import Node


def node_that_prints(*outputs: bytes) -> Node:
    """A node on which successive commands print these outputs."""
    left = iter(outputs)
    container = SimpleNamespace(exec_run=lambda command: (0, next(left)))
    return Node("n1", container, "192.0.2.1", Path("docker.sock"))


def test_a_command_whose_output_was_lost_is_retried() -> None:
    assert node_that_prints(b"", b"two connections").read_command(["conntrack", "-L"]) == "two connections"


def test_a_command_that_never_prints_is_an_error() -> None:
    with pytest.raises(RuntimeError, match=r"conntrack.* printed nothing"):
        node_that_prints(b"", b"", b"").read_command(["conntrack", "-L"])


def test_a_failed_probe_is_one_line_without_its_source_or_its_traceback() -> None:
    output = b'Traceback (most recent call last):\n  File "<string>", line 2\nFileNotFoundError: /proc/7\n'
    node = Node("n1", SimpleNamespace(exec_run=lambda command: (1, output)), "192.0.2.1", Path("docker.sock"))

    with pytest.raises(RuntimeError) as raised:
        node.read_command(["python3", "-ISc", "import os\nos.listdir('/proc/7')"])

    assert str(raised.value) == "n1: python3 exited with status 1: FileNotFoundError: /proc/7"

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

"""Fails a test's own request to a node's address at once if the engine is on another machine, or in a virtual one.

The request would otherwise leave by the default route, and time out.
"""

from __future__ import annotations

import contextlib
import functools
import socket
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.errors import ExpectedError, is_expected
from pytest_swarm.runtime.host.subnets import ipv4_pool

if TYPE_CHECKING:
    from docker.models.networks import Network

__tracebackhide__ = is_expected
_nodes: dict[str, str] = {}
"""The names of the unreachable nodes, by address."""


class NodeUnreachable(ExpectedError):
    """This machine has no route to a node's address."""


def is_attached(network: Mapping[str, Any]) -> bool:
    """Whether this process can reach a cluster's network: on the engine's machine, its gateway is a local address."""
    try:
        with socket.socket() as probe:
            probe.bind((ipv4_pool(network)["Gateway"], 0))
    except OSError:
        return False
    return True


@contextlib.contextmanager
def guard_addresses(network: Network, nodes: Sequence[Node]) -> Iterator[None]:
    """Make this process's connections to the nodes' addresses raise NodeUnreachable, unless they can work."""
    if is_attached(network.attrs):
        yield
        return
    _install_hook()
    _nodes.update({node.address: node.name for node in nodes})
    try:
        yield
    finally:
        for node in nodes:
            _nodes.pop(node.address, None)


@functools.cache
def _install_hook() -> None:
    sys.addaudithook(_refuse)


def _refuse(event: str, arguments: tuple[Any, ...]) -> None:
    if event != "socket.connect" or not isinstance(arguments[1], tuple):
        return
    address, port, *_ = arguments[1]
    if name := _nodes.get(address):
        arguments[0].close()  # its caller expects only OSError
        raise NodeUnreachable(
            f"{address} is the address of {name}, which only the Docker Engine's machine can reach: connect to "
            f"swarm.node({name!r}).forward({port}) instead"
        )

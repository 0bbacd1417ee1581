"""Stops and starts a node's container, and keeps its network rules current in any order of these steps."""

from __future__ import annotations

import threading
from collections.abc import Callable

from pytest_swarm.cluster.faults.network_rules import SILENCE
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

_KILL_SECONDS = 60.0
_FREEZE_SECONDS = 10.0


class NodeControl:
    """`rules` returns the nft script that the node should have now.

    The container's state decides whether the node can get its rules. The active faults cannot: a kill is still active
    while its node boots.
    """

    def __init__(self, node: Node, rules: Callable[[], str]) -> None:
        self.lock = threading.RLock()
        """While it is held, no fault stops or starts the node."""
        self._node = node
        self._rules = rules
        self._is_stopped = False

    def kill(self) -> None:
        """Silence the node first, or its kernel would close its connections. That rule ends with the container."""
        with self.lock:
            self._is_stopped = True
            self._node.run_command(["nft", SILENCE])
            self._node.container.kill()
            self._node.container.wait(timeout=_KILL_SECONDS)

    def start(self) -> None:
        """Start the container. It gets its rules well before it contacts the other nodes."""
        with self.lock:
            self._node.container.start()
            self._is_stopped = False
            self.update_rules()

    def pause(self) -> None:
        with self.lock:
            self._is_stopped = True
            freeze(self._node)

    def resume(self) -> None:
        """Unpause the container, and apply the rules that it missed."""
        with self.lock:
            _thaw(self._node)
            self._is_stopped = False
            self.update_rules()

    def update_rules(self) -> None:
        """Apply the current rules. A stopped node gets them when it is back."""
        with self.lock:
            if not self._is_stopped:
                self._node.run_command(["nft", self._rules()])


def freeze(target: Node) -> None:
    """Pause the node's container. Retries, because the kernel may refuse while processes are starting in it."""
    from docker.errors import APIError

    def is_frozen() -> Done[None] | NotYet:
        try:
            target.container.pause()
        except APIError as error:
            if "unable to freeze" not in str(error.explanation):
                raise
            return NotYet(one_line(error))
        return Done(None)

    wait_until(is_frozen, what=f"{target.name} to be paused", timeout=_FREEZE_SECONDS)


def _thaw(target: Node) -> None:
    """Unpause the node's container, which may still be running if pausing failed."""
    from docker.errors import APIError

    try:
        target.container.unpause()
    except APIError as error:
        if "is not paused" not in str(error.explanation):
            raise

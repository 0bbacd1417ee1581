"""A single fault, which is active from its injection until it is healed."""

from __future__ import annotations

import enum
import logging
import math
import threading
import time
from collections.abc import Callable, Sequence
from typing import Protocol

from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.faults.network_rules import Cut, smaller_sides
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.errors import SwarmError

logger = logging.getLogger(__name__)


class Kind(enum.Enum):
    """What a fault breaks. Faults are healed in this order, because the later kinds need running nodes."""

    NETWORK = enum.auto()
    KILLED = enum.auto()
    PAUSED = enum.auto()
    PROCESS = enum.auto()
    DISK = enum.auto()
    CLOCK = enum.auto()
    DEMOTED = enum.auto()


class NodeIsDown(SwarmError, ValueError):
    """The operation needs a running node, but an active fault keeps the node down."""


STOPPED = frozenset([Kind.KILLED, Kind.PAUSED])
"""The kinds of fault during which nothing runs on the node."""
OVERDUE_SECONDS = 1.0
"""The retry interval for healing an expired fault while its node is down."""


class FaultRegistry(Protocol):
    """The part of `Faults` that a fault calls."""

    def remove(self, fault: Fault) -> None: ...

    def settle(self) -> None: ...


class Fault:
    """An injected fault, which is active as soon as the method that injects it returns.

    It ends with its `with` block, its `heal()`, the end of the test or its `limit`, whichever comes first.
    """

    def __init__(
        self,
        registry: FaultRegistry,
        kind: Kind,
        name: str,
        nodes: Sequence[Node],
        undo: Callable[[], None],
        cuts: Sequence[Cut] = (),
        stranded: Sequence[str] = (),
    ) -> None:
        self.kind = kind
        self.name = name
        self.nodes = tuple(nodes)
        self.cuts = tuple(cuts)
        self.started = clock.now()
        self.finished = math.inf
        self.is_ending = False
        self._stranded = tuple(stranded)
        self._registry = registry
        self._undo = undo
        self.lock = threading.RLock()
        """Held while the fault is injected or undone."""
        self._timer: threading.Timer | None = None
        self._expires = math.inf
        self._injector = threading.current_thread()
        self._earlier_threads = set(threading.enumerate())

    @property
    def node(self) -> Node:
        """The affected node, or the first one if there are several."""
        return self.nodes[0]

    def affects(self, name: str) -> bool:
        """Whether the fault breaks this node, or one of its links."""
        return any(node.name == name for node in self.nodes)

    @property
    def takes_down(self) -> bool:
        """Whether the fault makes the Docker API of its nodes unavailable."""
        return self.kind in STOPPED or self.kind is Kind.PROCESS

    @property
    def is_active(self) -> bool:
        return self.finished == math.inf

    @property
    def operation(self) -> Operation:
        """The fault's entry on the cluster's timeline. Its end time is infinite while the fault is active."""
        killed = tuple(node.name for node in self.nodes) if self.kind is Kind.KILLED else ()
        return Operation.of(
            OperationKind.FAULT,
            self.started,
            self.finished,
            subject=self.name,
            killed=killed,
            stranded=self._stranded,
            disrupted=tuple(node.name for node in self.nodes) if self.takes_down else smaller_sides(self.cuts),
        )

    @property
    def seconds(self) -> float:
        """How long the fault lasted; infinite while it is active."""
        return self.finished - self.started

    def heal(self) -> None:
        """Undo the fault and, if no other fault is active, wait for the cluster to recover. Safe to call twice.

        Raises:
            DeadlineExceeded: The affected component does not recover. The fault then stays active.

        Examples:
            ```python
            def test_a_node_returns(swarm):
                fault = swarm.pause("n4")
                fault.heal()
                assert fault.node.client.ping()
            ```
        """
        self.end()
        self._registry.settle()

    def end(self) -> None:
        """Undo the fault as `heal` does, but do not wait for the rest of the cluster to recover."""
        with self.lock:
            if not self.is_active:
                return
            self.is_ending = True
            self._undo()
            # Only now: a fault that could not be undone, as on a node that is down, still ends at its limit.
            self.cancel_limit()
            self.finished = clock.now()
            self._registry.remove(self)

    def limit_to(self, seconds: float) -> None:
        """End the fault automatically after `seconds`."""
        self._expires = time.monotonic() + seconds
        self._timer = threading.Timer(seconds, self._expire, [seconds])
        self._timer.daemon = True
        self._timer.start()

    def outlasts(self, seconds: float) -> bool:
        """Whether the fault is still active after the current thread has waited this long.

        Its limit may heal it, and so may another thread: the one that injected it, or one that has started since.
        """
        # The plugin's observers and timers are daemon threads.
        later = {thread for thread in threading.enumerate() if not thread.daemon} - self._earlier_threads
        has_other_healer = self._injector is not threading.current_thread() or bool(later)
        return not (self.is_ending or has_other_healer) and time.monotonic() + seconds < self._expires

    def _expire(self, seconds: float) -> None:
        try:
            with self.lock:
                if not self.is_active:
                    return
                self.end()
            logger.info("a fault reached its limit and was healed", extra={"fault": self.name, "seconds": seconds})
        except NodeIsDown:
            # Retry: the fault that keeps the node down has a limit too.
            self.limit_to(OVERDUE_SECONDS)
        except Exception:
            # The fault stays active, so the next `heal` raises the same error where the test can see it.
            logger.exception("the fault could not be healed", extra={"fault": self.name})

    def cancel_limit(self) -> None:
        """Keep the fault from ending by itself."""
        if self._timer is not None:
            self._timer.cancel()

    def __enter__(self) -> Fault:
        return self

    def __exit__(self, *_: object) -> None:
        self.heal()

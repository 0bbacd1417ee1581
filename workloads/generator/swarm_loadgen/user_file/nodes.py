"""Finds the node for a connection to a published port. A host-mode port is open only on the nodes that run a task."""

from __future__ import annotations

import functools
from collections.abc import Callable
from pathlib import Path

from swarm_loadgen.config import UserLocustfile
from swarm_loadgen.share import Share
from swarm_loadgen.targets import Target, Targets, parse_target


class Nodes:
    """Gives new connections to the targets in turn. A worker learns its `share` of the turns only as it joins."""

    def __init__(self, load: UserLocustfile, targets_file: str, share: Callable[[], Share] = Share) -> None:
        self.first = parse_target(load.host.partition("://")[2])
        self._entrance = Path(targets_file)
        self._others = {port: Path(f"{targets_file}-{port}") for port in load.ports.others}
        self._share = share
        self._targets = functools.cache(Targets)

    def next(self, port: int) -> Target:
        target = self._targets(self._others.get(port, self._entrance), self._share()).next()
        return target if port in (self.first[1], *self._others) else (target[0], port)

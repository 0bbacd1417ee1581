"""Finds the node for a connection to a published port. A host-mode port is open only on the nodes that run a task."""

from __future__ import annotations

from pathlib import Path

from swarm_loadgen.config import UserLocustfile
from swarm_loadgen.targets import Target, Targets, parse_target


class Nodes:
    def __init__(self, load: UserLocustfile, targets_file: str) -> None:
        self.first = parse_target(load.host.partition("://")[2])
        self._targets = {port: Targets(Path(f"{targets_file}-{port}")) for port in load.ports.others}
        self._entrance = Targets(Path(targets_file)) if load.follows_tasks else None

    def next(self, port: int) -> Target:
        if port in self._targets:
            return self._targets[port].next()
        target = self.first if self._entrance is None else self._entrance.next()
        return target if port == self.first[1] else (target[0], port)

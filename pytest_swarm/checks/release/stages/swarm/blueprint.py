"""Describes the copies that a state needs beside the stack."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from typing import Any, NamedTuple

from pytest_swarm.analysis.audits.release.experiments import Part
from pytest_swarm.checks.release.stages.swarm.parts import StackParts
from pytest_swarm.checks.release.stages.swarm.snapshot import Snapshot
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service_spec import Spec

Instrument = Callable[[str, Spec, Node], Spec]
"""Returns the specification with which a service is traced on a node."""


class PrivateData(NamedTuple):
    """The stores and volumes that the copies do not share with the stack."""

    stack: StackParts
    fresh: tuple[Part, ...]
    """The parts that begin empty. If all do, they get the migrations and seeds of a first deploy."""
    is_old: bool
    """Whether that deploy is one of the old version."""
    deadline: float
    """When the start is given up, on the monotonic clock."""
    snapshot: Snapshot | None = None
    """Makes the copies a twin: all parts begin with this data, and nothing else can be reached."""
    is_migrated: bool = False
    """Whether the release's migrations then run on it."""
    on_stores: Callable[[Any], object] | None = None
    """Gets the `PrivateStack` when only its stores run."""
    is_first_deploy: bool = False
    """Whether the fresh parts of a twin begin empty nevertheless."""


@dataclasses.dataclass(frozen=True)
class Blueprint:
    """The services are by their names in the stack. One in neither `old` nor `new` is copied as the stack runs it."""

    label: str = ""
    """What messages call the copy of the servers."""
    servers: tuple[str, ...] = ()
    """The way of a request, beginning with the entrance. Without any, the stack's own servers get the requests."""
    workers: tuple[str, ...] = ()
    old: frozenset[str] = frozenset()
    new: frozenset[str] = frozenset()
    data: PrivateData | None = None
    instrument: Instrument | None = None
    suffix: str = "copy"
    """The end of the names of the workers' copies."""

    @property
    def of_servers(self) -> Blueprint:
        """What the blueprints have in common that can share a copy of the servers."""
        servers = set(self.servers)
        return dataclasses.replace(self, workers=(), old=self.old & servers, new=self.new & servers)

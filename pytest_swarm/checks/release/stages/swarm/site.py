"""A state as it runs: on the stack itself, or with copies."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.stages.swarm.private_stack import PrivateStack
from pytest_swarm.checks.release.stages.swarm.worker_copies import WorkerCopies
from pytest_swarm.stack.copies import SwarmCopy


@dataclasses.dataclass(frozen=True)
class SwarmSite:
    """The copies of one blueprint. Without any, it stands for the stack itself."""

    servers: SwarmCopy | None = None
    workers: WorkerCopies | None = None
    data: PrivateStack | None = None
    service_ids: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The IDs of the copied servers and workers, by their names in the stack."""
    tasks: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """On private data, the name of each task's service, by the task's ID."""

    @property
    def address(self) -> str:
        """HOST:PORT of the copied entrance, or "" for the stack's own."""
        return self.servers.address if self.servers else ""

    def check(self) -> None:
        """Raise CopyFailed if a copy has ended, or has used the stack's data in place of its own."""
        for copies in (self.workers, self.servers, self.data):
            if copies:
                copies.check()

    def release_locks(self) -> None:
        """Let the paused workers run for a moment. One may have been paused in a transaction that blocks requests."""
        if self.workers:
            self.workers.release_locks()


@dataclasses.dataclass(frozen=True)
class Scene:
    """A state, and where the probes and observers find it."""

    state: State
    site: SwarmSite = dataclasses.field(default_factory=SwarmSite)
    end: SwarmSite | None = None
    """In a span, the site on which the tasks end."""
    has_overlap: bool = True
    """Whether the update really has this state. If not, only a rollback would bring it about."""
    old_servers: frozenset[str] = frozenset()
    """In a mix, the changed servers that run the old version."""

    def check(self) -> None:
        self.site.check()
        if self.end:
            self.end.check()

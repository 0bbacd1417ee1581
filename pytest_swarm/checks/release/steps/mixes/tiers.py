"""Finds the services whose versions a release can mix, and describes the copies of each mix."""

from __future__ import annotations

from collections.abc import Collection

from pytest_swarm.checks.release.observers.jobs.background import BackgroundWork
from pytest_swarm.checks.release.observers.observer import ObservedStack
from pytest_swarm.checks.release.stages.swarm.blueprint import Blueprint
from pytest_swarm.checks.release.stages.swarm.call_graph import CallGraph
from pytest_swarm.checks.release.stages.swarm.connections import listens
from pytest_swarm.checks.release.stages.swarm.stage import SwarmStage
from pytest_swarm.checks.release.steps.mixes.plan import Tiers
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service_copy import code_of, has_overlap
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.stack.release import Release


class MixableStack:
    """A stack that runs one version. Raises CopyFailed and the engine's errors."""

    def __init__(self, stack: ObservedStack, stage: SwarmStage, graph: CallGraph, *, runs_old: bool) -> None:
        self.runs_old = runs_old
        release = stack.release
        services = release.services
        entrance = stack.load.entrance
        known_workers = stack.observer(BackgroundWork).roles.workers
        differing = _differing(release, runs_old=runs_old)
        servers = [name for name in differing if name not in known_workers and listens(stack.cluster, services[name])]
        workers = [name for name in differing if name not in servers and any(map(is_running, services[name].tasks()))]
        called = graph.between(stage.entrance, servers)
        self._path = stage.request_path(stack.load.service, servers, called, known_workers) if servers else ()
        on_path = [name for name in servers if name in self._path]
        self.left_out = [name for name in servers if name not in on_path]
        """The changed services that are no workers, and that no copy can serve."""
        web = [name for name in on_path if services[name] in (entrance, stack.load.service)] or on_path
        # A proxy stores nothing, so its overlap does not matter.
        storing = [name for name in on_path if services[name] is not entrance] or on_path
        self.tiers = Tiers(
            web=tuple(web),
            back_ends=tuple(name for name in on_path if name not in web),
            workers=tuple(workers),
            overlapping=[name for name in storing if release.is_held or has_overlap(release.changes[name].new_spec)],
            pairs=graph.pairs_among(differing),
        )

    def blueprint(self, label: str = "", workers: tuple[str, ...] = (), other: Collection[str] = ()) -> Blueprint:
        """Describe copies of these workers and, with a `label`, of the servers. `other` have the other version."""
        servers = self._path if label else ()
        if self.runs_old:
            return Blueprint(label, servers, workers, new=frozenset(other))
        return Blueprint(label, servers, workers, old=frozenset(other))


def _differing(release: Release, *, runs_old: bool) -> list[str]:
    """Return the services whose versions run different code."""
    for name, change in release.changes.items():
        own = change.old_spec if runs_old else change.new_spec
        if name not in release.services or code_of(change.service.inspect()["Spec"]) != code_of(own):
            raise CopyFailed(f"the test has changed {name} again after the release")
    return [name for name, change in release.changes.items() if code_of(change.old_spec) != code_of(change.new_spec)]

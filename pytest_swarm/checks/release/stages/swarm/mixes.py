"""Sets up the mixes of old and new services after the load, with private copies beside the stack's own tasks."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Collection, Iterator, Mapping

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.observers.service_roles import listens, observe_calls
from pytest_swarm.checks.release.stages.swarm.call_graph import CallGraph
from pytest_swarm.checks.release.stages.swarm.plan import Mix, Tiers
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_copy import code_of, has_overlap
from pytest_swarm.cluster.services.service_spec import Spec
from pytest_swarm.load.node_targets import published_port
from pytest_swarm.measure.observers.task_spans import name_in_stack
from pytest_swarm.stack.client.versions import START_SECONDS, CopyFailed, Probe, public_origin
from pytest_swarm.stack.copies import RequestPath, SwarmCopy, request_path
from pytest_swarm.stack.release import Release


def await_copy(copy: SwarmCopy, entrance: Service, workload: LoadSettings) -> None:
    """Wait until a started copy serves requests. Raises CopyFailed."""
    origin = public_origin(workload, published_port(entrance, workload.port))
    copy.ready(Probe.of_origin(origin), START_SECONDS)


class Mixes:
    """Runs the copies of each mix. Call `find_tiers` first, and `close` last. Raises CopyFailed and engine errors."""

    def __init__(
        self, cluster: Cluster, release: Release, measured: Service, entrance: Service, workload: LoadSettings
    ) -> None:
        self._cluster = cluster
        self._release = release
        self._measured = measured
        self._entrance = entrance
        self._workload = workload
        self._path: RequestPath | None = None
        self._specs: dict[str, Spec] = {}
        """The specification of the version that the stack does not run, by service."""
        self._servers: dict[tuple[str, ...], SwarmCopy] = {}
        """By the services that each has in the other version. Several mixes may use one."""
        self._ready: set[tuple[str, ...]] = set()
        self._spare: SwarmCopy | None = None
        self.left_out: list[str] = []
        """The changed services that are no workers, and that no copy can serve."""

    def find_tiers(
        self, known_workers: Collection[str], graph: CallGraph, *, is_rolled_back: bool, is_held: bool
    ) -> Tiers:
        release = self._release
        self._specs = {}
        for name, change in release.changes.items():
            own, other = (change.old_spec, change.new_spec) if is_rolled_back else (change.new_spec, change.old_spec)
            if name not in release.services or code_of(change.service.inspect()["Spec"]) != code_of(own):
                raise CopyFailed(f"the test has changed {name} again after the release")
            if code_of(own) != code_of(other):
                self._specs[name] = other
        others = [name for name in self._specs if name not in known_workers]
        servers = [name for name in others if listens(self._cluster, release.services[name])]
        workers = [name for name in self._specs if name not in servers and self._is_running(name)]
        on_path = self._on_path(servers, known_workers, graph)
        self.left_out = [name for name in servers if name not in on_path]
        web = [name for name in on_path if release.services[name] in (self._entrance, self._measured)] or on_path
        # A proxy stores nothing, so its overlap does not matter.
        storing = [name for name in on_path if release.services[name] is not self._entrance] or on_path
        return Tiers(
            web=tuple(web),
            back_ends=tuple(name for name in on_path if name not in web),
            workers=tuple(workers),
            overlapping=[name for name in storing if is_held or has_overlap(release.changes[name].new_spec)],
            pairs=graph.pairs_among(self._specs),
        )

    def start_spare(self, known_workers: Collection[str]) -> None:
        """Start the old servers before an update that may migrate, after which they may refuse to start."""
        # The stack still runs the old version.
        tiers = self.find_tiers(known_workers, observe_calls(self._release), is_rolled_back=True, is_held=False)
        # Without an overlap, the application may not tolerate a second task.
        if self._path is not None and tiers.overlapping:
            self._spare = SwarmCopy(self._path, f"a copy of {tiers.web[0]}", is_new=False)
            self._spare.start()
            self._await(self._spare)

    def use_spare(self, mix: Mix) -> bool:
        """Let the copy from before the update serve this mix. Return whether it can."""
        if self._spare is None or mix.state not in (State.OLD_WEB, State.OLD_TO_NEW):
            return False
        self._servers[mix.servers] = self._spare
        self._spare = None
        return True

    def check(self, mix: Mix) -> None:
        """Raise CopyFailed if a copied server of the running mix has ended."""
        if mix.servers in self._servers:
            self._servers[mix.servers].check()

    def start_servers(self, mix: Mix) -> None:
        """Create a mix's server copies, without waiting. Workers start later, because they take jobs at once."""
        if mix.servers and mix.servers not in self._servers:
            assert self._path is not None
            path = dataclasses.replace(self._path, new_specs=self._by_full_name(mix.servers))
            self._servers[mix.servers] = SwarmCopy(path, f"a copy of {mix.servers[0]}", is_new=True)
            self._servers[mix.servers].start()

    @contextlib.contextmanager
    def separate_copy(self, servers: tuple[str, ...]) -> Iterator[SwarmCopy]:
        """Run a copy that has these servers in the other version, and that no mix shares."""
        assert self._path is not None
        path = dataclasses.replace(self._path, new_specs=self._by_full_name(servers))
        with contextlib.closing(SwarmCopy(path, f"a copy of {self._measured.name}", is_new=True)) as copy:
            copy.start()
            self._await(copy)
            yield copy

    def worker_specs(self, names: Collection[str]) -> dict[str, Spec]:
        return {name: self._specs[name] for name in names}

    @contextlib.contextmanager
    def running(self, mix: Mix, *, keeps_copy: bool) -> Iterator[str]:
        """Yield the address of the copied entrance, or "" for the stack's own. A copy that fails is never kept."""
        with contextlib.ExitStack() as state:
            state.callback(self._remove, mix)
            self.start_servers(mix)
            copy = self._servers.get(mix.servers)
            if copy is None:
                yield ""
                return
            if mix.servers not in self._ready:
                self._await(copy)
                self._ready.add(mix.servers)
            yield copy.address
            if not copy.was_reached():
                raise CopyFailed(f"{self._entrance.name} sent no request to the copy of {mix.servers[0]}")
            if keeps_copy:
                state.pop_all()

    def close(self) -> None:
        if self._spare is not None:
            self._spare.close()
            self._spare = None
        while self._servers:
            self._servers.popitem()[1].close()

    def _await(self, copy: SwarmCopy) -> None:
        await_copy(copy, self._entrance, self._workload)

    def _is_running(self, name: str) -> bool:
        return any(map(is_running, self._release.services[name].tasks()))

    def _on_path(self, servers: list[str], workers: Collection[str], graph: CallGraph) -> list[str]:
        stack = [service for name, service in self._release.services.items() if name not in workers]
        changed = self._by_full_name(tuple(servers))
        if not changed:
            return []
        entrance = self._entrance
        called = [self._release.services[name] for name in graph.between(name_in_stack(entrance), servers)]
        self._path = request_path(self._cluster, stack, entrance, self._measured, changed, self._workload, called)
        return [name for name in servers if self._release.services[name] in self._path.services]

    def _by_full_name(self, names: tuple[str, ...]) -> Mapping[str, Spec]:
        return {self._release.services[name].name: self._specs[name] for name in names}

    def _remove(self, mix: Mix) -> None:
        self._ready.discard(mix.servers)
        if copy := self._servers.pop(mix.servers, None):
            copy.close()

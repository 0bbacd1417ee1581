"""Makes the private copies of a release's services. No other code does."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Collection, Iterator, Mapping

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.stages.swarm.blueprint import Blueprint
from pytest_swarm.checks.release.stages.swarm.call_graph import CallGraph
from pytest_swarm.checks.release.stages.swarm.connections import observe_calls
from pytest_swarm.checks.release.stages.swarm.private_stack import PrivateStack
from pytest_swarm.checks.release.stages.swarm.site import SwarmSite
from pytest_swarm.checks.release.stages.swarm.worker_copies import JobRouter, WorkerCopies, sharing_jobs
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import Spec
from pytest_swarm.load.node_targets import published_port
from pytest_swarm.measure.observers.task_spans import name_in_stack
from pytest_swarm.stack.client.versions import START_SECONDS, CopyFailed, Probe, public_origin
from pytest_swarm.stack.copies import SwarmCopy, await_removed_copies, node_of, request_path
from pytest_swarm.stack.release import Release, new_spec_of


class SwarmStage:
    """Builds blueprints beside the stack of a release. The methods raise what `sweep_errors` lists."""

    def __init__(self, cluster: Cluster, release: Release, entrance: Service, workload: LoadSettings) -> None:
        self._cluster = cluster
        self._release = release
        self._entrance = entrance
        self._workload = workload
        self._waiting: dict[Blueprint, SwarmCopy] = {}
        """The servers that wait for their `enter`."""
        self._ready: set[SwarmCopy] = set()

    @property
    def entrance(self) -> str:
        return name_in_stack(self._entrance)

    @functools.cached_property
    def graph(self) -> CallGraph:
        """The calls within the stack, as of the first use. Later ones may be those of copies."""
        return observe_calls(self._release)

    def request_path(
        self, measured: Service, changed: Collection[str], called: Collection[str] = (), workers: Collection[str] = ()
    ) -> tuple[str, ...]:
        """Return the servers to copy, so that requests reach the copies of the `changed` and the `called` ones."""
        services = self._release.services
        names = {service.name: name for name, service in services.items()}
        stack = [service for name, service in services.items() if name not in workers]
        full_names = [services[name].name for name in changed]
        callees = [services[name] for name in called]
        path = request_path(self._cluster, stack, self._entrance, measured, full_names, callees)
        return tuple(names.get(service.name, service.name) for service in path)

    @contextlib.contextmanager
    def enter(self, blueprint: Blueprint, jobs: JobRouter | None = None, *, keep: bool = False) -> Iterator[SwarmSite]:
        """Run the copies during the block. With `keep`, servers that have not failed stay for a later `enter`.

        With `jobs`, the copied workers get all jobs, and the stack's own are paused. Without, both take jobs.
        """
        services = self._release.services
        with contextlib.ExitStack() as cleanup:
            servers = data = workers = None
            if blueprint.data:
                specs = self._specs(blueprint, services)
                data = PrivateStack(self._cluster, self._release, specs, blueprint.data)
                cleanup.callback(data.close)
                servers = data.start(functools.partial(self._copy, blueprint))
            elif blueprint.servers:
                servers = self._waiting.pop(blueprint.of_servers, None) or self.start(blueprint)
                cleanup.callback(servers.close)
            if servers and servers not in self._ready:
                self._await(servers)
                self._ready.add(servers)
            ids = {name: servers.ids[services[name].name] for name in blueprint.servers} if servers else {}
            with contextlib.ExitStack() as running:
                specs = self._specs(blueprint, blueprint.workers)
                if specs and jobs:
                    workers = WorkerCopies(self._cluster, self._release, jobs, specs, blueprint.suffix)
                    running.enter_context(workers.running())
                    ids |= workers.ids
                elif specs:
                    ids |= running.enter_context(sharing_jobs(self._cluster, self._release, specs))
                yield SwarmSite(servers, workers, data, ids, data.tasks() if data else {})
            if keep and servers and not data:
                self._waiting[blueprint.of_servers] = servers
                cleanup.pop_all()

    def serve_beside(self, site: SwarmSite, blueprint: Blueprint, *, replaces: bool = False) -> SwarmSite:
        """Start further servers on the private stores of a site, or new ones in place of all. They end with it."""
        assert site.data is not None
        copy = functools.partial(self._copy, blueprint)
        specs = self._specs(blueprint, self._release.services)
        servers = site.data.restart(copy, specs) if replaces else site.data.serve(copy, specs)
        self._await(servers)
        return SwarmSite(servers, tasks=site.data.tasks())

    def prepare(self, blueprint: Blueprint, *, wait: bool = False) -> None:
        """Start the servers for a later `enter`. The workers start only then, because they take jobs at once."""
        if blueprint.servers and blueprint.of_servers not in self._waiting:
            servers = self._waiting[blueprint.of_servers] = self.start(blueprint)
            if wait:
                self._await(servers)

    def start(self, blueprint: Blueprint) -> SwarmCopy:
        """Create the servers, without waiting. The caller closes them."""
        if blueprint.servers[0] not in self._release.services:
            raise CopyFailed(f"{blueprint.servers[0]} cannot be copied, because it is not part of the stack")
        servers = self._copy(blueprint, self._specs(blueprint, blueprint.servers))
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(servers.close)
            servers.start()
            on_failure.pop_all()
        return servers

    def clear(self, *, wait: bool = False) -> None:
        """Remove the servers that wait. With `wait`, all removed copies have released their locks afterwards."""
        while self._waiting:
            self._waiting.popitem()[1].close()
        if wait:
            await_removed_copies(self._cluster)

    def spec_of(self, name: str, blueprint: Blueprint) -> Spec:
        """Return the version of a service that the blueprint asks for."""
        if name in blueprint.new:
            return new_spec_of(self._release, name)
        if name in blueprint.old:
            return self._release.changes[name].old_spec
        return dict(self._release.services[name].inspect()["Spec"])

    def _specs(self, blueprint: Blueprint, names: Collection[str]) -> dict[str, Spec]:
        specs = {name: self.spec_of(name, blueprint) for name in names}
        if blueprint.instrument:
            nodes = {key: self._cluster.node(name) for name, key in self._cluster.node_ids().items()}
            for name in names:
                specs[name] = blueprint.instrument(name, specs[name], nodes[node_of(self._release.services[name])])
        return specs

    def _copy(self, blueprint: Blueprint, specs: Mapping[str, Spec]) -> SwarmCopy:
        path = {name: self._release.services[name] for name in blueprint.servers}
        by_full_name = {service.name: specs[name] for name, service in path.items()}
        changed = [service.name for name, service in path.items() if name in blueprint.old | blueprint.new]
        return SwarmCopy(self._cluster, blueprint.label, list(path.values()), by_full_name, changed, self._workload)

    def _await(self, servers: SwarmCopy) -> None:
        origin = public_origin(self._workload, published_port(self._entrance, self._workload.port))
        servers.ready(Probe.of_origin(origin), START_SECONDS)

"""Runs one version beside the stack, with stores and volumes of its own: empty ones, or a twin's copies of all.

The copies find such a store through `/etc/hosts`, which applies from their first instruction on. A firewall in each
container of a twin also rejects any connection that leaves the twin.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Iterable, Mapping, Sequence

from pytest_swarm.analysis.audits.release.experiments import PartKind
from pytest_swarm.analysis.single_instances import STORE_PORTS
from pytest_swarm.checks.release.stages.swarm.blueprint import PrivateData
from pytest_swarm.checks.release.stages.swarm.containers import containers_of, is_any_runnable
from pytest_swarm.checks.release.stages.swarm.private_volumes import PrivateVolumes
from pytest_swarm.checks.release.stages.swarm.snapshot import is_copied
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import (
    ApiObject,
    is_live,
    is_running,
    parse_timestamp,
    service_addresses,
    task_addresses,
)
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.one_shot import TaskExit, run_once, with_command
from pytest_swarm.cluster.services.service_copy import TWIN_LABEL
from pytest_swarm.cluster.services.service_spec import Spec, mounts_of, with_container
from pytest_swarm.cluster.services.task_ports import connection_tables, socket_tables
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.stack.copies import CopiedServices, SwarmCopy, TaskContainer, node_of
from pytest_swarm.stack.copy_specs import firewall_script, host_entries, names_of
from pytest_swarm.stack.release import Migration, Release

_POLL_SECONDS = 0.1
_IDLE_SAMPLES = 2
_MAX_GRACE_SECONDS = 30

CopyServers = Callable[[Mapping[str, Spec]], SwarmCopy]


class PrivateStack:
    """`specs` has all services of the stack. The caller closes it. The methods raise what `sweep_errors` lists."""

    def __init__(self, cluster: Cluster, release: Release, specs: Mapping[str, Spec], data: PrivateData) -> None:
        self._cluster = cluster
        self._release = release
        self._data = data
        self._stack = data.stack
        self._snapshot = data.snapshot
        self._has_old_data = bool(data.snapshot) and not data.is_first_deploy
        self._deadline = data.deadline
        self._seconds = data.deadline - time.monotonic()
        """Each later start gets as long as the first."""
        self._specs = self._completed(specs)
        self._names = {service.name: name for name, service in release.services.items()}
        suffix = f"fresh{secrets.token_hex(3)}"
        empty = [source for part in data.fresh for source in data.stack.sources[part] if not self._has_old_data]
        # The other version may run on a twin's data too.
        versions = (spec for change in release.changes.values() for spec in (change.old_spec, change.new_spec))
        migrations = (each.spec for each in release.migrations)
        every_spec = [*self._specs.values(), *versions, *migrations] if data.snapshot else []
        copied = [mount["Source"] for spec in every_spec for mount in mounts_of(spec) if is_copied(mount)]
        self._volumes = PrivateVolumes(cluster, suffix, empty, copied)
        self._stores = CopiedServices(cluster, suffix)
        self._helpers = CopiedServices(cluster, suffix)
        self._servers: list[SwarmCopy] = []
        self._of_stores: dict[str, ApiObject] = {}
        self._of_servers: dict[str, ApiObject] = {}
        """These two have the task that stands for each service of the stack."""

    def start(self, copy_servers: CopyServers) -> SwarmCopy:
        """Start the copies in the order of a first deploy, and return the servers, which have had no request yet."""
        stack, fresh, *_ = self._data
        stores = [part.name for part in fresh if part.kind is PartKind.STORE]
        if self._snapshot:
            self._volumes.restore(self._snapshot)
        self._volumes.adopt_owners()
        self._start_stores([name for name in stores if name in stack.inner_stores])
        self._start_stores([name for name in stores if name not in stack.inner_stores])
        if self._data.on_stores:
            self._data.on_stores(self)
        # Only then can these commands not reach the stack's own data.
        is_all_fresh = len(fresh) == len(stack.sources) > 1 and not self._has_old_data
        before, after = self._installation() if is_all_fresh else self._migrations()
        self._run(before)
        # No request may precede the seeds, because the application may cache what it finds.
        servers = self._start_services(copy_servers)
        self._volumes.adopt_owners()  # again, because Docker fills an empty volume from the image, with its owner
        self._run(after)
        return servers

    def serve(self, copy_servers: CopyServers, specs: Mapping[str, Spec]) -> SwarmCopy:
        """Start further servers on the stores of a twin, which may have another version."""
        self._deadline = time.monotonic() + self._seconds
        servers = self._start_servers(copy_servers, self._completed(specs))
        self._seal([container.task for container in servers.containers.values()])
        return servers

    def migrate_again(self) -> None:
        """Run the old version's counterpart of each of the release's migrations."""
        self._deadline = time.monotonic() + self._seconds
        self._run(self._as_old(each) for each in self._release.migrations if each.name in self._specs)

    def migrate(self) -> None:
        self._deadline = time.monotonic() + self._seconds
        self._run(self._release.migrations)

    def restart(self, copy_servers: CopyServers, specs: Mapping[str, Spec]) -> SwarmCopy:
        """Stop the servers and the workers as an update does, and start new ones, which may have another version."""
        self._deadline = time.monotonic() + self._seconds
        for name, task in self.running_tasks():
            grace = lookup(self._specs[name], "TaskTemplate.ContainerSpec.StopGracePeriod") or 10**10
            if name not in self._of_stores:
                container = task["Status"]["ContainerStatus"]["ContainerID"]
                self._cluster.node_of(task).client.api.stop(container, min(grace // 10**9, _MAX_GRACE_SECONDS))
        self._close_services()
        self._specs = self._completed(specs)
        self._helpers = CopiedServices(self._cluster, f"fresh{secrets.token_hex(3)}")
        return self._start_services(copy_servers)

    def running_tasks(self) -> list[tuple[str, ApiObject]]:
        """Return each with the name of its service in the stack. A server may listen before it is called running."""
        live = ((name, task) for name, task in self._tasks() if is_live(task))
        return [(name, task) for name, task in live if lookup(task, "Status.ContainerStatus.ContainerID")]

    def tasks(self) -> dict[str, str]:
        """Return the name of each task's service, by the task's ID."""
        return {task["ID"]: name for name, task in self._tasks()}

    def addresses(self) -> dict[int, str]:
        """Return HOST:PORT in place of each port that the stack publishes."""
        return self._stores.addresses() | self._helpers.addresses() | self._servers[0].addresses()

    def check(self) -> None:
        """Raise CopyFailed if a copy has used the stack's own store instead of a fresh one."""
        tasks = [*self._of_stores.values(), *self._of_servers.values()] if self._of_stores else ()
        tables = "".join(connection_tables(self._cluster, task) for task in tasks)
        for name in self._of_stores:
            store = self._release.services[name]
            addresses = service_addresses(store.inspect(), list(filter(is_running, store.tasks())))
            if any(f" dst={address} " in tables for address in addresses):
                raise CopyFailed(f"a copy connected to the stack's own {name} instead of the fresh one")

    def close(self) -> None:
        self._close_services()
        self._stores.close(keep_logs=bool(self._snapshot))
        self._volumes.close()

    @property
    def _time_left(self) -> float:
        return max(round(self._deadline - time.monotonic()), 1)

    def _completed(self, specs: Mapping[str, Spec]) -> dict[str, Spec]:
        snapshot = self._snapshot if self._has_old_data else None
        return {name: snapshot.completed(name, spec) if snapshot else spec for name, spec in specs.items()}

    def _start_services(self, copy_servers: CopyServers) -> SwarmCopy:
        servers = self._start_servers(copy_servers, self._specs)
        self._of_servers = {self._names[name]: container.task for name, container in servers.containers.items()}
        for name in self._stack.helpers if len(self._data.fresh) > 1 or self._snapshot else ():
            if not (self._data.is_old and name in self._release.added):
                spec = self._private(self._specs[name], self._of_stores | self._of_servers)
                self._helpers.create(name, self._release.services[name], spec)
        if self._snapshot:
            wait_until(
                self._have_helpers_started, what="the twin's workers", timeout=self._time_left, interval=_POLL_SECONDS
            )
            self._seal([task for _, task in self.running_tasks()])
        return servers

    def _start_servers(self, copy_servers: CopyServers, specs: Mapping[str, Spec]) -> SwarmCopy:
        servers = copy_servers({name: self._private(specs[name], self._of_stores) for name in self._stack.servers})
        self._servers.append(servers)
        servers.start()
        servers.connect(self._time_left)
        return servers

    def _close_services(self) -> None:
        while self._servers:
            self._servers.pop().close()
        self._helpers.close(keep_logs=bool(self._snapshot))

    def _have_helpers_started(self) -> Done[None] | NotYet:
        """One may have exited, which only its log shows."""
        started = {name for name, task in self._tasks() if is_running(task) or not is_live(task)}
        return Done(None) if started >= self._helpers.ids.keys() else NotYet("they have not started")

    def _tasks(self) -> list[tuple[str, ApiObject]]:
        names = {key: name for name, key in (*self._stores.ids.items(), *self._helpers.ids.items())}
        names |= {key: self._names[name] for servers in self._servers for name, key in servers.ids.items()}
        tasks = self._cluster.api.tasks(filters={"service": list(names)}) if names else ()
        return [(names[task["ServiceID"]], task) for task in tasks]

    def _seal(self, tasks: Sequence[ApiObject]) -> None:
        """Let these tasks of a twin connect only to each other, and to its stores."""
        allowed = {address for task in (*tasks, *self._of_stores.values()) for address in task_addresses(task)}
        script = firewall_script(sorted(address for address in allowed if ":" not in address))
        for task in tasks:
            container = TaskContainer.of(self._cluster, task)
            container.node.run_command(container.in_network("nft", script))

    def _start_stores(self, names: Sequence[str]) -> None:
        for name in names:
            # A store may connect to itself by name, as a replica set does.
            spec = self._private(self._specs[name], self._of_stores, [name] if self._snapshot else ())
            self._stores.create(name, self._release.services[name], spec)
        self._of_stores |= {name: self._await_store(name) for name in names}

    def _await_store(self, name: str) -> ApiObject:
        ports = set(self._stack.store_ports[name])
        wanted = ports & STORE_PORTS or ports

        def listens() -> Done[ApiObject] | NotYet:
            task = self._stores.task_of(name)
            if task is None or not is_running(task):
                return NotYet("it has not started")
            if wanted and not wanted & listening_ports(socket_tables(self._cluster, task)):
                return NotYet("it accepts no connections")
            # PostgreSQL and Redis listen while they recover their files.
            containers = containers_of(self._cluster, [self._stores.ids[name]]) if self._snapshot else ()
            if any(is_any_runnable(containers) for _ in range(_IDLE_SAMPLES)):
                return NotYet("it is still recovering its data")
            return Done(task)

        return wait_until(listens, what=f"a fresh {name}", timeout=self._time_left, interval=_POLL_SECONDS)

    def _migrations(self) -> tuple[list[Migration], list[Migration]]:
        """Return the migrations of a twin: those before its servers start, and those that need a server."""
        migrations = self._release.migrations if self._data.is_migrated else ()
        early = [each for each in migrations if set(each.needs).isdisjoint(self._stack.servers)]
        return early, [each for each in migrations if each not in early]

    def _installation(self) -> tuple[list[Migration], list[Migration]]:
        """Return what a first deploy of the version runs once: before its servers start, and after that."""
        release = self._release

        def created(name: str) -> float:
            return parse_timestamp(release.services[name].inspect()["CreatedAt"])

        migrations = [each for each in release.migrations if each.is_command or not self._data.is_old]
        changed = {migration.name for migration in migrations if not migration.is_command}
        unchanged = [name for name in self._stack.one_shots if name not in changed]
        early = [name for name in unchanged if created(name) < created(release.main)]
        before = [Migration(name, self._specs[name]) for name in early]
        before += map(self._as_old, migrations) if self._data.is_old else migrations
        after = [Migration(name, self._specs[name]) for name in unchanged if name not in early]
        seeds = self._cluster.stack_facts[release.services[release.main].deployment.stack].seeds
        for command in seeds.commands:
            node = node_of(release.services[seeds.service])
            spec = with_command(
                self._specs[seeds.service], command, node, replaces_entrypoint=seeds.replaces_entrypoint
            )
            after.append(Migration(seeds.service, spec))
        return before, after

    def _as_old(self, migration: Migration) -> Migration:
        """Return it with the old version's image, mounts and variables."""
        own = self._specs[migration.name]

        def with_old_container(spec: Spec) -> Spec:
            container = spec["TaskTemplate"]["ContainerSpec"]
            command = {key: container.get(key) for key in ("Command", "Args")}
            template = {**spec["TaskTemplate"], "ContainerSpec": own["TaskTemplate"]["ContainerSpec"]}
            return with_container({**spec, "TaskTemplate": template}, **command)

        if not migration.is_command:
            return Migration(migration.name, own)
        direct = migration.direct_spec and with_old_container(migration.direct_spec)
        return Migration(migration.name, with_old_container(migration.spec), direct_spec=direct)

    def _run(self, commands: Iterable[Migration]) -> None:
        for command in commands:
            ended = self._run_once(command.spec)
            if ended.is_server and command.direct_spec:
                ended = self._run_once(command.direct_spec)
            if ended.failure:
                reason = "; ".join([ended.failure, *ended.log[-1:]])
                raise CopyFailed(f"a migration or a seed failed on the private stores: {reason}")

    def _run_once(self, spec: Spec) -> TaskExit:
        """It may end before a firewall could exist, so in a twin, the names of the other services lead nowhere."""
        tasks = self._of_stores | self._of_servers
        others = [name for name in self._specs if name not in tasks] if self._snapshot else []
        return run_once(self._cluster, self._private(spec, tasks, others), self._time_left, stops_server=True)

    def _private(self, spec: Spec, tasks: Mapping[str, ApiObject], local: Iterable[str] = ()) -> Spec:
        """Return it with the private volumes and the names of these copies. The `local` services are its loopback."""
        hosts = [f"127.0.0.1 {each}" for name in local for each in names_of(self._specs[name])]
        hosts += [entry for name, task in tasks.items() for entry in host_entries(self._specs[name], task, spec)]
        hosts += spec["TaskTemplate"]["ContainerSpec"].get("Hosts") or ()
        if self._snapshot:
            spec = {**spec, "Labels": {**spec.get("Labels", {}), TWIN_LABEL: "true"}}
        return with_container(spec, Hosts=hosts, Mounts=list(self._volumes.mounts_for(spec)))

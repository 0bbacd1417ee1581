"""Runs one version beside the stack, with fresh stores and volumes in the place of some of the stack's own.

The copies find a fresh store through `/etc/hosts`, which applies from their first instruction on.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.release.experiments import PartKind
from pytest_swarm.analysis.single_instances import STORE_PORTS
from pytest_swarm.checks.release.stages.swarm.blueprint import PrivateData
from pytest_swarm.cluster.lifecycle.leftovers import STACK_LABELS
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import ApiObject, is_running, parse_timestamp, service_addresses
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.one_shot import run_once, with_command
from pytest_swarm.cluster.services.service_spec import Spec, mounts_of, pinned_image_of, with_container, with_image
from pytest_swarm.cluster.services.task_ports import connection_tables, socket_tables
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.stack.copies import CopiedServices, SwarmCopy, node_of
from pytest_swarm.stack.copy_specs import host_entries
from pytest_swarm.stack.release import Release

_POLL_SECONDS = 0.2
_ADOPT = '[ ! -d "$1" ] || { chown "$(stat -Lc %u:%g "$1")" "$2" && chmod "$(stat -Lc %a "$1")" "$2"; }'


class PrivateStack:
    """`specs` has all services of the stack. The caller closes it. The methods raise what `sweep_errors` lists."""

    def __init__(self, cluster: Cluster, release: Release, specs: Mapping[str, Spec], data: PrivateData) -> None:
        self._cluster = cluster
        self._release = release
        self._specs = specs
        self._stack, self._fresh, self._is_old, self._deadline = data
        suffix = f"fresh{secrets.token_hex(3)}"
        self._stores = [part.name for part in self._fresh if part.kind is PartKind.STORE]
        sources = [source for part in self._fresh for source in self._stack.sources[part]]
        self._volumes = {source: f"{suffix}-{number}" for number, source in enumerate(sources)}
        self._copies = CopiedServices(cluster, suffix)
        """The copies of the stores and the helpers."""
        self._tasks: dict[str, ApiObject] = {}
        """The copies that stand for a service of the stack."""
        self._servers: SwarmCopy | None = None

    def start(self, copy_servers: Callable[[Mapping[str, Spec]], SwarmCopy]) -> SwarmCopy:
        """Start the copies in the order of a first deploy, and return the servers, which have had no request yet."""
        stack = self._stack
        self._adopt_owners()
        self._start_stores([name for name in self._stores if name in stack.inner_stores])
        self._start_stores([name for name in self._stores if name not in stack.inner_stores])
        # Only then can these commands not reach the stack's own data.
        is_all_fresh = len(self._fresh) == len(stack.sources) > 1
        before, after = self._installation() if is_all_fresh else ([], [])
        self._run(before)
        self._servers = servers = copy_servers({name: self._private(self._specs[name]) for name in stack.servers})
        servers.start()
        for name in stack.helpers if len(self._fresh) > 1 else ():
            if not (self._is_old and name in self._release.added):
                self._create(name)
        # No request may precede the seeds, because the application may cache what it finds.
        servers.connect(self._time_left)
        self._tasks |= {name: servers.containers[self._release.services[name].name].task for name in stack.servers}
        self._adopt_owners()  # again, because Docker fills an empty volume from the image, with the image's owner
        self._run(after)
        return servers

    def check(self) -> None:
        """Raise CopyFailed if a copy has used the stack's own store instead of a fresh one."""
        tables = "".join(connection_tables(self._cluster, task) for task in self._tasks.values() if self._stores)
        for name in self._stores:
            store = self._release.services[name]
            addresses = service_addresses(store.inspect(), list(filter(is_running, store.tasks())))
            if any(f" dst={address} " in tables for address in addresses):
                raise CopyFailed(f"a copy connected to the stack's own {name} instead of the fresh one")

    def close(self) -> None:
        """Remove the services. The volumes have the stack's label, and are removed with the stack."""
        if self._servers is not None:
            self._servers.close()
        self._copies.close(keep_logs=False)

    @property
    def _time_left(self) -> float:
        return max(round(self._deadline - time.monotonic()), 1)

    def _adopt_owners(self) -> None:
        """Give each volume that replaces a bind mount the owner and the mode of that folder."""
        for source, name in self._volumes.items():
            for node in self._cluster.nodes:
                if source.startswith("/") and not node.is_down:
                    volume = node.client.api.create_volume(name, labels=dict(STACK_LABELS))
                    node.run_command(["sh", "-c", _ADOPT, "sh", source, volume["Mountpoint"]])

    def _start_stores(self, names: Sequence[str]) -> None:
        for name in names:
            self._create(name)
        for name in names:
            self._tasks[name] = self._await_store(name)

    def _create(self, name: str) -> None:
        self._copies.create(name, self._release.services[name], self._private(self._specs[name]))

    def _await_store(self, name: str) -> ApiObject:
        ports = set(self._stack.store_ports[name])
        wanted = ports & STORE_PORTS or ports

        def listens() -> Done[ApiObject] | NotYet:
            task = self._copies.task_of(name)
            if task is None or not is_running(task):
                return NotYet("it has not started")
            if not wanted or wanted & listening_ports(socket_tables(self._cluster, task)):
                return Done(task)
            return NotYet("it accepts no connections")

        return wait_until(listens, what=f"a fresh {name}", timeout=self._time_left, interval=_POLL_SECONDS)

    def _installation(self) -> tuple[list[Spec], list[Spec]]:
        """Return what a first deploy of the version runs once: before its servers start, and after that."""
        release = self._release

        def created(name: str) -> float:
            return parse_timestamp(release.services[name].inspect()["CreatedAt"])

        migrations = [each for each in release.migrations if each.is_command or not self._is_old]
        changed = {migration.name for migration in migrations if not migration.is_command}
        unchanged = [name for name in self._stack.one_shots if name not in changed]
        early = [name for name in unchanged if created(name) < created(release.main)]
        before = [self._specs[name] for name in early]
        for each in migrations:
            before.append(with_image(each.spec, pinned_image_of(self._specs[each.name])) if self._is_old else each.spec)
        after = [self._specs[name] for name in unchanged if name not in early]
        seeds = self._cluster.stack_facts[release.services[release.main].deployment.stack].seeds
        for command in seeds.commands:
            node = node_of(release.services[seeds.service])
            spec = self._specs[seeds.service]
            after.append(with_command(spec, command, node, replaces_entrypoint=seeds.replaces_entrypoint))
        return before, after

    def _run(self, specs: Iterable[Spec]) -> None:
        for spec in specs:
            ended = run_once(self._cluster, self._private(spec), self._time_left, stops_server=True)
            if ended.failure:
                reason = "; ".join([ended.failure, *ended.log[-1:]])
                raise CopyFailed(f"a migration or a seed failed on the fresh stores: {reason}")

    def _private(self, spec: Spec) -> Spec:
        """Return the specification with the fresh volumes, and with the names of the copies that run so far."""
        hosts = [entry for name, task in self._tasks.items() for entry in host_entries(self._specs[name], task, spec)]
        own_hosts = spec["TaskTemplate"]["ContainerSpec"].get("Hosts") or ()
        return with_container(spec, Hosts=[*hosts, *own_hosts], Mounts=list(_fresh_mounts(spec, self._volumes)))


def _fresh_mounts(spec: Spec, volumes: Mapping[str, str]) -> Iterator[Spec]:
    for mount in mounts_of(spec):
        if mount.get("Source") not in volumes:
            yield mount
            continue
        # A driver's options may name the stack's own folder.
        options = {"Labels": STACK_LABELS, "NoCopy": bool((mount.get("VolumeOptions") or {}).get("NoCopy"))}
        kept = {"Target": mount["Target"], "ReadOnly": bool(mount.get("ReadOnly"))}
        yield {"Type": "volume", "Source": volumes[mount["Source"]], "VolumeOptions": options, **kept}

"""A local cluster whose nodes are containers. It deploys services, and is reset between tests."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import itertools
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Unpack, cast

from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.cluster.access import Goal, SwarmNode
from pytest_swarm.cluster.compose.service_keywords import Translation, translate_options
from pytest_swarm.cluster.dns.watcher import DnsWatch
from pytest_swarm.cluster.faults.faults import RECOVER_SECONDS, Faults
from pytest_swarm.cluster.faults.methods import FaultMethods
from pytest_swarm.cluster.faults.roles import Role, restore_roles, roles_in
from pytest_swarm.cluster.image_methods import ImageMethods
from pytest_swarm.cluster.leader import watching_leader
from pytest_swarm.cluster.lifecycle.boot import Booted, BootPlan
from pytest_swarm.cluster.lifecycle.created import CreatedResources
from pytest_swarm.cluster.lifecycle.unreachable import guard_addresses
from pytest_swarm.cluster.manager_methods import ManagerMethods
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.exposed_ports import exposed_ports
from pytest_swarm.cluster.services.service import CONVERGE_SECONDS, Service, removal_steps
from pytest_swarm.cluster.services.service_options import (
    COMPOSE_FIELDS,
    Ports,
    ServiceOptions,
    Spec,
    read_options,
    with_options,
)
from pytest_swarm.cluster.services.service_spec import Deployment, EndpointMode, Replicas, ServiceMode, service_spec
from pytest_swarm.cluster.services.submission import api_errors, create_from_spec
from pytest_swarm.cluster.services.task_ports import DEFAULT_PORT, expected_port, observed_port
from pytest_swarm.cluster.swarm import Task, node_named, try_all
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.arguments import Command, reads_arguments
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.host.ownership import SERVICE_LABEL
from pytest_swarm.runtime.host.subnets import ipv4_pool
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.values import Duration, unexpected

if TYPE_CHECKING:
    import docker
    from docker.models.networks import Network

    from pytest_swarm.stack.stack import Stack

__tracebackhide__ = is_expected
_NAME = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?")


def _read_name(name: str) -> str:
    if not _NAME.fullmatch(name):
        raise unexpected("name", name, "1 to 63 letters, digits, '-' or '_'")
    return name


@reads_arguments
class Cluster(ImageMethods, ManagerMethods, FaultMethods):
    """A local swarm whose nodes are containers. Tests deploy services on it, update them and inject faults."""

    network: Network
    nodes: tuple[Node, ...]
    """The nodes, managers first."""

    def __init__(self, plan: BootPlan, booted: Booted, progress: Progress) -> None:
        super().__init__(plan, booted.nodes, progress)
        self.owner = plan.owner
        self.directory = plan.directory
        self.engine = plan.engine
        self.image = plan.image
        self.managers = plan.managers
        self.nodes = booted.nodes
        self._before_test: tuple[Service, ...] | None = None
        """During a test, the services that outlive it."""
        self.network = booted.network
        self.host_address: str = ipv4_pool(booted.network.attrs)["Gateway"]
        """The address at which tasks reach the engine's machine, on the ports of --swarm-allow-host-port."""
        self._host_ports = plan.host_ports
        self.boot_times = booted.times
        self.docker_version = booted.docker_version
        self.booted_at = clock.now()
        self.names_of_others: frozenset[str] = frozenset()
        """On a reused cluster, the names of the services that no test deployed."""
        self.faults = Faults(self)
        self._lasting_roles: dict[str, Role] = {
            node.name: "manager" if index < plan.managers else "worker" for index, node in enumerate(self.nodes)
        }
        """The roles that a reset restores: those before the last test, and at first those of the boot."""
        self._resources = CreatedResources(self.directory, lambda: self._before_test is not None)
        self.network_names: dict[str, dict[str, str]] = {}
        """For each stack, the names that its file gives to networks, by their keys."""
        self.faults.on_node_return = self._stack_images.catch_up
        self._link = booted.link
        self._until_closed = contextlib.ExitStack()
        self._until_closed.callback(self._stack_images.close)
        self._until_closed.callback(booted.close)
        self._until_closed.enter_context(guard_addresses(booted.network, booted.nodes))
        self._until_closed.enter_context(watching_leader(self.faults, self.orchestration))

    def node(self, name: str | SwarmNode) -> Node:
        """Return the node with this name.

        Args:
            name: `"n1"`, `"n2"` and so on; the managers come first.

        Raises:
            ValueError: There is no such node.

        Examples:
            ```python
            def test_the_first_node_is_a_manager(swarm):
                assert swarm.node("n1").client.info()["Swarm"]["ControlAvailable"]
            ```
        """
        return node_named(self.nodes, name)

    def node_of(self, task: Task) -> Node:
        """Return the node of a task. Raises ValueError if the task has none.

        Args:
            task: An item of `Service.tasks()`.

        Examples:
            ```python
            def test_the_task_runs_on_a_worker(swarm):
                web = swarm.deploy("app:1", replicas=1, constraints="node.role == worker")
                assert swarm.node_of(web.newest_task()).name == "n4"
            ```
        """
        return self.node(super().node_of(task))

    def client(self, name: str) -> docker.DockerClient:
        """Return a docker-py client connected to a node's API."""
        return self.node(name).client

    def _new_labels(self) -> dict[str, str]:
        return self._resources.labels()

    def deploy(
        self,
        image: str | Path,
        *,
        name: str | None = None,
        mode: ServiceMode = "replicated",
        replicas: Replicas = 3,
        publish: Ports | None = None,
        endpoint_mode: EndpointMode | None = None,
        timeout: Duration | None = None,
        **settings: Unpack[ServiceOptions],
    ) -> Service:
        """Create a service, and wait until all its replicas are running. It is removed after the test.

        Args:
            image: The name of an image in the local engine, which pulls it if necessary, or of one from `swarm_images`
                or `load_images`. A `Path` is a folder with a Dockerfile to build, or an archive.
            name: The service's name, which is also its DNS name on its `networks` (default: `web` and a number).
            mode: `"replicated"` (the default), or `"global"` for one task on each node that the constraints allow.
            replicas: The number of tasks of a replicated service (default: 3).
            publish: The published TCP ports with their targets, such as `{80: 8080}` or `"80:8080"`; `{}` for none. By
                default, the service is published on port 8080. The target is then the task's port 8080 if that listens,
                and otherwise the image's lowest exposed port that speaks HTTP. If the first task shows that the target
                was wrong, the service is removed and created again.
            endpoint_mode: What the service's name resolves to: a virtual IP with `"vip"` (the default), or the tasks
                with `"dnsrr"`.
            timeout: How long to wait (default: 120 s plus the time that the healthcheck allows).

        Keyword Args:
            command: A command line or its arguments, which replace the image's ENTRYPOINT.
            args: A command line or its arguments, which replace the image's CMD.
            env: Environment variables: `{"POOL": "5"}` or `["POOL=5"]`.
            secrets: Files in /run/secrets: `{"db_password": "its text", "key.pem": Path("key.pem")}`.
            configs: Files at any path, as text or a `Path`: `{"/etc/app.toml": Path("app.toml")}`.
            volumes: Volumes and mounts in Compose's short or long syntax: `["data:/data", "./static:/static:ro"]`. Each
                node has its own volumes, so a service with one replica, a writable volume and no `constraints` stays on
                one node.
            networks: Networks from `create_network`, on which services reach each other by name.
            healthcheck: A `Healthcheck`, its `test` alone, or a dict of its fields.
            stop_signal: The signal that begins the shutdown, such as `"SIGQUIT"` (default: the image's, or SIGTERM).
            stop_grace_period: The time from that signal to SIGKILL (default: 10 s). In a stop-first update, Docker
                waits only 60 s for the old task.
            init: Run an init process as PID 1, which forwards signals.
            user: The user, or `"user:group"`, by name or ID.
            cpus: The CPU limit of each task, such as 0.5.
            mem_limit: The memory limit of each task, such as `"512m"`.
            mem_reservation: The memory that a node must have free for each task.
            pids_limit: The most processes that each task may have.
            labels: The labels of the service.
            constraints: Placement constraints, such as `"node.role == worker"`.
            order: Whether an update stops the old task before it starts the new one: `"stop-first"` (the default) or
                `"start-first"`.
            parallelism: How many tasks an update replaces at once (default: 1; 0 for all).
            delay: The pause between those batches.
            monitor: How long an update monitors a new task for failure (default: the orchestrator's).
            failure_action: What the swarm does when an update fails: `"pause"` (the default), `"continue"` or
                `"rollback"`.
            max_failure_ratio: The fraction of the tasks that may fail before an update does, from 0 (the default) to 1.
            rollback_order: The `order` of a rollback (default: `"stop-first"`). A rollback has the settings of the
                version that it restores, so set them before the update.
            rollback_parallelism: How many tasks a rollback replaces at once (default: 1; 0 for all).
            rollback_delay: The pause between those batches.
            rollback_monitor: How long a rollback monitors a new task for failure (default: the orchestrator's).
            rollback_failure_action: What the swarm does when a rollback fails: `"pause"` (the default) or `"continue"`.
            rollback_max_failure_ratio: The fraction of the tasks that may fail before a rollback does (default: 0).

        Raises:
            BadArgument: A keyword is unknown, or its value is invalid.
            BadImage: The image cannot be built or loaded.
            EngineRefused: The swarm rejects the service.
            OperationFailed: The tasks keep failing, as they do if the image exists nowhere.
            InvalidRun: A task runs other content than the image had at the call.
            DeadlineExceeded: The replicas are not running in time.

        Examples:
            ```python
            def test_the_service_starts(swarm):
                web = swarm.deploy("app:1", name="web", replicas=2, env={"POOL": "5"}, order="start-first")
                assert web.inspect()["Spec"]["UpdateConfig"]["Order"] == "start-first"
            ```
        """
        own_keywords = ("image", "name", "mode", "replicas", "publish", "endpoint_mode", "timeout")
        options = read_options("deploy", settings, own_keywords)
        options = {keyword: value for keyword, value in options.items() if value is not None}
        name = _read_name(name or self._free_name())
        image, contents = self._provide_image(image)
        exposed = exposed_ports(self, image) if publish is None else []
        ports = {DEFAULT_PORT: expected_port(exposed)} if publish is None else cast(Mapping[int, int], publish)
        fields = {keyword: value for keyword, value in options.items() if keyword in Deployment.__annotations__}
        publish_mode = self.engine.publish_mode()
        if publish_mode == "host" and self.engine.needs_ipvs and options.get("networks"):
            endpoint_mode = endpoint_mode or "dnsrr"  # as for the baseline
        if mode == "global":
            replicas = len(self.nodes)
        deployment = Deployment(
            image, name, replicas, ports, publish_mode, endpoint_mode=endpoint_mode or "vip", mode=mode, **fields
        )
        with self.progress.durations.of(f"deploying {name}"):
            service = self._create(deployment, options)
            if exposed and DEFAULT_PORT not in exposed and replicas > 0:
                port = observed_port(self, service, exposed, timeout or CONVERGE_SECONDS)
                if port != ports[DEFAULT_PORT]:
                    self.progress(f"{name} serves on port {port}, not on {ports[DEFAULT_PORT]}: deploying it again")
                    service.remove()
                    service = self._create(dataclasses.replace(deployment, publish={DEFAULT_PORT: port}), options)
            service.wait_converged(timeout=timeout)
            self._verify_image(Goal(service, image, contents=contents))
            return service

    def _create(self, deployment: Deployment, options: Mapping[str, Any]) -> Service:
        spec = service_spec(deployment)
        spec = self._configuring(spec, options)(spec)
        spec["Labels"][SERVICE_LABEL] = self.owner.run
        service = Service(self, create_from_spec(self.api, spec), deployment)
        self._services.append(service)
        return service

    def create_network(self, name: str) -> str:
        """Create an overlay network unless it exists, and return its name, for `networks=` and `dns`.

        Args:
            name: The network's name. Services on one network reach each other by their names.

        Examples:
            ```python
            def test_two_services_share_a_network(swarm):
                backend = swarm.create_network("backend")
                api = swarm.deploy("app:1", name="api", replicas=1, publish={}, networks=backend)
                web = swarm.deploy("app:1", name="web", replicas=1, env={"API_HOST": api.name}, networks=backend)
                assert web.nodes()
            ```
        """
        if _read_name(name) not in (network["Name"] for network in self.api.networks()):
            self.api.create_network(name, driver="overlay", attachable=True, labels=self._resources.labels())
        return name

    def _configuring(self, spec: Spec, options: Mapping[str, Any]) -> Callable[[Spec], Spec]:
        resolved = dict(self._with_network_ids(options))
        translation = Translation({})
        if any(options.get(name) for name in COMPOSE_FIELDS):
            translation = translate_options(self, with_options(spec, resolved, {}), options, self._resources.labels())
        if translation.needs_one_node:
            resolved["constraints"] = [f"node.hostname=={self._home_of(spec['Name'])}"]
        return lambda current: with_options(current, resolved, translation.spec)

    def _home_of(self, name: str) -> str:
        """Return the node for a service's data. The last node is the one that is least likely to be the leader."""
        running = [node for service in self._services if service.name == name for node in service.nodes()]
        return running[0] if running else self.nodes[-1].name

    def deploy_stack(
        self,
        *files: str | Path,
        name: str = "",
        timeout: Duration | None = None,
        from_ref: str = "",
        migrate: Command = (),
        seed: Sequence[str] = (),
        service: str = "",
        without: Sequence[str] = (),
        profiles: Sequence[str] = (),
        secrets: Mapping[str, str | Path] | None = None,
        configs: Mapping[str, str | Path] | None = None,
    ) -> Stack:
        """Deploy Compose files as `docker stack deploy` does, and wait until every service is running.

        Images come from the local engine, which builds or pulls missing ones. Databases, caches and queues start first.
        The stack and its volumes are removed after the test.

        Args:
            *files: The Compose files, which are merged. An override file is read only if you name it.
            name: The stack's name (default: the first file's folder).
            timeout: How long to wait for each service (default: 120 s plus the time that its healthcheck allows).
            from_ref: The git ref of the old version, such as `"main"`. The project is built and deployed as it is at
                that ref, or at its merge base with `HEAD`, and `Stack.release` then releases the working tree. Without
                a ref, the stack is that of `docker compose up`, which builds only missing images.
            migrate: The command that migrates the database, such as `"alembic upgrade head"`. It runs before each
                release, and now if the database has no tables. It runs in a temporary copy of its service, and without
                a shell: write `sh -c "..."` for `&&`.
            seed: Command lines that run once, when the old version has started, such as
                `["python manage.py loaddata demo"]`.
            service: The service in which `migrate` and `seed` run, if several applications could be meant.
                `load(stack)` prefers that application too.
            without: Services to leave out, even if others depend on them.
            profiles: The Compose profiles to enable.
            secrets: The text or the `Path` of secrets that the files name, such as external ones. Both versions get
                them.
            configs: The text or the `Path` of configs that the files name.

        Raises:
            BadStack: The files cannot be deployed. The message lists every obstacle that they show.
            OperationFailed: The tasks of a service keep failing, or a command fails.
            DeadlineExceeded: A service is not running in time.

        Examples:
            ```python
            def test_release(swarm, load):
                stack = swarm.deploy_stack("compose.yml", from_ref="main", migrate="python3 migrate.py")
                with load(stack, locustfile="locustfile.py"):
                    stack.release()
            ```
        """
        from pytest_swarm.stack.deploy_stack import StackArguments, deploy_project

        contents = {"secrets": secrets or {}, "configs": configs or {}}
        arguments = StackArguments(files, name, from_ref, tuple(migrate), seed, service, without, profiles, contents)
        return deploy_project(self, arguments, timeout)

    def _check_shutdown(self, service: Service, request: Mapping[str, Any]) -> ShutdownAudit:
        from pytest_swarm.checks.shutdown.explicit import check_service

        audit = check_service(self, service, request)
        self.shutdown_checks.append(audit)
        return audit

    def _free_name(self) -> str:
        numbers = itertools.count(len(self._services) + 1)
        return next(name for name in (f"web{number}" for number in numbers) if name not in self.names_of_others)

    def dns(self, service: Service, name: str = "", *, network: str = "", image: str | Path = "") -> DnsWatch:
        """Prepare a watch that queries a DNS name from a task on every node, 20 times per second.

        The watch runs inside its `with` block. Afterwards, its `ledger` compares each response with the containers that
        ran at the time.

        Args:
            service: The service whose containers the responses should name.
            name: The name to query (default: the service's). `"tasks.NAME"` resolves to the service's ready tasks,
                or on `swarmd` to its started ones while none is ready. Watch that one to see a change: the service's
                own name resolves to its virtual IP, if it has one.
            network: The network to query on, if the service has several. In a stack, give its key in the Compose file.
            image: The image of the querying tasks, as for `deploy`. It must contain Python (default: the service's).

        Raises:
            BadArgument: The service has no such network, or has several and none is given.

        Examples:
            ```python
            def test_dns_while_scaling(swarm):
                backend = swarm.create_network("backend")
                web = swarm.deploy("app:1", name="web", replicas=1, publish={}, networks=backend)
                with swarm.dns(web, "tasks.web") as watch:
                    web.scale(2)
                assert watch.ledger.changes > 0
                assert watch.ledger.wrong_answers == 0, watch.ledger.explain()
            ```
        """
        image = self._provide_image(image).name if image else service.deployment.image
        stack = service.deployment.stack
        network = self.network_names.get(stack, {}).get(network, network)
        return DnsWatch(self, service, name or service.name, network, image, self.orchestration.records.append)

    def activate_all(self) -> None:
        """Activate every drained or paused node. Failures are raised together as an ExceptionGroup.

        Examples:
            ```python
            def test_every_node_takes_tasks_again(swarm):
                swarm.drain("n4", wait=False)
                swarm.activate_all()
                assert len(swarm.deploy("app:1", mode="global").nodes()) == 4
            ```
        """
        names = [name for name, node in self._inspect_nodes().items() if node["Spec"]["Availability"] != "active"]
        try_all("nodes could not be activated", [functools.partial(self.activate, name) for name in names])

    def reset(self, *, keep: Collection[Service] = ()) -> None:
        """Heal all faults and verify that they are gone, restore the nodes' roles, remove all services except those in
        `keep` and what a test created for them, and activate all nodes.

        Every step is attempted; failures are raised together as an ExceptionGroup.
        """
        steps = [
            lambda: self.heal(wait=False),
            self.faults.verify,
            self.faults.settle,
            self._restore_roles,
            *removal_steps(service for service in self._services if service not in keep),
            lambda: self._resources.remove_unused(self.api, self.nodes),
            self.activate_all,
        ]
        try_all("the cluster could not be reset", steps)

    def _restore_roles(self) -> None:
        if restore_roles(self, self._lasting_roles, roles_in(self._list_nodes())):
            self.faults.wait_recovered(RECOVER_SECONDS)

    def close(self) -> None:
        """Stop observing the services and close the connections to the nodes. The containers keep running."""
        self._stop_watching()
        for fault in self.faults.active:
            fault.cancel_limit()  # its nodes may be gone by then
        self._until_closed.close()


@contextlib.contextmanager
def during_test(cluster: Cluster) -> Iterator[None]:
    """In this context, new services, networks, secrets, configs, volumes and roles belong to the test, for `reset`."""
    with contextlib.suppress(*api_errors()):  # this test may not need a leader
        roles = roles_in(cluster.api.nodes())
        cluster._lasting_roles = {name: roles.get(name, role) for name, role in cluster._lasting_roles.items()}
    cluster._before_test = cluster.services
    try:
        yield
    finally:
        cluster._before_test = None

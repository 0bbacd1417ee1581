"""A cluster of the tests' own: beside what `Swarm` can, it deploys services, and any part of it can be broken."""

from __future__ import annotations

import contextlib
import functools
import itertools
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.access import SwarmNode
from pytest_swarm.cluster.boot import Booted, BootPlan, boot, wait_until_ready
from pytest_swarm.cluster.cleanup import owning
from pytest_swarm.cluster.folder import holding
from pytest_swarm.cluster.leftovers import remove_stacks
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.persistent import ClusterSpec, Found
from pytest_swarm.cluster.service import CONVERGE_SECONDS, Service
from pytest_swarm.cluster.service_spec import Deployment, EndpointMode, Healthcheck, Order, service_spec
from pytest_swarm.cluster.swarm import Swarm, node_named, try_all
from pytest_swarm.dns.watcher import DnsWatch
from pytest_swarm.faults.fault import Fault
from pytest_swarm.faults.faults import Faults
from pytest_swarm.faults.methods import FaultMethods
from pytest_swarm.host.ownership import SERVICE_LABEL
from pytest_swarm.images.services import Archive, Source, as_archives, load_into_all
from pytest_swarm.images.unpacked import Unpacked
from pytest_swarm.providers import reuse
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.compose_files import BadStack, find_file, resolve
from pytest_swarm.stack.plan import plan_stack, stack_name
from pytest_swarm.stack.stack import Stack, deploy, image_sources

if TYPE_CHECKING:
    import docker
    from docker.models.networks import Network

__tracebackhide__ = is_expected


class Cluster(Swarm, FaultMethods):
    """A running cluster. `operations` lists what was done to it, for the phases of a load.

    `names_of_others` are those of services that somebody else has deployed on a cluster that is used again.
    """

    nodes: tuple[Node, ...]
    network: Network

    def __init__(self, plan: BootPlan, booted: Booted, progress: Progress) -> None:
        super().__init__(progress)
        self.host = plan.host
        self.owner = plan.owner
        self.directory = plan.directory
        self.engine = plan.engine
        self.image = plan.image
        self.managers = plan.managers
        self.nodes = booted.nodes
        self.network = booted.network
        self.boot_times = booted.times
        self.docker_version = booted.docker_version
        self.booted_at = time.time()
        self.names_of_others: frozenset[str] = frozenset()
        self.faults = Faults(self)

    @property
    def api(self) -> Any:
        """The low-level docker-py client of the first manager that no fault keeps from its fellows."""
        return self.faults.usable_managers()[0].client.api

    @property
    def leader(self) -> Node:
        """The manager that leads now. Raises DeadlineExceeded when there is none for 30 s."""
        return self.wait_for_leader()

    def wait_for_leader(self, timeout: float = 30.0) -> Node:
        """Wait until a manager that no fault keeps from its fellows names a leader, and return that leader.

        Raises DeadlineExceeded after `timeout` seconds.
        """
        return wait_until(self._find_leader, what="a leader", timeout=timeout, interval=0.02)

    def failover_seconds(self, fault: Fault, timeout: float = 30.0) -> float:
        """Wait until the managers that no fault keeps from their fellows name a leader; return the seconds since the
        fault began.

        They cannot name one that they do not reach. A failover is only seen by asking, so ask right after the fault.
        Raises DeadlineExceeded after `timeout` seconds.
        """
        self.wait_for_leader(timeout)
        return time.time() - fault.started

    def node(self, name: str | SwarmNode) -> Node:
        """Return a node by its name, n1 to nN."""
        return node_named(self.nodes, name)

    def node_of(self, task: Mapping[str, Any]) -> Node:
        """Ask which node a task is on, as the API describes the task; ValueError when it is on none of them."""
        return self.node(self._node_name_of(task))

    def client(self, name: str) -> docker.DockerClient:
        """Return a docker-py client of a node's own API."""
        return self.node(name).client

    def wait_ready(self, timeout: float = 60.0) -> None:
        """Wait until all nodes are Ready and all managers reachable."""
        wait_until_ready(self.faults.usable_managers()[0], len(self.nodes), self.managers, timeout)

    def wait_answering(self, timeout: float = 30.0) -> None:
        """Wait until each node's API answers that no fault keeps away: a daemon that has crashed is started again.

        Raises DeadlineExceeded after `timeout` seconds.
        """
        if isinstance(self._all_answer(), Done):
            return
        wait_until(self._all_answer, what="every node's API", timeout=timeout)
        # What the daemon was part of takes it in again.
        self.wait_for_leader(timeout)

    def load_images(self, images: Mapping[str, Source]) -> None:
        """Bring images into every node, in parallel, each under the name it is mapped from.

        Raises BadImage for what is no image.
        """
        from pytest_swarm.host.folders import cache_directory

        self.load_archives(as_archives(images, self.host, cache_directory(), self.progress))

    def load_archives(self, archives: Mapping[str, Archive]) -> None:
        """Bring archives into every node, in parallel. Raises BadImage for one that holds no image."""
        load_into_all([node.client for node in self.nodes], archives)

    def deploy(
        self,
        image: str,
        *,
        name: str | None = None,
        replicas: int = 3,
        publish: Mapping[int, int] | None = None,
        order: Order = "stop-first",
        parallelism: int = 1,
        delay: float = 0.0,
        monitor: float | None = None,
        stop_grace_period: float | None = None,
        command: Sequence[str] | None = None,
        args: Sequence[str] | None = None,
        env: Mapping[str, str] | None = None,
        labels: Mapping[str, str] | None = None,
        constraints: Sequence[str] = (),
        healthcheck: Healthcheck | None = None,
        networks: Sequence[str] = (),
        endpoint_mode: EndpointMode = "vip",
        timeout: float = CONVERGE_SECONDS,
    ) -> Service:
        """Create a service and wait until all replicas run.

        `publish` maps published to target TCP ports, {8080: 8080} by default. `command` stands in for the image's
        ENTRYPOINT, `args` for its CMD, as in `docker service create IMAGE ARGS`. Times are seconds.
        Raises docker.errors.APIError for what the cluster refuses, DeadlineExceeded after `timeout`.
        """
        deployment = Deployment(
            image=image,
            name=name or self._free_name(),
            replicas=replicas,
            publish={8080: 8080} if publish is None else publish,
            publish_mode=self.engine.publish_mode(),
            order=order,
            parallelism=parallelism,
            delay=delay,
            monitor=monitor,
            stop_grace_period=stop_grace_period,
            command=command,
            args=args,
            env=env or {},
            labels=labels or {},
            constraints=constraints,
            healthcheck=healthcheck,
            networks=networks,
            endpoint_mode=endpoint_mode,
        )
        with self.progress.durations.of(f"deploying {deployment.name}"):
            spec = service_spec(deployment)
            created = self.api.create_service(
                spec["TaskTemplate"],
                name=spec["Name"],
                labels=spec["Labels"] | {SERVICE_LABEL: self.owner.run},
                mode=spec["Mode"],
                update_config=spec["UpdateConfig"],
                endpoint_spec=spec["EndpointSpec"],
            )
            service = Service(self, created["ID"], deployment)
            self._services.append(service)
            service.wait_converged(timeout=timeout)
            return service

    def deploy_stack(self, *files: str | Path, name: str = "", timeout: float = CONVERGE_SECONDS) -> Stack:
        """Deploy compose files by `docker stack deploy` and wait until every service runs.

        Images come from the local engine, or are built where the file says `build:`. The stack is called `name`, or
        like its folder. Raises BadStack with one line that says what would be right, and as `deploy` does.
        """
        paths = [find_file(Path(file)) for file in files]
        if not paths:
            raise BadStack("deploy_stack needs a compose file")
        name = name or stack_name(paths[0].parent)
        plan = plan_stack(name, resolve(paths, self.progress), self.engine.publish_mode())
        self.load_images(image_sources(self.host, plan))
        return deploy(self, plan, timeout)

    def _free_name(self) -> str:
        numbers = itertools.count(len(self._services) + 1)
        return next(name for name in (f"web{number}" for number in numbers) if name not in self.names_of_others)

    def dns(self, service: Service, name: str = "", *, network: str, image: str = "") -> DnsWatch:
        """Watch a name (the service's own, unless said otherwise) from a task on every node.

        `image` must have a Python; it is the service's own unless said otherwise.
        """
        return DnsWatch(self, service, name or service.name, network, image or service.deployment.image)

    def activate_all(self) -> None:
        """Undo every drain. Raises ExceptionGroup when all nodes have been tried and some failed."""
        names = [node["Description"]["Hostname"] for node in self.api.nodes() if _is_inactive(node)]
        try_all("nodes could not be activated", [functools.partial(self.activate, name) for name in names])

    # The end -------------------------------------------------------------------------------------------------

    def reset(self, *, keep: Collection[Service] = ()) -> None:
        """Heal all faults, remove all services but those to keep, and undo every drain.

        Raises ExceptionGroup when all of it has been tried and some failed.
        """
        removals = [service.remove for service in self._services if service not in keep]
        try_all("the cluster could not be reset", [self.heal, *removals, self.activate_all])

    def close(self) -> None:
        """Stop watching the services and close the connections to the nodes; the containers stay."""
        self._stop_watching()
        for node in self.nodes:
            node.close()

    def _all_answer(self) -> Done[None] | NotYet:
        from docker.errors import APIError, DockerException

        for node in self.nodes:
            if not node.is_down:
                try:
                    node.client.api.nodes()
                except APIError:
                    continue  # a refusal, as a worker's, is an answer too
                except (DockerException, OSError) as error:
                    return NotYet(f"{node.name}: {error}")
        return Done(None)

    def _find_leader(self) -> Done[Node] | NotYet:
        from docker.errors import DockerException

        for node in self.faults.usable_managers():
            try:
                listing = node.client.api.nodes()
            except (DockerException, OSError):
                continue
            for each in listing:
                if (each.get("ManagerStatus") or {}).get("Leader"):
                    return Done(self.node(each["Description"]["Hostname"]))
        return NotYet("no manager names a leader")


def _is_inactive(node: Mapping[str, Any]) -> bool:
    return bool(node["Spec"]["Availability"] != "active")


@contextmanager
def running_cluster(
    host: docker.DockerClient,
    wanted: ClusterSpec,
    progress: Progress,
    unpacked: Unpacked | None = None,
    *,
    keep: Callable[[], bool],
) -> Iterator[Cluster]:
    """Boot a cluster and remove it at the end, whatever happens, unless `keep` then says otherwise.

    What a failed or interrupted boot has made so far is removed as well. The nodes' engines have the `unpacked` images
    at their start.
    """
    with owning(host, progress, keep=keep) as (owner, directory):
        plan = wanted.plan(host, owner, directory, unpacked=unpacked)
        with contextlib.closing(_boot(plan, progress)) as cluster:
            yield cluster


@contextmanager
def staying_cluster(
    host: docker.DockerClient, wanted: ClusterSpec, progress: Progress, unpacked: Unpacked | None
) -> Iterator[Cluster]:
    """As `running_cluster`, for one that stays, whatever happens, once it has booted."""
    with contextlib.ExitStack() as stack:
        with owning(host, progress, keep=lambda: True) as (owner, directory):
            stack.enter_context(holding(directory))
            plan = wanted.plan(host, owner, directory, unpacked=unpacked)
            cluster = stack.enter_context(contextlib.closing(_boot(plan, progress)))
        yield cluster


def _boot(plan: BootPlan, progress: Progress) -> Cluster:
    with progress.durations.of("boot"):
        return Cluster(plan, boot(plan, progress), progress)


@contextmanager
def reused_cluster(
    host: docker.DockerClient, wanted: ClusterSpec, claim: Found, progress: Progress
) -> Iterator[Cluster]:
    """Take up a cluster that runs, rid of what earlier sessions have deployed there.

    Raises CannotReuse when it does not come back, or does not get rid of that.
    """
    from docker.errors import DockerException

    plan = wanted.plan(host, claim.owner, claim.directory)
    with progress.durations.of("taking up the cluster"):
        booted = reuse.attach(plan, claim, progress)
    with contextlib.closing(Cluster(plan, booted, progress)) as cluster:
        with progress.durations.of("removing what was left there"):
            try:
                cluster.names_of_others = reuse.tidy(cluster.api, cluster.activate_all)
                remove_stacks(cluster.api, cluster.nodes, cluster.directory)
            except (DeadlineExceeded, DockerException, RuntimeError, OSError) as error:
                raise reuse.CannotReuse(
                    f"what its last session left cannot be removed: {one_line(error)}; "
                    f"remove it: pytest-swarm-cleanup {claim.owner.run}"
                ) from None
        yield cluster

"""Random histories: user operations and faults act on a simulated cluster, which must then converge.

The seed determines the history. Seeds that are multiples of 3 are fault-free, and in them no service may ever have
fewer ready tasks than its update parallelism allows. Seeds with `seed % 5 == 4` include jobs.
"""

from collections import Counter
from collections.abc import Callable
from random import Random

from orchestrator.model.container import ContainerSpec, Mount
from orchestrator.model.network import Network
from orchestrator.model.node import Availability, Node, NodeSpec
from orchestrator.model.replacing import replace
from orchestrator.model.service import (
    EndpointSpec,
    FailureAction,
    NetworkReference,
    Placement,
    PortConfig,
    Resources,
    RestartCondition,
    RestartPolicy,
    Service,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
    UpdateOrder,
    update_config_or_default,
)
from orchestrator.state.actions import (
    CreateNetwork,
    CreateService,
    RemoveService,
    RollbackService,
    UpdateNodeSpec,
    UpdateService,
)
from tests.fakes.simulated_cluster import SimulatedCluster
from tests.fakes.simulated_container import BAD_IMAGE, CRASHING_IMAGE
from tests.simulation.event_counts import EventCounts, count_events
from tests.simulation.properties import has_converged, min_ready
from tests.simulation.recovery import LARGE_RESERVATION, SMALL_RESERVATION, Recovery

RESTART_PROBABILITY = 0.1
"""The probability of an agent restart after each event, even without faults: an upgrade restarts every agent."""
REBOOT_PROBABILITY = 0.05
"""The probability of a graceful reboot of a machine after each event."""


class History:
    """One seeded run."""

    def __init__(self, seed: int) -> None:
        self.random = Random(f"history {seed}")
        self.cluster = SimulatedCluster(seed, nodes=self.random.randint(3, 5))
        self.is_fault_free = seed % 3 == 0
        self.has_jobs = seed % 5 == 4
        self._networks = Random(f"networks {seed}")
        """Each feature has its own generator, so that adding a feature leaves existing histories unchanged."""
        self._resources = Random(f"resources {seed}")
        self._pulls = Random(f"pulls {seed}")
        self._restarts = Random(f"restarts {seed}")
        self._reboots = Random(f"reboots {seed}")
        self._volumes = Random(f"volumes {seed}")
        self._network_ids: list[str] = []
        self._names = 0
        self._failed_nodes: list[str] = []
        """Nodes that have failed permanently."""
        self._constrained: set[str] = set()
        """Services that have ever had placement constraints."""
        self._changed_at: dict[str, float] = {}
        """The time of the user's last change to each service."""

    def run(self) -> EventCounts:
        """Run the history and return its event counts. Raises `InvariantBroken`."""
        cluster = self.cluster
        self._advance(self.random.uniform(1.0, 5.0))
        if not self.is_fault_free:
            self._enable_faults()
        cluster.conditions.slow_pull = self._pulls.choice((0.0, 0.0, 0.05))
        cluster.conditions.most_tasks = self._volumes.choice((5, 20, 20))
        self._create_networks()
        self._create()
        for _ in range(self.random.randint(5, 14)):
            self._advance(self.random.choice((0.01, 0.1, 1.0, 4.0, 15.0)) * self.random.uniform(0.5, 1.5))
            self.random.choices(self._events, self._weights)[0]()
            if self._restarts.random() < RESTART_PROBABILITY:
                self._restart_agent()
            if self._reboots.random() < REBOOT_PROBABILITY:
                self._reboot()
        Recovery(cluster, self._failed_nodes, self._network_ids).run()
        return count_events(cluster.invariants.log) + Counter({"early start": len(cluster.invariants.early_starts)})

    # Events ------------------------------------------------------------------------------------------------

    @property
    def _events(self) -> list[Callable[[], None]]:
        operations = [self._create, self._scale, self._update, self._update, self._rollback, self._remove]
        operations += [self._change_availability, self._interrupt_update, self._flap, self._relabel]
        faults = [self._kill, self._partition, self._change_leader, self._break_session]
        return operations if self.is_fault_free else operations + faults

    @property
    def _weights(self) -> list[int]:
        operations = [2, 3, 4, 2, 1, 1, 2, 2, 1, 1]
        return operations if self.is_fault_free else [*operations, 2, 1, 1, 1]

    def _enable_faults(self) -> None:
        conditions = self.cluster.conditions
        conditions.failure = self.random.choice((0.0, 0.02, 0.1))
        conditions.slow_network = self.random.choice((0.0, 0.01, 0.05))
        conditions.longest_connection = self.random.choice((0.5, 3.0, 90.0))
        self.cluster.message_loss = self.random.choice((0.0, 0.01, 0.03))

    def _create(self) -> None:
        if len(self.cluster.state.services) >= 3:
            return
        self._names += 1
        if self.has_jobs and self.random.random() < 0.4:
            self._create_job()
            return
        mode = ServiceMode.GLOBAL if self.random.random() < 0.2 else ServiceMode.REPLICATED
        published = 8000 + self._names if self.random.random() < 0.6 else 0
        ports = (PortConfig(80, published),) if self.random.random() < 0.8 else ()
        spec = ServiceSpec(
            name=f"service{self._names}",
            task=self._task_spec("good:1"),
            labels=self._labels(),
            mode=mode,
            replicas=self.random.randint(0, 6) if mode is ServiceMode.REPLICATED else None,
            update=self._update_config(),
            rollback=self._update_config(),
            endpoint=EndpointSpec(ports=ports),
        )
        service_id = self.cluster.new_id()
        if spec.task.placement is not None and spec.task.placement.constraints:
            self._constrained.add(service_id)
        self.cluster.propose((CreateService(Service(service_id, self._with_volume(spec), 0)),))

    def _with_volume(self, spec: ServiceSpec) -> ServiceSpec:
        """Randomly add a volume, which forbids overlap in a slot.

        Only services without ports get one, so no minimum of ready tasks is affected.
        """
        if spec.ports or spec.is_job or self._volumes.random() < 0.7:
            return spec
        container = replace(spec.task.container, mounts=(Mount("volume", "/data", "data"),))
        return replace(spec, task=replace(spec.task, container=container))

    def _create_job(self) -> None:
        mode = self.random.choice((ServiceMode.REPLICATED_JOB, ServiceMode.GLOBAL_JOB))
        is_replicated = mode is ServiceMode.REPLICATED_JOB
        spec = ServiceSpec(
            name=f"job{self._names}",
            task=self._task_spec("good:1"),
            mode=mode,
            max_concurrent=self.random.randint(1, 4) if is_replicated else None,
            total_completions=self.random.randint(1, 8) if is_replicated else None,
        )
        self.cluster.propose((CreateService(Service(self.cluster.new_id(), spec, 0)),))

    def _task_spec(self, image: str) -> TaskSpec:
        restart = None
        if not self.is_fault_free and self.random.random() < 0.3:
            restart = RestartPolicy(
                condition=self.random.choice(list(RestartCondition)),
                delay=self.random.choice((0.0, 1.0, 5.0)),
                max_attempts=self.random.choice((0, 0, 2)),
                window=self.random.choice((0.0, 30.0)),
            )
        constraints = (f"node.labels.zone=={self.random.choice('ab')}",) if self.random.random() < 0.15 else ()
        limit = 1 if not self.is_fault_free and self.random.random() < 0.1 else 0
        return TaskSpec(
            ContainerSpec(image),
            restart=restart,
            reservations=self._reservations(),
            placement=Placement(constraints, max_replicas=limit),
            networks=self._chosen_networks(),
        )

    def _reservations(self) -> Resources | None:
        """No reservation, a small one, or, in histories with faults, one so large that tasks stay pending."""
        chosen = self._resources.random()
        if chosen < 0.7:
            return None
        return SMALL_RESERVATION if self.is_fault_free or chosen < 0.85 else LARGE_RESERVATION

    def _create_networks(self) -> None:
        """Create two networks. One is attachable, so every node gets an attachment range in it."""
        for number in range(2):
            network_id = self.cluster.new_id()
            network = Network(network_id, f"net{number}", f"10.1.{number}.0/24", 5000 + number, attachable=number == 0)
            self.cluster.propose((CreateNetwork(network),))
            self._network_ids.append(network_id)
        self._advance(0.1)
        if len(self.cluster.state.networks) < len(self._network_ids):
            # There was no leader at that moment.
            self._network_ids = [key for key in self._network_ids if key in self.cluster.state.networks]

    def _chosen_networks(self) -> tuple[NetworkReference, ...]:
        return tuple(NetworkReference(key) for key in self._network_ids if self._networks.random() < 0.4)

    def _labels(self) -> tuple[tuple[str, str], ...]:
        chosen = self.random.random()
        if chosen < 0.1:
            return (("swarm.withdraw", "off"),)
        if chosen < 0.2:
            return (("swarm.drain", "off"),)
        return ()

    def _update_config(self) -> UpdateConfig:
        actions = (FailureAction.PAUSE, FailureAction.CONTINUE, FailureAction.ROLLBACK)
        return UpdateConfig(
            parallelism=self.random.choice((0, 1, 1, 2)),
            delay=self.random.choice((0.0, 0.0, 2.0)),
            failure_action=self.random.choice(actions),
            monitor=self.random.choice((0.0, 2.0, 5.0)),
            max_failure_ratio=self.random.choice((0.0, 0.0, 0.3)),
            order=self.random.choice(list(UpdateOrder)),
        )

    def _pick(self) -> Service | None:
        services = list(self.cluster.state.services.values())
        return self.random.choice(services) if services else None

    def _scale(self) -> None:
        service = self._pick()
        if service is not None and service.spec.mode is ServiceMode.REPLICATED:
            replicas = self.random.randint(0, 6)
            self._set_min_ready(service, replicas, update_config_or_default(service.spec.update))
            self._propose_update(service, replace(service.spec, replicas=replicas))

    def _update(self, service: Service | None = None) -> None:
        service = service or self._pick()
        if service is None:
            return
        images = (
            ["good:1", "good:2", "good:3"] if self.is_fault_free else ["good:1", "good:2", BAD_IMAGE, CRASHING_IMAGE]
        )
        spec = self._with_volume(replace(service.spec, task=self._task_spec(self.random.choice(images))))
        if self.random.random() < 0.3 and not spec.is_job:
            spec = replace(spec, update=self._update_config())
        if spec.task.placement is not None and spec.task.placement.constraints:
            self._constrained.add(service.id)
        self._set_min_ready(service, spec.desired_replicas, update_config_or_default(spec.update))
        self._propose_update(service, spec)

    def _propose_update(self, service: Service, spec: ServiceSpec) -> None:
        self.cluster.propose((UpdateService(service.id, service.version, spec),))

    def _rollback(self, service: Service | None = None) -> None:
        service = service or self._pick()
        if service is not None and service.previous_spec is not None:
            previous = service.previous_spec
            self._set_min_ready(service, previous.desired_replicas, update_config_or_default(previous.rollback))
            self.cluster.propose((RollbackService(service.id, service.version),))

    def _remove(self) -> None:
        service = self._pick()
        if service is not None:
            self.cluster.propose((RemoveService(service.id),))

    def _change_availability(self) -> None:
        node = self.random.choice(list(self.cluster.state.nodes.values()))
        availability = self.random.choice(list(Availability))
        others = [n for n in self.cluster.state.nodes.values() if n is not node and n.accepts_tasks]
        if availability is not Availability.ACTIVE and len(others) < 2:
            availability = Availability.ACTIVE
        self._set_node(node, replace(node.spec, availability=availability))

    def _interrupt_update(self) -> None:
        """Update a service, then update it again or roll it back while the first update is in progress."""
        service = self._pick()
        if service is None:
            return
        self._update(service)
        self._advance(self.random.uniform(0.05, 4.0))
        current = self.cluster.state.services.get(service.id)
        if current is not None:
            self.random.choice((self._update, self._rollback))(current)

    def _flap(self) -> None:
        """Drain a node and reactivate it shortly afterwards."""
        node = self.random.choice(list(self.cluster.state.nodes.values()))
        if any(n is not node and n.accepts_tasks for n in self.cluster.state.nodes.values()):
            self._set_node(node, replace(node.spec, availability=Availability.DRAIN))
            self._advance(self.random.uniform(0.05, 3.0))
            node = self.cluster.state.node(node.id)
            self._set_node(node, replace(node.spec, availability=Availability.ACTIVE))

    def _relabel(self) -> None:
        node = self.random.choice(list(self.cluster.state.nodes.values()))
        self._set_node(node, replace(node.spec, labels=(("zone", self.random.choice("ab")),)))

    def _set_node(self, node: Node, spec: NodeSpec) -> None:
        self.cluster.propose((UpdateNodeSpec(node.id, node.version, spec),))

    def _kill(self) -> None:
        node_id = self.random.choice(list(self.cluster.agents))
        self.cluster.kill(node_id)
        if not self._failed_nodes and self.random.random() < 0.2:
            self._failed_nodes.append(node_id)
            return
        self._revive_after(self.random.choice((1.0, 40.0)), node_id)

    def _revive_after(self, seconds: float, node_id: str) -> None:
        """Power the node on later, unless it has failed permanently by then, which can happen while it is off."""

        def revive() -> None:
            if node_id not in self._failed_nodes:
                self.cluster.revive(node_id)

        self.cluster.clock.call_later(seconds, revive)

    def _partition(self) -> None:
        node_id = self.random.choice(list(self.cluster.agents))
        if self.cluster.agents[node_id].alive:
            self.cluster.break_session(node_id, after=self.random.uniform(5.0, 60.0))

    def _restart_agent(self) -> None:
        node_id = self._restarts.choice(list(self.cluster.agents))
        if self.cluster.agents[node_id].alive:
            self.cluster.restart_agent(node_id)

    def _reboot(self) -> None:
        node = self._reboots.choice(list(self.cluster.state.nodes.values()))
        others = [n for n in self.cluster.state.nodes.values() if n is not node and n.accepts_tasks]
        if self.cluster.agents[node.id].alive and len(others) >= 2:
            off = self._reboots.choice((1.0, 40.0))
            self.cluster.shut_down(node.id, is_off=lambda: self._revive_after(off, node.id))

    def _break_session(self) -> None:
        node_id = self.random.choice(list(self.cluster.agents))
        if self.cluster.agents[node_id].alive:
            self.cluster.break_session(node_id)

    def _change_leader(self) -> None:
        if self.cluster.has_leader:
            self.cluster.change_leader(self.random.uniform(0.5, 12.0))

    # Availability invariant --------------------------------------------------------------------------------

    def _set_min_ready(self, service: Service, replicas: int, config: UpdateConfig) -> None:
        """In a fault-free history, set the service's minimum of ready tasks to what the update allows."""
        minimums = self.cluster.invariants.min_ready
        if not self.is_fault_free or service.spec.mode is not ServiceMode.REPLICATED:
            return
        if service.id in self._constrained or not service.spec.ports:
            # If no other node is eligible, or tasks may not overlap, a drain stops a task before its replacement runs.
            minimums.pop(service.id, None)
            return
        now = service.spec.desired_replicas
        clock = self.cluster.clock
        # A change that was just proposed is not committed yet, so the service only appears to have converged.
        if has_converged(self.cluster.state, service) and clock.now > self._changed_at.get(service.id, 0.0) + 0.1:
            minimums[service.id] = now
        self._changed_at[service.id] = clock.now
        if service.id in minimums:
            minimums[service.id] = max(min(minimums[service.id], min_ready(service, replicas, config), replicas), 0)

    def _advance(self, seconds: float) -> None:
        self.cluster.clock.run_until(self.cluster.clock.now + seconds)


def run_history(seed: int) -> tuple[str, EventCounts]:
    """Return the history's failure with a command to reproduce it (empty on success), and its event counts.

    This function can run in a worker process.
    """
    try:
        return "", History(seed).run()
    except Exception as error:  # noqa: BLE001 - any exception is a failure of the history
        repeat = f"SIMULATION_SEED={seed} python -m pytest tests/simulation -k one_history"
        return f"seed {seed}: {type(error).__name__}: {error}\n  repeat: {repeat}", Counter()


def failure_of_seed(seed: int) -> str:
    """The history's failure; empty on success."""
    return run_history(seed)[0]

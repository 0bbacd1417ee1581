"""The end of every history: faults stop, the cluster converges, and all objects are removed."""

from collections.abc import Callable, Sequence

from orchestrator.control.constraints import node_matches
from orchestrator.model.container import ContainerSpec
from orchestrator.model.node import Availability, Node, NodeRole
from orchestrator.model.replacing import replace
from orchestrator.model.service import (
    Resources,
    Service,
    ServiceMode,
    ServiceSpec,
    UpdateOrder,
    UpdateState,
    update_config_or_default,
)
from orchestrator.state.actions import Action, RemoveNetwork, RemoveNode, RemoveService, UpdateNodeSpec, UpdateService
from tests.fakes.invariants import InvariantBroken, leaked
from tests.fakes.simulated_agent import Conditions
from tests.fakes.simulated_cluster import SimulatedCluster
from tests.fakes.simulated_container import BAD_IMAGE, CRASHING_IMAGE
from tests.simulation.properties import problems_of

SMALL_RESERVATION, LARGE_RESERVATION = Resources(200_000_000, 256 << 20), Resources(1_500_000_000, 3 << 30)
"""Task reservations; a node has four CPUs and 8 GiB. A task with the large one may stay pending."""

CONVERGENCE_TIMEOUT_S = 400.0
"""The simulated seconds after the last fault within which the cluster must converge.

A silent node is declared down within 30 s, a drain takes at most 60 s, and an update of 6 slots a minute or two.
"""


class Recovery:
    """Recovers a cluster, given its permanently failed nodes and its networks."""

    def __init__(self, cluster: SimulatedCluster, failed_nodes: Sequence[str], network_ids: Sequence[str]) -> None:
        self._cluster = cluster
        self._failed_nodes = failed_nodes
        self._network_ids = network_ids
        self._left_paused = ""
        """A node that stays paused until everything else has converged."""

    def run(self) -> None:
        """Stop the faults, wait for convergence and clean up. Raises `InvariantBroken`."""
        self._stop_faults()
        self._converge()
        if self._left_paused:
            self._left_paused = ""
            self._heal_nodes()
            self._converge()
        self._clean_up()

    def _stop_faults(self) -> None:
        """Stop all faults, and fix every spec that cannot be satisfied."""
        cluster = self._cluster
        defaults = Conditions()
        cluster.conditions.failure, cluster.conditions.slow_network = defaults.failure, defaults.slow_network
        cluster.conditions.slow_pull = defaults.slow_pull
        cluster.conditions.longest_connection = defaults.longest_connection
        cluster.message_loss = 0.0
        self._advance(12.0)
        for node_id in cluster.agents:
            if node_id not in self._failed_nodes:
                cluster.revive(node_id)
        self._left_paused = self._dispensable_paused_node()
        self._heal_nodes()
        self._until_accepted(lambda: [self._heal_service(service) for service in cluster.state.services.values()])

    def _dispensable_paused_node(self) -> str:
        """A paused node that neither zone needs for capacity; empty if there is none."""
        others = [node for node in self._cluster.state.nodes.values() if node.id not in self._failed_nodes][1:]
        paused = [node.id for node in others if node.spec.availability is Availability.PAUSE]
        return paused[0] if paused and len(others) > 1 else ""

    def _heal_nodes(self) -> None:
        self._until_accepted(lambda: [self._heal_node(node) for node in self._cluster.state.nodes.values()])

    def _until_accepted(self, pending_actions: Callable[[], list[Action | None]]) -> None:
        for _ in range(50):
            actions: list[Action] = [action for action in pending_actions() if action is not None]
            if not actions:
                return
            for action in actions:
                self._cluster.propose((action,))
            self._advance(0.5)
        raise InvariantBroken("the cluster no longer accepts changes")

    def _clean_up(self) -> None:
        """Remove everything, and check that all resources are released once the last task has terminated.

        The state of a dead node's tasks is unknown, so the operator removes the node, unless it is a manager.
        """
        state = self._cluster.state
        dead = [state.nodes[node_id] for node_id in self._failed_nodes if node_id in state.nodes]
        if any(node.role is NodeRole.MANAGER for node in dead):
            return
        self._until_accepted(lambda: [RemoveNode(node.id, force=True) for node in dead if node.id in state.nodes])
        self._until_accepted(lambda: [RemoveService(service.id) for service in state.services.values()])
        self._until_accepted(
            lambda: [
                RemoveNetwork(key) for key in self._network_ids if (n := state.networks.get(key)) and not n.removing
            ]
        )
        deadline = self._cluster.clock.now + CONVERGENCE_TIMEOUT_S
        while left := leaked(state):
            if self._cluster.clock.now >= deadline:
                raise InvariantBroken(f"leaked: {'; '.join(left)}")
            self._advance(1.0)

    def _heal_node(self, node: Node) -> Action | None:
        node_ids = [other for other in self._cluster.state.nodes if other not in self._failed_nodes]
        zone = "a" if node.id == node_ids[0] else "b"
        availability = Availability.PAUSE if node.id == self._left_paused else Availability.ACTIVE
        spec = replace(node.spec, availability=availability, labels=(("zone", zone),))
        return None if spec == node.spec else UpdateNodeSpec(node.id, node.version, spec)

    def _heal_service(self, service: Service) -> Action | None:
        status = service.update_status
        paused = status is not None and status.state in (UpdateState.PAUSED, UpdateState.ROLLBACK_PAUSED)
        broken = service.spec.task.container.image in (BAD_IMAGE, CRASHING_IMAGE)
        previous_is_broken = service.previous_spec is not None and service.previous_spec.task.container.image in (
            BAD_IMAGE,
            CRASHING_IMAGE,
        )
        if service.spec.is_job:
            previous_is_broken = False
        is_oversized = service.spec.task.reservations == LARGE_RESERVATION
        spec = self._schedulable(service.spec)
        if paused or broken or previous_is_broken or is_oversized:
            task = replace(spec.task, container=ContainerSpec("good:9"), restart=None)
            spec = replace(spec, task=replace(task, reservations=SMALL_RESERVATION) if is_oversized else task)
        return None if spec == service.spec else UpdateService(service.id, service.version, spec)

    def _schedulable(self, spec: ServiceSpec) -> ServiceSpec:
        """Limit the replicas to what the nodes allow, and use stop-first so that no task waits for a free slot."""
        placement = spec.task.placement
        if placement is None or not placement.max_replicas or spec.is_job:
            return spec
        if spec.mode is ServiceMode.REPLICATED:
            eligible = sum(
                node.accepts_tasks and node_matches(node, placement.constraints)
                for node in self._cluster.state.nodes.values()
                if node.id not in self._failed_nodes
            )
            spec = replace(spec, replicas=min(spec.desired_replicas, eligible * placement.max_replicas))
        update, rollback = (
            replace(update_config_or_default(config), order=UpdateOrder.STOP_FIRST)
            for config in (spec.update, spec.rollback)
        )
        return replace(spec, update=update, rollback=rollback)

    def _converge(self) -> None:
        deadline = self._cluster.clock.now + CONVERGENCE_TIMEOUT_S
        while problems := problems_of(self._cluster, self._failed_nodes):
            if self._cluster.clock.now >= deadline:
                raise InvariantBroken(f"not converged after {CONVERGENCE_TIMEOUT_S} s: {'; '.join(problems)}")
            self._advance(5.0)

    def _advance(self, seconds: float) -> None:
        self._cluster.clock.run_until(self._cluster.clock.now + seconds)

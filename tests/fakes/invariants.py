"""The invariants of ARCHITECTURE.md, checked after every step of a simulated cluster."""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from ipaddress import IPv4Address

from orchestrator.control.loop import reconcile
from orchestrator.control.overlap import may_overlap, may_still_run
from orchestrator.control.plan import Plan, ReconcileContext
from orchestrator.control.withdrawal import effective_drain_timeout, settings_for
from orchestrator.model.network import LoadBalancedService, NetworkConfiguration, overlaps, parse_subnet
from orchestrator.model.node import NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import UpdateOrder, update_config_or_default
from orchestrator.model.session import Assignments
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.state import actions as act
from orchestrator.state.cluster_state import ClusterState
from tests.fakes.simulated_agent import SimulatedAgent
from tests.fakes.simulated_clock import SimulatedClock

_ENDPOINT_ORDER = tuple(EndpointState)
_UNCHANGED_SAMPLE_RATE = 4


class InvariantBroken(AssertionError):
    """The cluster violated an invariant."""


class Invariants:
    """Checks every committed batch, and every container that is about to be stopped."""

    def __init__(self, state: ClusterState, clock: SimulatedClock, agents: Mapping[str, SimulatedAgent]) -> None:
        self.min_ready: dict[str, int] = {}
        """The current minimum number of ready tasks, by service ID; set by histories without faults."""
        self.log: list[tuple[float, act.Action]] = []
        """Every committed action with its time, for debugging a failure."""
        self._up_at_release: dict[str, tuple[str, ...]] = {}
        """Task ID -> the nodes that were up when the task's endpoint was released."""
        self._lost_nodes: dict[str, None] = {}
        """IDs of the nodes that have ever been down."""
        self._overlapping: dict[str, None] = {}
        """IDs of the services that have ever had a start-first update or rollback config."""
        self._started_with_overlap: set[str] = set()
        """IDs of the tasks that the leader wanted to run while their service allowed an overlap."""
        self.early_starts: dict[str, frozenset[str]] = {}
        """ID of each task that an update started early -> IDs of the tasks in its slot that were still draining."""
        self._checks = 0
        self._checked_mutations = -1
        self._state = state
        self._clock = clock
        self._agents = agents

    @contextmanager
    def watch(self, batch: act.Batch) -> Iterator[None]:
        """Check the invariants after the batch has been applied inside the block."""
        ids = [task_id for action in batch.actions if (task_id := getattr(action, "task_id", None)) is not None]
        before = {task_id: self._state.tasks[task_id] for task_id in ids if task_id in self._state.tasks}
        yield
        self.log.extend((self._clock.now, action) for action in batch.actions)
        up = tuple(node.id for node in self._state.nodes.values() if node.is_ready)
        for index, action in enumerate(batch.actions):
            if isinstance(action, act.ReleaseEndpoint):
                self._up_at_release[action.task_id] = up
            if isinstance(action, act.CreateTask):
                self._check_spec(action.task.id, batch.actions[index + 1 :])
            if isinstance(action, act.SetDesiredState) and action.state is TaskState.RUNNING:
                self._record_early_start(self._state.tasks[action.task_id])
        for task_id, task in before.items():
            after = self._state.tasks.get(task_id)
            if after is not None:
                self._check_order(task, after)
                self._check_readiness(after)
        if any(
            isinstance(action, act.AllocateTask | act.SetNodeGateway | act.AllocateService) for action in batch.actions
        ):
            self._check_addresses()
            self._check_attachment_ranges()
        self._check_min_ready()
        self._lost_nodes.update({node.id: None for node in self._state.nodes.values() if node.state is NodeState.DOWN})
        self._check_jobs()
        self._check_no_overlap()

    def record_decisions(self, plan: Plan) -> None:
        """Record the starts that may overlap now, because a user's scaling can be committed before the plan."""
        for action in plan.actions:
            if isinstance(action, act.CreateTask) and action.task.desired_state is TaskState.RUNNING:
                task = action.task
            elif isinstance(action, act.SetDesiredState) and action.state is TaskState.RUNNING:
                task = self._state.tasks.get(action.task_id)
            else:
                continue
            if task is not None and may_overlap(self._state.services[task.service_id]):
                self._started_with_overlap.add(task.id)

    def check_against_full_reconciliation(self, context: ReconcileContext, plan: Plan) -> None:
        """Check that a full reconciliation agrees with the incremental one: no action is due before the wake-up time.

        While the state is unchanged, the check is only sampled, because it takes half the run time of a history.
        """
        is_new = self._checked_mutations != self._state.mutations
        self._checks += 1
        if not is_new and self._checks % _UNCHANGED_SAMPLE_RATE:
            return
        self._checked_mutations = self._state.mutations
        ids = itertools.count()
        expected = reconcile(replace(context, new_id=lambda: f"unseen-{next(ids)}", changed_since=None))
        if expected.actions:
            raise InvariantBroken(f"missed by the incremental reconciliation: {expected.actions}")
        if expected.wake_at is not None and (plan.wake_at is None or plan.wake_at > expected.wake_at):
            raise InvariantBroken(f"the control loops wake at {plan.wake_at} instead of {expected.wake_at}")

    def check_assignments(self, agent: SimulatedAgent, expected: Assignments) -> None:
        """Check that the agent's assignments equal the leader's view at the time of its last message.

        Services that are reachable neither on one of the node's networks nor on a published port are ignored.
        """
        received = agent.assignments
        if _relevant_part(received.network) != _relevant_part(expected.network):
            raise InvariantBroken(f"{agent.node_id} received {received.network} instead of {expected.network}")
        if _task_states(received) != _task_states(expected):
            raise InvariantBroken(
                f"{agent.node_id} received {_task_states(received)} instead of {_task_states(expected)}"
            )

    def before_stop(self, task: Task) -> None:
        """Check that no traffic depends on the task's container, which its node is about to stop."""
        known = self._state.tasks.get(task.id)
        settings = settings_for(self._state, task)
        for agent in self._agents.values():
            node = self._state.nodes.get(agent.node_id)
            if node is None or not node.is_ready or not agent.alive:
                continue
            if settings.withdraw and task.id in agent.routes:
                raise InvariantBroken(f"{task.container_name} stops while {node.id} sends to it")
            if known is None or not settings.drain or not self._must_drain_node(node.id, task.id):
                continue
            if not settings.withdraw and node.id != task.node_id:
                # Without withdrawal the leader does not wait for other nodes, so their connections are unknown.
                continue
            in_time = self._clock.now < known.withdrawn_at + effective_drain_timeout(self._state, known)
            if in_time and known.withdrawn_at and agent.has_connections(task.id):
                raise InvariantBroken(f"{task.container_name} stops while {node.id} has connections to it")

    def _must_drain_node(self, node_id: str, task_id: str) -> bool:
        """Whether the drain had to wait for the node's connections: not if the node was down at the release.

        If the task was never released, every node counts.
        """
        up = self._up_at_release.get(task_id)
        return up is None or node_id in up

    def ready(self, service_id: str) -> int:
        """The number of the service's tasks that are serving on a ready node."""
        return sum(
            task.endpoint is EndpointState.SERVING and self._is_up(task)
            for task in self._state.tasks_of_service(service_id)
        )

    def _is_up(self, task: Task) -> bool:
        node = self._state.nodes.get(task.node_id)
        return node is not None and node.is_ready

    def _check_order(self, before: Task, after: Task) -> None:
        if after.status.state < before.status.state:
            raise InvariantBroken(f"{after.id} regressed from {before.status.state!r} to {after.status.state!r}")
        if after.desired_state < before.desired_state:
            raise InvariantBroken(
                f"{after.id} has desired state {after.desired_state!r} after {before.desired_state!r}"
            )
        if _ENDPOINT_ORDER.index(after.endpoint) < _ENDPOINT_ORDER.index(before.endpoint):
            raise InvariantBroken(f"{after.id}: endpoint {after.endpoint} after {before.endpoint}")

    def _check_spec(self, task_id: str, later: Sequence[act.Action]) -> None:
        """A new task must have its service's current spec, because no update would replace it otherwise.

        A rollback among the `later` actions of its batch replaces it, like any task from before that rollback.
        """
        task = self._state.tasks.get(task_id)
        service = self._state.services.get(task.service_id) if task else None
        if task is None or service is None or task.spec_version == service.spec_version:
            return
        if not any(isinstance(action, act.RollbackService) and action.service_id == service.id for action in later):
            raise InvariantBroken(f"{task.container_name} is outdated at creation")

    def _check_readiness(self, task: Task) -> None:
        """Load balancers may only get tasks reported as running, which a node does after the readiness gate."""
        if task.endpoint is EndpointState.SERVING and task.status.state is not TaskState.RUNNING:
            raise InvariantBroken(f"{task.container_name} serves while it is {task.status.state.name.lower()}")

    def _check_addresses(self) -> None:
        held: dict[tuple[str, str], str] = {}
        for holder, network_id, address in self._addresses():
            other = held.setdefault((network_id, address), holder)
            if other != holder:
                raise InvariantBroken(f"{holder} and {other} have the same address {address}")

    def _addresses(self) -> Iterator[tuple[str, str, str]]:
        for node in self._state.nodes.values():
            yield from ((node.id, network_id, address) for network_id, address in node.gateways)
        for service in self._state.services.values():
            for network_id, address in service.virtual_ips:
                yield service.id, network_id, address.partition("/")[0]
        for task in self._state.tasks.values():
            if not task.is_reapable:
                for attachment in task.attachments:
                    yield task.id, attachment.network_id, attachment.address
                    if attachment.virtual_ip:
                        yield task.service_id, attachment.network_id, attachment.virtual_ip

    def _check_attachment_ranges(self) -> None:
        """The attachment range from which a node's engine allocates addresses must be exclusive to that node."""
        for node in self._state.nodes.values():
            for shared, block in node.standalone_ip_ranges:
                subnet = parse_subnet(block)
                for holder, network_id, address in self._addresses():
                    if network_id == shared and IPv4Address(address) in subnet:
                        raise InvariantBroken(f"{holder} has {address}, which is in the attachment range of {node.id}")
                for other in self._state.nodes.values():
                    blocks = [text for key, text in other.standalone_ip_ranges if key == shared and other is not node]
                    if any(overlaps(block, text) for text in blocks):
                        raise InvariantBroken(f"{node.id} and {other.id} share {block}")

    def _check_jobs(self) -> None:
        """A job respects its concurrency limit, and no slot completes twice in an iteration.

        Tasks of lost nodes are exempt: a task that completed on an unreachable node has been replaced, and both count
        when the node returns.
        """
        for service in self._state.services.values():
            if not service.spec.is_job:
                continue
            tasks = [t for t in self._state.tasks_of_service(service.id) if t.job_iteration == service.job_iteration]
            seen = [task for task in tasks if task.node_id not in self._lost_nodes]
            completed = [t.slot or t.node_id for t in seen if t.status.state is TaskState.COMPLETE]
            if len(completed) != len(set(completed)):
                raise InvariantBroken(f"a slot of job {service.name} completed twice: {completed}")
            live = {task.slot for task in tasks if task.is_live}
            limit = service.spec.max_concurrent
            if limit is not None and len(live) > limit:
                raise InvariantBroken(f"job {service.name} runs {len(live)} tasks concurrently, the limit is {limit}")

    def _record_early_start(self, task: Task) -> None:
        """Record an early start. An update may overlap a draining task if there are other replicas and no mounts."""
        service = self._state.services.get(task.service_id)
        if service is None or service.spec.desired_replicas <= 1:
            return
        slot = [each for each in self._state.tasks_of_service(task.service_id) if each.slot == task.slot]
        others = [each for each in slot if each is not task and may_still_run(self._state, each)]
        has_data = any(each.spec.container.mounts for each in (*others, task))
        if others and not has_data and all(each.endpoint is EndpointState.DRAINING for each in others):
            self.early_starts[task.id] = frozenset(each.id for each in others)

    def _check_no_overlap(self) -> None:
        """A slot never runs two tasks where tasks may not overlap.

        Tasks of lost nodes are exempt, because the leader cannot wait for them. So are tasks that an early start
        overlaps, and those that were started before a scaling or another change forbade the overlap.
        """
        for service in self._state.services.values():
            configs = (service.spec.update, service.spec.rollback)
            if any(update_config_or_default(config).order is UpdateOrder.START_FIRST for config in configs):
                self._overlapping[service.id] = None
            if service.id in self._overlapping:
                continue
            if may_overlap(service):
                tasks = self._state.tasks_of_service(service.id)
                self._started_with_overlap.update(task.id for task in tasks if task.desired_state >= TaskState.RUNNING)
                continue
            running = [
                task
                for task in self._state.tasks_of_service(service.id)
                if task.node_id not in self._lost_nodes
                and task.status.state >= TaskState.STARTING
                and may_still_run(self._state, task)
            ]
            exempt = frozenset[str]().union(*(self.early_starts.get(task.id, ()) for task in running))
            up = [task.slot or task.node_id for task in running if task.id not in exempt]
            later = {task.slot or task.node_id for task in running if task.id not in self._started_with_overlap}
            if any(up.count(slot) > 1 for slot in later):
                raise InvariantBroken(f"a slot of {service.name} runs twice: {up}")

    def _check_min_ready(self) -> None:
        for service_id, minimum in self.min_ready.items():
            if service_id in self._state.services and (ready := self.ready(service_id)) < minimum:
                raise InvariantBroken(f"service {service_id} has {ready} tasks ready, the minimum is {minimum}")


def _relevant_part(configuration: NetworkConfiguration) -> NetworkConfiguration:
    """The configuration without its revision, reduced to the services that are reachable on its node."""
    network_ids = [network.network_id for network in configuration.networks]

    def is_relevant(service: LoadBalancedService) -> bool:
        endpoints = (*service.endpoints, *service.draining, *service.terminating)
        reached = [*service.virtual_ips, *(place for endpoint in endpoints for place in endpoint.addresses)]
        return bool(service.ports) or any(network_id in network_ids for network_id, _ in reached)

    return replace(configuration, revision=0, services=tuple(filter(is_relevant, configuration.services)))


def _task_states(assignments: Assignments) -> list[tuple[str, TaskState, EndpointState, int]]:
    """The assignments sorted by task ID, because a task that had to wait on its node is sent after newer ones."""
    tasks = sorted(assignments.tasks, key=lambda task: task.id)
    return [(task.id, task.dispatched_state, task.endpoint, task.withdrawn_revision) for task in tasks]


def leaked(state: ClusterState) -> list[str]:
    """The network resources that remain after the user has removed all services and networks."""
    left = [f"network {network.name}" for network in state.networks.values() if not network.ingress]
    ingress_ids = [network.id for network in state.networks.values() if network.ingress]
    for node in state.nodes.values():
        held = (*node.gateways, *node.standalone_ip_ranges)
        left.extend(f"{node.id} has {text}" for network_id, text in held if network_id not in ingress_ids)
    return left


def unsettled(state: ClusterState) -> list[str]:
    """The differences between the cluster's actual and desired state; empty when it has converged."""
    problems = [f"{task.id} is {task.endpoint}" for task in state.withdrawn_tasks]
    for service in state.services.values():
        running: dict[int | str, list[Task]] = {}
        for task in state.tasks_of_service(service.id):
            node = state.nodes.get(task.node_id)
            is_lost = node is not None and not node.is_ready
            if task.is_live and is_lost:
                problems.append(f"{task.container_name} is on a dead node")
            elif task.status.state is TaskState.PENDING and node is not None and not node.accepts_tasks:
                continue  # A global service's task waits for its node.
            elif task.is_live:
                running.setdefault(task.slot or task.node_id, []).append(task)
            elif not task.status.state.is_terminal and not is_lost:
                # The state of a lost node's tasks is unknown; they are orphaned after a day.
                problems.append(f"{task.container_name} has not terminated")
        for key, tasks in running.items():
            if len(tasks) > 1:
                problems.append(f"slot {key} of {service.name} holds {[task.id for task in tasks]}")
        if service.spec.is_job:
            if running:
                problems.append(f"job {service.name} is not done")
            continue
        states = [task.status.state for tasks in running.values() for task in tasks]
        if any(state is not TaskState.RUNNING for state in states):
            problems.append(f"{service.name} has tasks {[state.name for state in states]}")
    return problems

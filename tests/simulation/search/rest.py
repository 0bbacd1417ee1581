"""The properties of a healed cluster: its update ends or waits for a stated reason, and the wanted tasks run."""

import math
from collections import Counter
from collections.abc import Iterator

from orchestrator.model.service import Service, ServiceMode, UpdateOrder
from orchestrator.model.task import Task, TaskState
from tests.fakes.simulated_cluster import SimulatedCluster
from tests.simulation.search.specs import NETWORK, NEVER_READY, SERVICE, STABLE, behaviour_of, version_of
from tests.simulation.search.truth import Truth, Violation


def reason_to_wait(truth: Truth) -> str | None:
    """Why the manual lets the update in progress wait. `failures.py` judges whether its failures are tolerated."""
    state = truth.cluster.state
    service = state.services[SERVICE]
    live = [task for task in state.tasks_of_service(SERVICE) if task.is_live]
    if service.spec.task.placement.max_replicas and any(task.status.is_unschedulable for task in live):
        is_full = {task.node_id for task in live} >= _eligible_nodes(truth.cluster, service)
        return "no node has room for one more task" if is_full else None
    update = truth.updates[-1]
    if behaviour_of(service.spec.task) not in NEVER_READY:
        return None
    attempts = [task for task in truth.tasks.values() if task.version == update.version and task.removed == math.inf]
    failed = {task.slot for task in attempts if task.has_failed or task.unready < math.inf}
    outdated = {task.slot or task.node_id for task in live if version_of(task.spec) != update.version}
    kept = 1 if update.policy_at(math.inf).order is UpdateOrder.STOP_FIRST else 0
    if outdated and len(outdated - failed) <= kept:
        return "old tasks serve in the place of new ones that fail"
    return None


def unrest(cluster: SimulatedCluster) -> Iterator[Violation]:
    """The differences between the wanted tasks, the containers, the load balancers and DNS."""
    service = cluster.state.services[SERVICE]
    live = [task for task in cluster.state.tasks_of_service(SERVICE) if task.is_live]
    yield from _wrong_tasks(cluster, service, live)
    started = {task.id: task for task in live if task.status.state >= TaskState.STARTING}
    serving = {task.id: task for task in live if task.status.state is TaskState.RUNNING}
    for agent in cluster.agents.values():
        runs = {task_id for task_id, container in agent.all_containers.items() if container.runs}
        if runs != {task.id for task in started.values() if task.node_id == agent.node_id}:
            yield Violation("rest: containers", f"{agent.node_id} runs {sorted(runs)}")
        if agent.routes != serving.keys():
            yield Violation("rest: mesh", f"{agent.node_id} routes to {sorted(agent.routes)}")
        for addresses in _resolved(agent):
            if addresses != {_address(task) for task in (serving or started).values()}:
                yield Violation("rest: DNS", f"{agent.node_id} resolves to {sorted(addresses)}")


def unstarted_in_dns(truth: Truth) -> Iterator[Violation]:
    """The containers that a node's DNS server names now, although they have not started."""
    unstarted = {
        _address(each.task): each
        for each in truth.tasks.values()
        if each.task.is_live and each.task.attachments and each.container.started_at == math.inf
    }
    for agent in truth.cluster.agents.values():
        for addresses in _resolved(agent):
            for address in addresses & unstarted.keys():
                yield Violation("DNS", f"{agent.node_id} names {unstarted[address]}, which has not started")


def _wrong_tasks(cluster: SimulatedCluster, service: Service, live: list[Task]) -> Iterator[Violation]:
    nodes = _eligible_nodes(cluster, service)
    status = service.update_status
    is_unfinished = status is not None and (status.state.is_active or status.state.is_paused)
    # A task that has failed stays desired during its restart delay.
    slots = Counter(task.slot or task.node_id for task in cluster.state.tasks_of_service(SERVICE) if task.is_desired)
    wanted = len(nodes) if service.spec.mode is ServiceMode.GLOBAL else service.spec.replicas
    if len(slots) != wanted:
        yield Violation("rest: slots", f"{len(slots)} slots have a task instead of {wanted}")
    if is_unfinished:
        return
    is_full = service.spec.task.placement.max_replicas and {task.node_id for task in live} >= nodes
    for task in live:
        has_no_room = task.status.is_unschedulable and is_full
        if slots[task.slot or task.node_id] > 1 or version_of(task.spec) != version_of(service.spec.task):
            yield Violation("rest: tasks", f"{task.id} is surplus or outdated")
        elif task.node_id and task.node_id not in nodes:
            yield Violation("rest: tasks", f"{task.id} is on an excluded node")
        elif behaviour_of(task.spec) in STABLE and task.status.state is not TaskState.RUNNING and not has_no_room:
            yield Violation("rest: tasks", f"{task.id} is {task.status.state.name.lower()}")


def _eligible_nodes(cluster: SimulatedCluster, service: Service) -> set[str]:
    return {node for node in cluster.agents if f"node.id!={node}" not in service.spec.task.placement.constraints}


def _resolved(agent) -> Iterator[set[str]]:
    for zone in agent.assignments.network.dns_zones:
        yield from (set(records.addresses) for records in zone.services)


def _address(task: Task) -> str:
    return next(attachment.address for attachment in task.attachments if attachment.network_id == NETWORK)

"""Assigns every pending task to a node, or reports why no node is suitable.

Tasks of the same service and version are placed as a group. Few nodes have tasks of the service already. The others
differ only in how many tasks they have, so they are examined in that order, and only until there are enough.
"""

from collections.abc import Iterable, Iterator

from orchestrator.control.plan import EMPTY_PLAN, Plan, ReconcileContext, planned, set_pending_reason
from orchestrator.control.scheduler.filters import explain, first_failing_filter
from orchestrator.control.scheduler.node_load import NodeLoad, load_of
from orchestrator.control.scheduler.node_loads import NodeLoads
from orchestrator.control.scheduler.ranking import Candidates, branches_of, least_loaded_branch
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Action, AssignTask


def reconcile(context: ReconcileContext) -> Plan:
    """Assign pending tasks."""
    state = context.state
    pending = [task for task in state.unassigned_tasks if task.status.state is TaskState.PENDING and task.is_desired]
    if not pending:
        return EMPTY_PLAN
    loads = state.view(NodeLoads)
    if context.changed_since is not None and loads.mutations <= context.changed_since:
        # No node has changed, so the tasks that were unschedulable still are.
        pending = [task for task in pending if not task.status.error]
    loads = loads.draft()
    actions: list[Action] = []
    groups: dict[tuple[str, int], list[Task]] = {}
    for task in pending:
        if task.node_id:
            actions.extend(_place_preassigned(loads, task))
        else:
            groups.setdefault((task.service_id, task.spec_version), []).append(task)
    nodes_of_service: dict[str, dict[str, None]] = {}
    """By service id: ids of the nodes that have or had its tasks."""
    for (service_id, _), tasks in groups.items():
        if service_id not in nodes_of_service:
            nodes_of_service[service_id] = {
                task.node_id: None for task in state.tasks_of_service(service_id) if task.node_id
            }
        for action in _place_group(loads, tasks, nodes_of_service[service_id], context.now):
            actions.append(action)
            if isinstance(action, AssignTask):
                nodes_of_service[service_id][action.node_id] = None
    return planned(actions)


def would_fit(context: ReconcileContext, task: Task, without: frozenset[str] = frozenset()) -> bool:
    """Whether any node would be eligible for the task if the tasks in `without` were gone."""
    state = context.state
    loads = state.view(NodeLoads)
    vacated = {state.tasks[task_id].node_id for task_id in without if task_id in state.tasks}

    def is_eligible(load: NodeLoad) -> bool:
        if load.node.id in vacated:
            load = load_of(load.node, load.join_order, state.tasks_on_node(load.node.id), without)
        return first_failing_filter(load, task) is None

    if task.node_id:
        own = loads.of(task.node_id)
        return own is not None and is_eligible(own)
    return any(is_eligible(load) for load in loads.least_loaded_first())


def _place_preassigned(loads: NodeLoads, task: Task) -> Iterator[Action]:
    """Check a preassigned task, which belongs to a global service, against the filters for its node.

    On a rejection, swarm mode reports only the reason, because no other node is a candidate.
    """
    load = loads.of(task.node_id)
    if load is None:
        yield from set_pending_reason(task, explain((), task))
        return
    failed = first_failing_filter(load, task)
    if failed is None:
        yield loads.place(task, task.node_id)
    else:
        yield from set_pending_reason(task, failed.explain(1))


def _place_group(loads: NodeLoads, tasks: list[Task], nodes_of_service: Iterable[str], now: float) -> Iterator[Action]:
    """Place tasks of one service and spec version: the same nodes are eligible for all of them."""
    first = tasks[0]
    is_spread = first.spec.placement is not None and bool(first.spec.placement.spread)
    candidate_sets = (
        _spread_over_labels(loads, first, now) if is_spread else _spread_over_nodes(loads, first, nodes_of_service, now)
    )
    error: str | None = None
    for task in tasks:
        candidates = next(candidate_sets, None)
        if candidates is None:
            error = explain(loads.all(), first) if error is None else error
            yield from set_pending_reason(task, error)
            continue
        yield loads.place(task, candidates.best.node.id)
        load = loads.latest(candidates.best)
        candidates.replace_best(load if first_failing_filter(load, first) is None else None)


def _spread_over_labels(loads: NodeLoads, task: Task, now: float) -> Iterator[Candidates]:
    """Yield the candidates for each successive task: the branch with the fewest tasks of the service."""
    branches = branches_of(_eligible(loads.all(), task), task, now)
    while (branch := least_loaded_branch(branches)) is not None:
        yield branch


def _spread_over_nodes(
    loads: NodeLoads, task: Task, nodes_of_service: Iterable[str], now: float
) -> Iterator[Candidates]:
    """Yield the candidates for each successive task. Nodes without the service are added lazily, when they rank best.

    `nodes_of_service` has the ids of all nodes that have or had tasks of the service.
    """
    found = Candidates(task, now)
    seen = {node_id: load for node_id in nodes_of_service if (load := loads.of(node_id)) is not None}
    for load in _eligible(seen.values(), task):
        found.add(load)
    others = _eligible((load for load in loads.least_loaded_first() if load.node.id not in seen), task)
    other = next(others, None)
    while True:
        if other is not None and found.are_worse_than(other):
            found.add(other)
            other = next(others, None)
        if not found:
            return
        yield found


def _eligible(loads: Iterable[NodeLoad], task: Task) -> Iterator[NodeLoad]:
    return (load for load in loads if first_failing_filter(load, task) is None)

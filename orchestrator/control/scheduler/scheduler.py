"""Assigns every pending task to a node, or reports why no node is suitable.

Tasks of the same service and version are placed as a group. Few nodes have tasks of the service already. The others
differ only in how many tasks they have, so they are examined in that order, and only until there are enough.
"""

from collections.abc import Iterable, Iterator

from orchestrator.control.plan import NOTHING, Plan, Situation, planned
from orchestrator.control.scheduler.filters import explain, refused_by
from orchestrator.control.scheduler.node_load import NodeLoad, load_of
from orchestrator.control.scheduler.node_loads import NodeLoads
from orchestrator.control.scheduler.ranking import Candidates, branches_of, emptiest
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Action, AssignTask, ExplainPending


def reconcile(situation: Situation) -> Plan:
    """Assign pending tasks."""
    state = situation.state
    pending = [task for task in state.waiting_tasks if task.status.state is TaskState.PENDING and task.is_wanted]
    if not pending:
        return NOTHING
    loads = state.derived(NodeLoads)
    if situation.since is not None and loads.mutations <= situation.since:
        # No node took the tasks that have been told why, and no node has changed.
        pending = [task for task in pending if not task.status.error]
    loads = loads.draft()
    actions: list[Action] = []
    groups: dict[tuple[str, int], list[Task]] = {}
    for task in pending:
        if task.node_id:
            actions.extend(_confirm_place(loads, task))
        else:
            groups.setdefault((task.service_id, task.spec_version), []).append(task)
    known: dict[str, dict[str, None]] = {}
    """By service id: ids of nodes that have, or had, tasks of it. All others have none."""
    for (service_id, _), tasks in groups.items():
        if service_id not in known:
            known[service_id] = {task.node_id: None for task in state.tasks_of_service(service_id) if task.node_id}
        for action in _place_group(loads, tasks, known[service_id], situation.now):
            actions.append(action)
            if isinstance(action, AssignTask):
                known[service_id][action.node_id] = None
    return planned(actions)


def would_fit(situation: Situation, task: Task, without: frozenset[str] = frozenset()) -> bool:
    """Whether some node would take the task if the tasks in `without` were not there."""
    state = situation.state
    loads = state.derived(NodeLoads)
    left = {state.tasks[task_id].node_id for task_id in without if task_id in state.tasks}

    def takes(load: NodeLoad) -> bool:
        if load.node.id in left:
            load = load_of(load.node, load.position, state.tasks_on_node(load.node.id), without)
        return refused_by(load, task) is None

    if task.node_id:
        own = loads.of(task.node_id)
        return own is not None and takes(own)
    return any(takes(load) for load in loads.idlest_first())


def _confirm_place(loads: NodeLoads, task: Task) -> Iterator[Action]:
    """A global service's task has its node already, but the node must still take it.

    If it does not, swarm mode gives only the reason, because no other node comes into question.
    """
    here = loads.of(task.node_id)
    if here is None:
        yield from _explain(explain((), task), task)
        return
    refusing = refused_by(here, task)
    if refusing is None:
        yield loads.place(task, task.node_id)
    else:
        yield from _explain(refusing.explain(1), task)


def _place_group(loads: NodeLoads, tasks: list[Task], known: Iterable[str], now: float) -> Iterator[Action]:
    """Place tasks of one service and version: what suits one of them suits all."""
    first = tasks[0]
    is_spread = first.spec.placement is not None and bool(first.spec.placement.spread)
    turns = _over_labels(loads, first, now) if is_spread else _over_nodes(loads, first, known, now)
    error: str | None = None
    for task in tasks:
        candidates = next(turns, None)
        if candidates is None:
            error = explain(loads.all(), first) if error is None else error
            yield from _explain(error, task)
            continue
        yield loads.place(task, candidates.best.node.id)
        load = loads.now(candidates.best)
        candidates.replace_best(load if refused_by(load, first) is None else None)


def _over_labels(loads: NodeLoads, task: Task, now: float) -> Iterator[Candidates]:
    """Nodes for one task after the other: each time those of the branch with the fewest tasks of the service."""
    branches = branches_of(_admitting(loads.all(), task), task, now)
    while (branch := emptiest(branches)) is not None:
        yield branch


def _over_nodes(loads: NodeLoads, task: Task, known: Iterable[str], now: float) -> Iterator[Candidates]:
    """Nodes for one task after the other. Those without tasks of the service join when they may be the best.

    `known` are the ids of all nodes that have, or had, tasks of the service.
    """
    found = Candidates(task, now)
    seen = {node_id: load for node_id in known if (load := loads.of(node_id)) is not None}
    for load in _admitting(seen.values(), task):
        found.add(load)
    others = _admitting((load for load in loads.idlest_first() if load.node.id not in seen), task)
    other = next(others, None)
    while True:
        if other is not None and found.are_worse_than(other):
            found.add(other)
            other = next(others, None)
        if not found:
            return
        yield found


def _admitting(loads: Iterable[NodeLoad], task: Task) -> Iterator[NodeLoad]:
    return (load for load in loads if refused_by(load, task) is None)


def _explain(error: str, task: Task) -> Iterator[Action]:
    if error != task.status.error:
        yield ExplainPending(task.id, error)

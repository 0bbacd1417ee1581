"""Compares what the managers want of a service with its tasks, and with what each node does."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.faults import Discrepancy, RecoveryAspect
from pytest_swarm.cluster.services import conditions
from pytest_swarm.cluster.services.conditions import ApiObject, is_live, is_running, slot_of, state_of
from pytest_swarm.cluster.services.service_spec import stack_of, version_of_tasks
from pytest_swarm.cluster.services.task_failures import changed_at, is_unplaced
from pytest_swarm.runtime.messages import counted
from pytest_swarm.runtime.nested import lookup

_NAMES_SHOWN = 3


@dataclasses.dataclass(frozen=True)
class WantedService:
    """A service as the managers list it."""

    service: ApiObject
    tasks: Sequence[ApiObject]
    node_names: Mapping[str, str]
    """By ID."""

    @property
    def name(self) -> str:
        return str(self.service["Spec"]["Name"])

    @property
    def running(self) -> list[ApiObject]:
        return [task for task in self.tasks if is_running(task)]

    def node_of(self, task: ApiObject) -> str | None:
        return self.node_names.get(task.get("NodeID") or "")

    def named(self, tasks: Iterable[ApiObject]) -> str:
        """Return a text such as `web.2 on n3`."""
        names = [f"{self.name}.{task.get('Slot') or 'global'} on {self.node_of(task) or 'no node'}" for task in tasks]
        more = len(names) - _NAMES_SHOWN
        return ", ".join(sorted(names)[:_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")


def own_obstacle(wanted: WantedService, proven: Collection[str], healed: float) -> str | None:
    """Return why the service's tasks cannot be as wanted, whatever the swarm does. `proven` versions have run."""
    desired = [task for task in wanted.tasks if task["DesiredState"] in ("ready", "running")]
    if conditions.may_exit(wanted.service):
        return "it need not keep running"
    if any(map(is_unplaced, desired)):
        return "no node can run one of them"
    if any(version_of_tasks(task["Spec"]) not in proven for task in desired):
        return "its version has never run"
    if have_failing_version(wanted, desired, healed):
        return "they fail without a fault"
    return None


def of_restart_policy(wanted: WantedService, disturbed: float) -> Iterator[Discrepancy]:
    """Find the slots that the service's own policy has left empty, since the first fault began at `disturbed`."""
    spec = wanted.service["Spec"]
    policy = spec["TaskTemplate"].get("RestartPolicy") or {}
    setting = f"max_attempts: {policy['MaxAttempts']}" if policy.get("MaxAttempts") else ""
    if policy.get("Condition") in ("none", "on-failure") and (policy["Condition"] == "none" or not setting):
        setting = f"condition: {policy['Condition']}"
    kept = [task for task in wanted.tasks if task["DesiredState"] in ("ready", "running") and is_live(task)]
    # A task that has exited with 0 has done its work.
    filled = {slot_of(task) for task in wanted.tasks if task in kept or state_of(task) == "complete"}
    emptied = {slot_of(task) for task in wanted.tasks if changed_at(task) >= disturbed} - filled
    replicas = lookup(spec, "Mode.Replicated.Replicas") or 0
    if setting and emptied and len(filled) < replicas and not conditions.is_updating(wanted.service):
        name = wanted.name.removeprefix(f"{stack_of(spec)}_")
        message = f"{name} has {len(filled)} of {counted(replicas, 'replica')}, and its restart_policy has {setting}"
        yield Discrepancy(aspect=RecoveryAspect.TASKS, message=message, service=name, restart_policy=setting)


def have_failing_version(wanted: WantedService, tasks: Iterable[ApiObject], healed: float) -> bool:
    """Whether any of these tasks has the version of one that was created after the faults, and has ended by itself."""
    ended = [task for task in wanted.tasks if state_of(task) in (*conditions.FAILED_STATES, "complete")]
    failing = {version_of_tasks(task["Spec"]) for task in ended if conditions.created_at(task) > healed}
    return any(version_of_tasks(task["Spec"]) in failing for task in tasks)


def of_tasks(wanted: WantedService) -> Iterator[Discrepancy]:
    """Each slot has one running task, and after a completed update it has the service's version."""
    state = conditions.update_state(wanted.service)
    if conditions.is_updating(wanted.service):
        yield _found(RecoveryAspect.TASKS, f"the update status of {wanted.name} is still {state}")
        return
    waiting = [task for task in wanted.tasks if task["DesiredState"] in ("ready", "running") and not is_running(task)]
    if waiting:
        yield _found(RecoveryAspect.TASKS, f"{wanted.named(waiting)}: wanted, but only {state_of(waiting[0])}")
    if stopping := [task for task in conditions.stopping_tasks(wanted.tasks) if task not in waiting]:
        message = f"{wanted.named(stopping)}: withdrawn, but still {state_of(stopping[0])}"
        yield _found(RecoveryAspect.TASKS, message, is_surplus=True)
    running = wanted.running
    slots = len({slot_of(task) for task in running})
    replicas = lookup(wanted.service, "Spec.Mode.Replicated.Replicas")
    expected = slots if replicas is None else replicas
    if not waiting and not len(running) == slots == expected:
        found = f"{counted(len(running), 'running task')} in {counted(slots, 'slot')}"
        yield _found(
            RecoveryAspect.TASKS, f"{wanted.name} has {found}, instead of {expected}", is_surplus=slots >= expected
        )
    version = version_of_tasks(wanted.service["Spec"]["TaskTemplate"])
    outdated = [task for task in running if version_of_tasks(task["Spec"]) != version]
    if outdated and state in conditions.ROLLED_BACK:
        yield _found(RecoveryAspect.TASKS, f"{wanted.named(outdated)}: not of the service's version")


def of_global_tasks(wanted: WantedService, active_nodes: Collection[str]) -> Iterator[Discrepancy]:
    """A global service without constraints has a task on each active node."""
    spec = wanted.service["Spec"]
    if "Global" in spec["Mode"] and not lookup(spec, "TaskTemplate.Placement.Constraints"):
        used = {wanted.node_of(task) for task in wanted.tasks if is_live(task)}
        for node in sorted(set(active_nodes) - used):
            yield _found(RecoveryAspect.TASKS, f"the global service {wanted.name} has no task on {node}")


def of_containers(wanted: WantedService, node: str, containers: Collection[str]) -> Iterator[Discrepancy]:
    """`containers` has the task ID of each container of the service that runs on the node."""
    own = [task for task in wanted.tasks if wanted.node_of(task) == node]
    if missing := [task for task in own if is_running(task) and task["ID"] not in containers]:
        yield _found(RecoveryAspect.CONTAINERS, f"{wanted.named(missing)}: listed as running, but without a container")
    if orphans := set(containers) - {task["ID"] for task in own if is_live(task)}:
        found = counted(len(orphans), "container")
        yield _found(RecoveryAspect.CONTAINERS, f"{node} runs {found} of {wanted.name} without a task", is_surplus=True)


def of_dns(wanted: WantedService, node: str, addresses: Collection[str]) -> Iterator[Discrepancy]:
    """`addresses` is the node's response for `tasks.NAME`."""
    running = wanted.running
    name = f"tasks.{wanted.name}"
    if missing := [task for task in running if conditions.task_addresses(task).isdisjoint(addresses)]:
        yield _found(RecoveryAspect.DNS, f"on {node}, {name} lacks {wanted.named(missing)}")
    if stale := sorted(set(addresses).difference(*map(conditions.task_addresses, running))):
        yield _found(RecoveryAspect.DNS, f"on {node}, {name} has {', '.join(stale)}, where no task runs")


def of_port(
    wanted: WantedService, place: str, reachable: Sequence[ApiObject], opened: int, arrived: Mapping[str, int]
) -> Iterator[Discrepancy]:
    """Of the connections that were `opened` at a node's port, these have `arrived` at each task."""
    if missing := [task for task in reachable if not arrived.get(task["ID"])]:
        yield _found(RecoveryAspect.PORTS, f"{place} sends no connection to {wanted.named(missing)}")
    elif (lost := opened - sum(arrived.values())) > 0:
        yield _found(RecoveryAspect.PORTS, f"at {place}, {lost} of {opened} connections reached no task")


def _found(aspect: RecoveryAspect, message: str, *, is_surplus: bool = False) -> Discrepancy:
    return Discrepancy(aspect=aspect, message=message, is_surplus=is_surplus)

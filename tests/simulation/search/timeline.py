"""Prints what happened in a history, in seconds since its update began."""

import math

from tests.simulation.search.truth import TrueTask, Truth

_MAX_TASKS = 16


def timeline(truth: Truth) -> str:
    origin = truth.updates[1].began
    lines = []
    for change in (change for update in truth.updates[1:] for change in update.changes):
        spec = change.service.spec
        wanted = f"{change.version}, replicas {spec.replicas} {' '.join(spec.task.placement.constraints)}"
        lines.append(
            f"{change.time - origin:8.2f} {'user' if change.is_by_user else 'swarm'}: {wanted}: {change.state}"
        )
    for name, node in truth.nodes.items():
        lines += [f"{time - origin:8.2f} {name}: {status}" for time, status in node.statuses.items() if time > origin]
    for task in list(truth.tasks.values())[:_MAX_TASKS]:
        times = sorted((time, name) for name, time in _times(task).items() if time < math.inf)
        events = ", ".join(f"{name} {time - origin:.2f}" for time, name in times)
        lines.append(f"    {task} on {task.task.node_id}: {events}")
    return "\n".join(lines)


def _times(task: TrueTask) -> dict[str, float]:
    return {
        "created": task.created,
        "started": task.container.started_at,
        "running": task.running,
        "unready": task.unready,
        "crashed": task.container.failed_at,
        "evicted": task.evicted,
        "lost": task.lost,
        "withdrawn": task.withdrawn,
        "removed": task.removed,
        task.task.status.state.name.lower() if task.task.status.state.is_terminal else "ended": task.ended,
    }

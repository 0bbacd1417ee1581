"""Waits until the tasks of a drained or a dead node run elsewhere."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.cluster.access import SwarmAccess
from pytest_swarm.cluster.services.conditions import ApiObject, describe_tasks, is_live, is_running, with_node_names
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.task_failures import is_unplaced
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.messages import counted
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

__tracebackhide__ = is_expected
_WANTED = ("ready", "running")
_POLL_SECONDS = 0.2


def evacuated(tasks: Sequence[ApiObject], node_id: str) -> Done[set[str]] | NotYet:
    """Check that the node's tasks are replaced, and return the IDs of the services for which no other node fits.

    If there are any, the other replacements need not run yet: they may be waiting for such a service.
    """
    own = [task for task in tasks if task.get("NodeID") == node_id]
    wanted = [task for task in tasks if task["DesiredState"] in _WANTED and is_live(task)]
    if left := [task for task in own if task in wanted]:
        return NotYet(f"{counted(len(left), 'task')} still assigned to it; {describe_tasks(left, with_nodes=False)}")
    services = {task["ServiceID"] for task in own}
    pending = [task for task in wanted if task["ServiceID"] in services and not is_running(task)]
    stranded = {task["ServiceID"] for task in pending if is_unplaced(task)}
    if stranded:
        pending = [task for task in pending if not (task.get("NodeID") or is_unplaced(task))]
    if pending:
        return NotYet(f"{counted(len(pending), 'task')} not yet running; {describe_tasks(pending)}")
    return Done(stranded)


def wait_evacuated(cluster: SwarmAccess, node: str, node_ids: dict[str, str], timeout: float) -> set[str]:
    """Return the IDs of the services that cannot leave the node. Raises DeadlineExceeded."""

    def check() -> Done[set[str]] | NotYet:
        try:
            result = evacuated(cluster.api.tasks(), node_ids[node])
        except api_errors() as error:  # the node may have been the leader
            return NotYet(one_line(error))
        return NotYet(with_node_names(result.reason, node_ids)) if isinstance(result, NotYet) else result

    what = f"the tasks of {node} to move"
    return wait_until(check, what=what, timeout=timeout, interval=_POLL_SECONDS, obstacle=cluster._no_quorum)

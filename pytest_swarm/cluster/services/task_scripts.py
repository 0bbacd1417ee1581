"""Runs a script on the node of a task. Local clusters only."""

from __future__ import annotations

import contextlib
from typing import cast

from pytest_swarm.cluster.access import SwarmAccess
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.runtime.host.engine_client import running_container
from pytest_swarm.runtime.nested import lookup


def run_script(cluster: SwarmAccess, task: ApiObject, script: str, *arguments: str) -> str:
    """Run a script on the task's node, with the task's PID as $1. Return its output, or "" if it fails."""
    with contextlib.suppress(*inspection_errors()):
        node = cast(Node, cluster.node_of(task))
        if node.is_down:
            return ""
        pid = lookup(task, "Status.ContainerStatus.PID")
        if not pid:  # the status of a task that is still starting may lack its container
            container = running_container(node.client.api, task)
            if container is None:
                return ""
            pid = node.client.api.inspect_container(container)["State"]["Pid"]
        return node.run_command(["sh", "-c", script, "sh", str(pid), *arguments])
    return ""

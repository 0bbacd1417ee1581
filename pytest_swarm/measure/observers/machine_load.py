"""Reads how busy the machine of a local cluster is."""

from __future__ import annotations

import contextlib

from pytest_swarm.analysis.audits.release.task_failures import describe_overload
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.node import Node

_SCRIPT = "echo $(nproc --all) $(cat /proc/loadavg)"


def read_overload(node: Node) -> str:
    """Return the machine's load if it is short of CPU, or else "".

    A node shows the load of the engine's machine, which may not be this one.
    """
    with contextlib.suppress(*inspection_errors()):
        cores, load_average, *_ = node.read_command(["sh", "-c", _SCRIPT]).split()
        return describe_overload(float(load_average), int(cores))
    return ""

"""Finds out whether a proxy looks up a service's tasks itself, so that it would bypass a virtual IP."""

from __future__ import annotations

import contextlib

from pytest_swarm.analysis.causes.proxies import TRAEFIK
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.runtime.host.engine_client import engine_errors

# A configuration may come from any file, variable or script, but the running proxy has it in its memory.
_SEARCH = """\
import contextlib, glob, signal, sys
signal.alarm(10)
pids, names = [sys.argv[1]], [name.encode() for name in sys.argv[2:]]
for pid in pids:
    for children in glob.glob(f"/proc/{pid}/task/*/children"):
        pids += open(children).read().split()
    with contextlib.suppress(OSError), open(f"/proc/{pid}/mem", "rb", 0) as memory:
        for line in open(f"/proc/{pid}/maps"):
            start, end = (int(address, 16) for address in line.split()[0].split("-"))
            if line.split()[1] == "rw-p":
                memory.seek(start)
                data = memory.read(min(end - start, 2**26))
                if any(name in data for name in names):
                    sys.exit(0)
sys.exit(1)
"""


def finds_tasks(swarm: Swarm, proxy: Service, service: Service, facts: ServiceFacts) -> bool:
    """Whether the proxy is known to resolve `tasks.NAME`, or to read the tasks from the API."""
    labels = [label.lower() for label in facts.labels if label.lower().startswith("traefik.")]
    if facts.proxy is TRAEFIK and labels:
        return not any(label.endswith((".lbswarm", ".loadbalancer.swarm")) for label in labels)
    if not has_local_network(swarm):
        return False
    with contextlib.suppress(*engine_errors(), KeyError, RuntimeError, StopIteration, ValueError):
        task = next(filter(is_running, proxy.tasks()))
        pid = str(task["Status"]["ContainerStatus"]["PID"])
        names = [f"tasks.{name}" for name in (facts.name, service.name)]
        swarm.node_of(task).run_command(["python3", "-ISc", _SEARCH, pid, *names])
        return True
    return False

"""Leak test: after an hour of updates under light load, the nodes use no more resources than after ten minutes.

`LASTING_SECONDS=600` shortens it. The warm-up is always a sixth.
"""

from __future__ import annotations

import dataclasses
import itertools
import json
import os
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

import pytest
from tabulate import tabulate

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import Deployment
from pytest_swarm.cluster.services.submission import send_spec, submit
from pytest_swarm.plugin.stash import session_of
from tests.benchmarks.growth import Sample, trends
from tests.benchmarks.one_service import PATTERNS, TIMEOUT_SECONDS, mode, template
from tests.benchmarks.result_log import DEFAULT_DIRECTORY, print_uncaptured
from tests.cluster.conftest import IMAGE, QUICK, crashes

SECONDS = float(os.environ.get("LASTING_SECONDS", "3600"))
WARM_UP = SECONDS / 6

pytestmark = [pytest.mark.soak, pytest.mark.timeout(SECONDS + 900), pytest.mark.loss_budget(lost="any")]

PERIOD = 330.0
"""Managers compact their journal into a snapshot every five minutes. Every other cycle is shorter."""
LOAD_SECONDS = 300.0
"""The duration of each load, whose records stay in memory until it ends."""
TEMPORARY = "passing"
"""The name of the objects that each round creates and removes."""
MEMORY_TOLERANCE = 8192
"""A manager keeps five minutes of journal in memory, and Python's heap never shrinks back completely."""
EVENTS = 1024
"""The size of the managers' buffer for `docker events`. Until it is full, each update adds memory."""

METRICS = {
    "swarmd: memory in KiB": ("awk '/RssAnon/ { print $2 }' /proc/$pid/status", MEMORY_TOLERANCE),
    "swarmd: open files": ("ls /proc/$pid/fd | wc -l", 5),
    "swarmd: threads": ("ls /proc/$pid/task | wc -l", 4),
    "processes": ("ls -d /proc/[0-9]* | wc -l", 3),
    "lines of nftables": ("nft --stateless list ruleset | wc -l", 2),
    "links": ("ip -oneline link | wc -l", 0),
    "addresses": ("ip -oneline address | wc -l", 0),
    "routes": ("ip route show table all | wc -l", 0),
    "routing rules": ("ip rule | wc -l", 0),
    "lasting neighbours": ("{ ip neighbour show nud permanent; bridge fdb | grep permanent; } | wc -l", 0),
    "network namespaces": ("ls /run/docker/netns | wc -l", 3),
    "tracked connections": ("cat /proc/sys/net/netfilter/nf_conntrack_count", 100),
    "containers": ("ls /var/lib/docker/containers | wc -l", 2),
    "volumes": ("ls /var/lib/docker/volumes | wc -l", 0),
    "journal in KiB": ("du -sk /var/lib/swarm | cut -f1", 512),
    "disk in KiB": ("du -sxck /var/lib/docker /var/lib/containerd /run /tmp | tail -n1 | cut -f1", 1024),
}
"""By name: the shell command that prints the metric, and the growth that does not count as a leak."""
# Ignore errors about processes and files that disappear while they are counted.
_SAMPLE_SCRIPT = "\n".join(
    ["exec 2>/dev/null", f"pid=$(pgrep -of -- '{PATTERNS['swarmd']}')", *(command for command, _ in METRICS.values())]
)


def test_a_thousand_updates_leak_nothing(
    request: pytest.FixtureRequest, swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    directory: Path = session_of(request.config).options.report_dir or DEFAULT_DIRECTORY
    directory.mkdir(parents=True, exist_ok=True)
    web = deploy(replicas=3, env=QUICK)
    fill_events(swarm, web)
    samples: dict[str, list[Sample]] = {node.name: [] for node in swarm.nodes}
    began = time.monotonic()
    updates = 0
    problems: list[str] = []

    def take_samples() -> None:
        for node in swarm.nodes:
            samples[node.name].append(Sample(time.monotonic() - began, updates, read_metrics(node)))
        # An interrupted run keeps its samples.
        kept = {name: [dataclasses.asdict(sample) for sample in each] for name, each in samples.items()}
        (directory / "lasting.json").write_text(json.dumps(kept) + "\n")

    take_samples()
    rounds = itertools.cycle((2, 1))
    while (started := time.monotonic()) < began + SECONDS:
        with load(web, users=2, requests=None, targets="all-nodes") as run:
            while time.monotonic() < min(started + LOAD_SECONDS, began + SECONDS):
                # This comes first, so that the nodes have removed its network before they are sampled.
                redeploy(swarm)
                web.update(f"{IMAGE}:{next(rounds)}")
                web.scale(4)
                web.scale(3)
                updates += 5
                take_samples()
        if run.lost:
            problems.append(run.explain())

    tolerance = {name: allowed for name, (_, allowed) in METRICS.items()}
    found = [
        trend
        for name, each in samples.items()
        for trend in trends(name, each, tolerance, warm_up=WARM_UP, period=PERIOD)
    ]
    rows = [(each.node, each.measure, each.start, each.settled, each.end, each.per_hundred) for each in found]
    headers = ("node", "measure", "start", "after the warm-up", "end", "per 100 updates")
    table = tabulate(rows, headers, floatfmt=".1f")
    print_uncaptured(request.config, f"{updates} updates in {SECONDS:.0f} s\n{table}")
    problems += [trend.message for trend in found if trend.has_grown]
    # A restart of a daemon would hide its leaks.
    for node in swarm.nodes:
        problems += crashes(node.container.logs().decode(errors="replace"))
    assert not problems, "\n".join(problems)


def fill_events(swarm: Cluster, service: Service) -> None:
    """Change a label of the service until the managers' event buffer is full; no task is replaced."""
    for number in range(EVENTS):
        current = service.inspect()
        spec = {**current["Spec"], "Labels": {**current["Spec"].get("Labels", {}), "number": str(number)}}
        send_spec(swarm.api, service.id, spec, current["Version"]["Index"])


def read_metrics(node: Node) -> dict[str, int]:
    """The node's current metrics."""
    return dict(zip(METRICS, map(int, node.run_command(["sh", "-c", _SAMPLE_SCRIPT]).split()), strict=True))


def redeploy(swarm: Cluster) -> None:
    """Create a service with every kind of attachment, update it, and remove it with its attachments."""

    def create_object(create: Callable[[], Mapping[str, str]]) -> str:
        """Return the new object's ID. Retries, because the leader may change within an hour."""
        response = submit(create, what=f"a part of {TEMPORARY}", timeout=TIMEOUT_SECONDS)
        return response.get("ID") or response["Id"]  # networks use "Id"

    network = create_object(lambda: swarm.api.create_network(TEMPORARY, driver="overlay"))
    secret = create_object(lambda: swarm.api.create_secret(TEMPORARY, b"of the door"))
    config = create_object(lambda: swarm.api.create_config(TEMPORARY, b"beware of the dog\n" * 6000))
    file = {"UID": "0", "GID": "0", "Mode": 0o444}
    task = template(1)
    task["ContainerSpec"] |= {
        "Mounts": [{"Type": "volume", "Target": "/data"}],
        "Secrets": [{"SecretID": secret, "SecretName": TEMPORARY, "File": {"Name": TEMPORARY, **file}}],
        "Configs": [{"ConfigID": config, "ConfigName": TEMPORARY, "File": {"Name": "/notice", **file}}],
        "Healthcheck": {"Test": ["CMD", "/usr/bin/python3", "-ISc", ""], "Interval": 10**9},
    }
    task["Networks"] = [{"Target": network}]
    ports = {"Ports": [{"Protocol": "tcp", "TargetPort": 8080, "PublishedPort": 8090}]}
    created = create_object(lambda: swarm.api.create_service(task, name=TEMPORARY, mode=mode(2), endpoint_spec=ports))
    service = Service(swarm, created, Deployment(f"{IMAGE}:1", TEMPORARY))
    service.wait_converged()
    service.update(f"{IMAGE}:2")
    service.remove()
    for remove, item in (
        (swarm.api.remove_secret, secret),
        (swarm.api.remove_config, config),
        (swarm.api.remove_network, network),
    ):
        submit(partial(remove, item), what=f"removal of a part of {TEMPORARY}", timeout=TIMEOUT_SECONDS)

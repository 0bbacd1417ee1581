"""An hour of updates under a light load: what the nodes need ends where it was after the first ten minutes.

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
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.service import Service
from pytest_swarm.cluster.service_spec import Deployment
from pytest_swarm.cluster.submission import send_spec, submit
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.providers.local import Cluster
from tests.benchmarks.book import DEFAULT_DIRECTORY, print_past_capture
from tests.benchmarks.growth import Sample, courses
from tests.benchmarks.one_service import GIVE_UP_SECONDS, PATTERNS, mode, template
from tests.cluster.conftest import IMAGE, QUICK, crashes

SECONDS = float(os.environ.get("LASTING_SECONDS", "3600"))
WARM_UP = SECONDS / 6

pytestmark = [pytest.mark.soak, pytest.mark.timeout(SECONDS + 900)]

PERIOD = 330.0
"""Managers replace their journal by a snapshot every five minutes. All else that comes and goes does so faster."""
STRETCH = 300.0
"""Seconds of one load: its books are kept in memory until it ends."""
PASSING = "passing"
"""The name of what is made and removed in each round."""
MEMORY_LEEWAY = 8192
"""A manager keeps the journal of five minutes in memory, and Python's own memory is never as it was."""
EVENTS = 1024
"""How many changes managers remember for `docker events`. Until these are full, each update takes memory."""

MEASURES = {
    "swarmd: memory in KiB": ("awk '/RssAnon/ { print $2 }' /proc/$pid/status", MEMORY_LEEWAY),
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
"""By name: the shell command that tells it, and how much higher it may end although nothing stays."""
# What ends while it is counted is no error.
_LOOK = "\n".join(
    ["exec 2>/dev/null", f"pid=$(pgrep -of -- '{PATTERNS['swarmd']}')", *(command for command, _ in MEASURES.values())]
)


def test_a_thousand_updates_leave_nothing(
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

    def look() -> None:
        for node in swarm.nodes:
            samples[node.name].append(Sample(time.monotonic() - began, updates, measured(node)))
        # A run that is cut off keeps what it had.
        kept = {name: [dataclasses.asdict(sample) for sample in each] for name, each in samples.items()}
        (directory / "lasting.json").write_text(json.dumps(kept) + "\n")

    look()
    rounds = itertools.cycle((2, 1))
    while (started := time.monotonic()) < began + SECONDS:
        with load(web, users=2, requests=None, targets="all-nodes") as run:
            while time.monotonic() < min(started + STRETCH, began + SECONDS):
                # First, so that the nodes have removed its network when they are looked at.
                redeploy(swarm)
                web.update(f"{IMAGE}:{next(rounds)}")
                web.scale(4)
                web.scale(3)
                updates += 5
                look()
        if run.lost:
            problems.append(run.explain())

    leeway = {name: allowed for name, (_, allowed) in MEASURES.items()}
    found = [
        course
        for name, each in samples.items()
        for course in courses(name, each, leeway, warm_up=WARM_UP, period=PERIOD)
    ]
    rows = [(each.node, each.measure, each.start, each.settled, each.end, each.per_hundred) for each in found]
    headers = ("node", "measure", "start", "after the warm-up", "end", "per 100 updates")
    table = tabulate(rows, headers, floatfmt=".1f")
    print_past_capture(request.config, f"{updates} updates in {SECONDS:.0f} s\n{table}")
    problems += [course.sentence for course in found if course.has_grown]
    # A daemon that has started again has none of its leaks.
    for node in swarm.nodes:
        problems += crashes(node.container.logs().decode(errors="replace"))
    assert not problems, "\n".join(problems)


def fill_events(swarm: Cluster, service: Service) -> None:
    """Change a label of the service so often that the managers forget the first changes; no task is replaced."""
    for number in range(EVENTS):
        current = service.inspect()
        spec = {**current["Spec"], "Labels": {**current["Spec"].get("Labels", {}), "number": str(number)}}
        send_spec(swarm.api, service.id, spec, current["Version"]["Index"])


def measured(node: Node) -> dict[str, int]:
    """All measures of the node now."""
    return dict(zip(MEASURES, map(int, node.read_command(["sh", "-c", _LOOK]).split()), strict=True))


def redeploy(swarm: Cluster) -> None:
    """Create a service with all that one can have, update it, and remove it with what it had."""

    def made(create: Callable[[], Mapping[str, str]]) -> str:
        """The id of what was created. In an hour, another leader may be elected meanwhile."""
        answer = submit(create, what=f"a part of {PASSING}", timeout=GIVE_UP_SECONDS)
        return answer.get("ID") or answer["Id"]  # as networks have it

    network = made(lambda: swarm.api.create_network(PASSING, driver="overlay"))
    secret = made(lambda: swarm.api.create_secret(PASSING, b"of the door"))
    config = made(lambda: swarm.api.create_config(PASSING, b"beware of the dog\n" * 6000))
    file = {"UID": "0", "GID": "0", "Mode": 0o444}
    task = template(1)
    task["ContainerSpec"] |= {
        "Mounts": [{"Type": "volume", "Target": "/data"}],
        "Secrets": [{"SecretID": secret, "SecretName": PASSING, "File": {"Name": PASSING, **file}}],
        "Configs": [{"ConfigID": config, "ConfigName": PASSING, "File": {"Name": "/notice", **file}}],
        "Healthcheck": {"Test": ["CMD", "/usr/bin/python3", "-ISc", ""], "Interval": 10**9},
    }
    task["Networks"] = [{"Target": network}]
    ports = {"Ports": [{"Protocol": "tcp", "TargetPort": 8080, "PublishedPort": 8090}]}
    created = made(lambda: swarm.api.create_service(task, name=PASSING, mode=mode(2), endpoint_spec=ports))
    service = Service(swarm, created, Deployment(f"{IMAGE}:1", PASSING))
    service.wait_converged()
    service.update(f"{IMAGE}:2")
    service.remove()
    for remove, item in (
        (swarm.api.remove_secret, secret),
        (swarm.api.remove_config, config),
        (swarm.api.remove_network, network),
    ):
        submit(partial(remove, item), what=f"removal of a part of {PASSING}", timeout=GIVE_UP_SECONDS)

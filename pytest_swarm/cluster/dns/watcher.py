"""Queries a DNS name on every node while a test changes the service behind it.

    with swarm.dns(web, "tasks.web", image="docker-swarm-test:1") as watch:
        web.update(image="docker-swarm-test:2")
    assert watch.ledger.stale_seconds == 0, watch.ledger.explain()

The watchers are tasks of a global service on the network, so they resolve names as any task does. On exit, the watch
waits for the orchestrator's last responses to expire, then checks all responses against the containers' lifetimes.
"""

from __future__ import annotations

import contextlib
import ipaddress
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from pytest_swarm.analysis.audits.orchestration import DnsCounts
from pytest_swarm.analysis.dns_spans import DnsFault
from pytest_swarm.cluster.access import ClusterAccess
from pytest_swarm.cluster.dns.container_lifetimes import LifetimeRecorder, live_nodes
from pytest_swarm.cluster.dns.lanes import dns_lanes
from pytest_swarm.cluster.dns.ledger import (
    BadAnswer,
    DnsLedger,
    Life,
    Sample,
    Serving,
    Span,
    Unready,
    check_responses,
    read_samples,
)
from pytest_swarm.cluster.dns.networks import choose_network
from pytest_swarm.cluster.dns.obstacles import is_unknown_name, watcher_obstacle
from pytest_swarm.cluster.dns.readiness import unready_periods
from pytest_swarm.cluster.faults.fault import NodeIsDown
from pytest_swarm.cluster.orchestration_log import OrchestrationRecord
from pytest_swarm.cluster.services.conditions import is_running, parse_timestamp
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import stack_of
from pytest_swarm.cluster.services.submission import api_errors, submit
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

__tracebackhide__ = is_expected
INTERVAL_SECONDS = 0.05
START_SECONDS = 60.0
LINGER_SECONDS = 1.5
"""Longer than the orchestrator's TTL. Docker's TTL is 600 s, which is too long to wait for."""
_WITHOUT_SAFEGUARDS = {"swarm.readiness": "off", "swarm.withdraw": "off", "swarm.drain": "off"}
"""Otherwise `swarmd` waits for the watchers to listen, and later for their clients to leave."""


class DnsWatch:
    """Queries a DNS name on every node while its `with` block runs. The results are in `ledger` afterwards."""

    def __init__(
        self,
        cluster: ClusterAccess,
        service: Service,
        name: str,
        network: str,
        image: str,
        on_end: Callable[[OrchestrationRecord], None] = lambda _: None,
    ) -> None:
        self.cluster = cluster
        self.service = service
        self.name = name
        self.network = _network_of(service, network)
        self.image = image
        self.samples: tuple[Sample, ...] = ()
        """Every query with its response."""
        self.lives: tuple[Life, ...] = ()
        """When each of the service's containers ran, and with which address."""
        self._on_end = on_end
        self._local_name = name.lower().removesuffix(f".{self.network.lower()}")
        self._containers = LifetimeRecorder(cluster.nodes, service.id)
        self._cleanup = contextlib.ExitStack()
        self._probe_id = ""
        self._began = 0.0
        self._ledger: DnsLedger | None = None

    @property
    def ledger(self) -> DnsLedger:
        """The results of the watch. Raises RuntimeError inside the `with` block."""
        if self._ledger is None:
            raise RuntimeError("the DNS watch is still running: read its ledger after the with block")
        return self._ledger

    def __enter__(self) -> DnsWatch:
        nodes = self.cluster.nodes
        live = live_nodes(nodes, self.cluster.operations)
        if dead := [node.name for node in nodes if node not in live]:
            raise NodeIsDown(f"{dead[0]} is down, but a DNS watch starts on every node: begin it before the fault")
        with self.cluster.progress.durations.of("starting the DNS watchers"), contextlib.ExitStack() as cleanup:
            cleanup.callback(self._containers.stop)
            self._containers.start()
            self._probe_id = self._create_probe()
            cleanup.callback(self._remove_probe)
            what = f"DNS responses for {self.name} on every node"
            wait_until(self._all_responded, what=what, timeout=START_SECONDS, obstacle=self._obstacle)
            self._cleanup = cleanup.pop_all()
        self._began = clock.now()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        with self._cleanup:
            if kind is None:
                time.sleep(LINGER_SECONDS)
                ended = clock.now()
                span = Span(tuple(node.name for node in self.cluster.nodes), self._began, ended)
                self.samples = tuple(self._read_samples())
                network = self.cluster.api.inspect_network(self.network)
                virtual = self._virtual_addresses()
                vips = [Life(address, f"the virtual IP on {network_id}", 0.0) for network_id, address in virtual]
                lives = (*vips, *self._containers.finish(self.cluster.operations))
                self.lives = tuple(life for life in lives if is_within(network, life.address))
                serving = self._serving(network["Id"])
                self._ledger = check_responses(self.samples, self.lives, serving, span, self._unready())
                lanes = dns_lanes(self.name, self.samples, self._ledger.faults, span)
                self._on_end(OrchestrationRecord(self._began, ended, self._counts(), lanes))

    def _counts(self) -> DnsCounts:
        ledger = self.ledger
        unexpected = self._unexpected_stale()
        # Reversed, so that the first of each kind remains.
        examples = {fault.kind: fault for fault in reversed([*unexpected, *ledger.faults])}
        return DnsCounts(
            name=self.name,
            queries=ledger.samples,
            changes=ledger.changes,
            ttl_seconds=max((sample.ttl for sample in self.samples), default=0),
            wrong=ledger.wrong_answers,
            stale=ledger.stale_answers,
            incomplete=ledger.incomplete_answers,
            gaps=ledger.outages,
            unexpected_stale=len({fault.sample for fault in unexpected}),
            examples=tuple(f"{kind} response on {fault}" for kind, fault in sorted(examples.items())),
        )

    def _unexpected_stale(self) -> list[BadAnswer]:
        if self.cluster.engine.name == "docker":  # its TTL outlasts every container that stops
            return []
        stale = (fault for fault in self.ledger.faults if fault.kind is DnsFault.STALE)
        operations = [each for each in self.cluster.operations if each.finished >= self._began]
        return [fault for fault in stale if not any(map(fault.is_explained_by, operations))]

    def _create_probe(self) -> str:
        source = Path(__file__).with_name("probe.py").read_text("utf-8")
        template = {
            "ContainerSpec": {
                "Image": self.image,
                "Command": ["python3", "-c", source],
                "Args": [self.name, str(INTERVAL_SECONDS)],
                "StopGracePeriod": 0,
            },
            "Networks": [{"Target": self.network}],
        }
        name = f"dns-watch-{time.monotonic_ns()}"
        # Nothing connects to the watchers, so they need no virtual IP.
        endpoint = {"Mode": "dnsrr"}
        created = self.cluster.api.create_service(
            template, name=name, labels=_WITHOUT_SAFEGUARDS, mode={"Global": {}}, endpoint_spec=endpoint
        )
        return str(created["ID"])

    def _remove_probe(self) -> None:
        what = "the removal of the DNS watchers"
        with self.cluster.progress.durations.of("removing the DNS watchers"):
            submit(lambda: self.cluster.api.remove_service(self._probe_id), what=what, timeout=START_SECONDS)
            wait_until(self._probes_gone, what=what, timeout=START_SECONDS)

    def _probes(self) -> Iterator[tuple[str, Any]]:
        """Yield the node name and the container of each watcher. That of a dead node cannot be read."""
        label = f"{SERVICE_LABEL}={self._probe_id}"
        for node in live_nodes(self.cluster.nodes, self.cluster.operations):
            for container in node.client.containers.list(all=True, filters={"label": label}, ignore_removed=True):
                yield node.name, container

    def _probes_gone(self) -> Done[None] | NotYet:
        left = [name for name, _ in self._probes()]
        return NotYet(f"a watcher is left on {left[0]}") if left else Done(None)

    def _all_responded(self) -> Done[None] | NotYet:
        responded = {sample.watcher for sample in self._read_samples() if sample.is_useful}
        missing = [node.name for node in self.cluster.nodes if node.name not in responded]
        return NotYet(f"no response yet on {', '.join(missing)}") if missing else Done(None)

    def _obstacle(self, seconds: float) -> str:
        """Return why some node will have no watcher or no address, or ""."""
        api = self.cluster.api
        try:
            # The service's own name resolves as soon as a task has started.
            if not self._is_service_name() and is_unknown_name(list(self._read_samples())):
                own = self.service.name
                return f"{self.name} does not exist on the network {self.network}: watch {own} or tasks.{own}"
            tasks = api.tasks(filters={"service": self._probe_id})
            return watcher_obstacle(api.inspect_service(self._probe_id), tasks, api.nodes())
        except api_errors():  # the managers may be electing a leader
            return self.cluster._no_quorum(seconds)

    def _read_samples(self) -> Iterator[Sample]:
        for node_name, container in self._probes():
            yield from read_samples(node_name, container.logs(stdout=True, stderr=False).decode())

    def _virtual_addresses(self) -> list[tuple[str, str]]:
        """Return the network ID and address of each virtual IP, if the watched name is the service's name or alias."""
        attrs = self.service.inspect()
        if self._local_name not in self._names(attrs):
            return []
        virtual = attrs["Endpoint"].get("VirtualIPs") or []
        return [(virtual_ip["NetworkID"], virtual_ip["Addr"].partition("/")[0]) for virtual_ip in virtual]

    def _names(self, attrs: Any) -> set[str]:
        """Return the service's name and its aliases on all networks."""
        references = attrs["Spec"]["TaskTemplate"].get("Networks") or ()
        aliases = (alias for reference in references for alias in reference.get("Aliases") or ())
        return {name.lower() for name in (self.service.name, *aliases)}

    def _is_service_name(self) -> bool:
        """Whether the watched name stands for the whole service, and not for one task."""
        return self._local_name.removeprefix("tasks.") in self._names(self.service.inspect())

    def _unready(self) -> Iterator[Unready]:
        """Yield when the name must omit a started task. A task's own names resolve before it is ready."""
        if self._is_service_name():
            polled = self.service.observer.polled
            yield from unready_periods(self.lives, self.service.transitions, self.cluster.operations, polled)

    def _serving(self, network_id: str) -> Iterator[Serving]:
        """Yield what the name should resolve to, if it is the service's: the virtual IP, or else every running task."""
        virtual = dict(self._virtual_addresses())
        if network_id in virtual:
            yield Serving(virtual[network_id], "the virtual IP", 0.0)
        elif self._is_service_name():
            # The managers list the tasks of a dead node as running until they notice.
            ended = {life.task for life in self.lives if life.stopped is not None}
            for task in self.service.tasks():
                if is_running(task) and task["ID"] not in ended:
                    since = parse_timestamp(task["Status"]["Timestamp"])
                    for address in _addresses_on(network_id, task):
                        yield Serving(address, f"{self.service.name}.{task.get('Slot')}.{task['ID']}", since)


def _network_of(service: Service, given: str) -> str:
    spec = service.inspect()["Spec"]
    references = spec["TaskTemplate"].get("Networks") or ()
    found = [service.cluster.api.inspect_network(reference["Target"]) for reference in references]
    stack = stack_of(spec)
    own = {network["Id"]: network["Name"] for network in found}
    others = {network["Id"]: network["Name"] for network in service.cluster.api.networks()}
    return choose_network(given, service.name, own, stack, others)


def is_within(network: Any, address: str) -> bool:
    """Whether an address is in a subnet of the network, as returned by `inspect_network`."""
    subnets = (pool["Subnet"] for pool in (network["IPAM"].get("Config") or ()))
    return any(ipaddress.ip_address(address) in ipaddress.ip_network(subnet) for subnet in subnets)


def _addresses_on(network_id: str, task: Any) -> Iterator[str]:
    for attachment in task.get("NetworksAttachments") or ():
        if attachment["Network"]["ID"] == network_id:
            yield from (address.partition("/")[0] for address in attachment["Addresses"])

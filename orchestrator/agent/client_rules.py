"""Identifies clients that still wait for a draining task, or may reconnect after it has exited.

Two kinds of clients do not notice that a task has exited, and connect to its address again:

* Clients with idle keep-alive connections to the task.
* Proxies that poll the API for the task list. They reach the API through the engine's socket.

Pure.
"""

from collections.abc import Callable, Iterable, Mapping, Set
from functools import cache
from ipaddress import ip_address

from orchestrator.model.network import NetworkConfiguration, parse_subnet
from orchestrator.model.task import Task
from orchestrator.model.zero_loss import ZeroLossSettings, zero_loss_settings

SCAN_INTERVAL_S = 0.5
"""Interval between scans of possible clients' connections. A scan takes about a millisecond per task."""
LONG_REQUEST_S = 1.0
"""A request in flight for this long may take much longer, and would delay other requests."""
IDLE_REPORT_S = 1.0
"""How long an idle period stays reported: enough for a round trip to the managers on a busy machine."""
_SOCKETS = ("/var/run/docker.sock", "/run/docker.sock")


def drain_settings(task: Task | None) -> ZeroLossSettings:
    return zero_loss_settings(task.labels if task else ())


def balancer_test(configuration: NetworkConfiguration) -> Callable[[str], bool]:
    """Whether a client's address is a load balancer's: one of a cluster network that belongs to no container."""
    tasks = {task.address for zone in configuration.dns_zones for task in zone.tasks}
    subnets = [network.subnet for network in configuration.networks]
    standalone = [network.standalone_ip_range for network in configuration.networks if network.standalone_ip_range]
    standalone += [block for peer in configuration.peers for block in peer.standalone_ip_ranges]

    def is_in(address: str, blocks: list[str]) -> bool:
        return any(ip_address(address) in parse_subnet(block) for block in blocks)

    return cache(lambda address: address not in tasks and is_in(address, subnets) and not is_in(address, standalone))


def ingress_sockets(configuration: NetworkConfiguration, task_id: str) -> frozenset[tuple[str, int]]:
    """The (address, port) pairs at which a draining task serves only the nodes' haproxies.

    The haproxies report their own in-flight requests (`HttpIngress.busy_tasks`), and send no new request to a draining
    task.
    """
    return frozenset(
        (task.address, target)
        for service in configuration.services
        for task in service.draining
        for port in service.ports
        if task.task_id == task_id
        and task.address
        and any(port.protocol == "tcp" and port.published_port == http.published_port for http in service.http_ports)
        and (target := task.target_of(port)) is not None
    )


def mounts_docker_socket(task: Task | None) -> bool:
    mounts = task.spec.container.mounts if task else ()
    sources = [mount.source.rstrip("/") for mount in mounts if mount.type == "bind"]
    return any(socket == source or socket.startswith(f"{source}/") for source in sources for socket in _SOCKETS)


def possible_clients(configuration: NetworkConfiguration) -> frozenset[str]:
    """Ids of this node's tasks that share a network with a draining task."""
    shared_networks = {network_id for network_id, _ in _draining(configuration)}
    return frozenset(
        client.task_id
        for zone in configuration.dns_zones
        if zone.network_id in shared_networks
        for client in zone.clients
    )


def clients_of_draining(
    configuration: NetworkConfiguration, idle_connections: Iterable[tuple[str, str]], api_clients: Set[str]
) -> Mapping[str, frozenset[str]]:
    """Map each draining task's address to the addresses of local tasks that may reconnect to it.

    `idle_connections` has (local address, server address) pairs. `api_clients` has the ids of tasks that poll the API.
    """
    draining = _draining(configuration)
    addresses = {address for _, address in draining}
    found: dict[str, set[str]] = {}
    for client_address, server in idle_connections:
        if server in addresses:
            found.setdefault(server, set()).add(client_address)
    for zone in configuration.dns_zones:
        for client in zone.clients:
            if client.task_id in api_clients:
                for network_id, address in draining:
                    if network_id == zone.network_id:
                        found.setdefault(address, set()).add(client.address)
    return {server: frozenset(clients) for server, clients in found.items()}


def _draining(configuration: NetworkConfiguration) -> list[tuple[str, str]]:
    """(network id, address) of every draining task."""
    return [pair for service in configuration.services for task in service.draining for pair in task.addresses]


class IdleLatch:
    """Extends the brief periods in which a withdrawn task has only very recent requests, so that the managers see them.

    A busy proxy sends its next request milliseconds later, and any request may be slow. Each idle report would be
    superseded before the managers could act on it, so a zero count stays reported for `IDLE_REPORT_S`. No request is
    lost: before a node stops the task, it blocks new requests and waits for the in-flight responses.

    This applies only to services whose clients retry their requests. All times are seconds on one monotonic clock.
    """

    def __init__(self) -> None:
        self._latest: dict[str, float] = {}

    def count_to_report(self, task_id: str, count: int, now: float) -> int:
        """Return the number of busy connections to report, given the measured `count`."""
        if not count:
            self._latest[task_id] = now
        return 0 if now - self._latest.get(task_id, -IDLE_REPORT_S) < IDLE_REPORT_S else count

    def retain(self, task_ids: Set[str]) -> None:
        self._latest = {task_id: at for task_id, at in self._latest.items() if task_id in task_ids}

"""Identifies clients that still wait for a draining task, or may reconnect after it has exited.

Two kinds of clients do not notice that a task has exited, and connect to its address again:

* Clients with idle keep-alive connections to the task.
* Proxies that poll the API for the task list. They reach the API through the engine's socket.

Pure.
"""

from collections.abc import Iterable, Mapping, Set

from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.task import Task
from orchestrator.model.zero_loss import DEFAULT_DRAIN_IDLE_S, switches_of

LOOK_INTERVAL_S = 0.5
"""Between looks at the connections of possible clients. A look takes about a millisecond for each task."""
LONG_REQUEST_S = 1.0
"""A request that has been in hand for so long may take much longer, and others would have to wait for it."""
TOLD_S = 1.0
"""How long an idle moment is told: enough for a report and its answer on a busy machine."""
_SOCKETS = ("/var/run/docker.sock", "/run/docker.sock")


def idle_after(task: Task | None) -> float:
    """For how many seconds a connection to the task must be silent to be idle."""
    return switches_of(task.labels).drain_idle if task else DEFAULT_DRAIN_IDLE_S


def ingress_sockets(configuration: NetworkConfiguration, task_id: str) -> frozenset[tuple[str, int]]:
    """(address, port) where a draining task answers only the nodes' own haproxies.

    These say themselves when they have a request there (`HttpIngress.busy_tasks`), and send no other to such a task.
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


def reads_api(task: Task | None) -> bool:
    mounts = task.spec.container.mounts if task else ()
    sources = [mount.source.rstrip("/") for mount in mounts if mount.type == "bind"]
    return any(socket == source or socket.startswith(f"{source}/") for source in sources for socket in _SOCKETS)


def possible_clients(configuration: NetworkConfiguration) -> frozenset[str]:
    """Ids of this node's tasks that share a network with a draining one."""
    shared = {network_id for network_id, _ in _draining(configuration)}
    return frozenset(
        client.task_id for names in configuration.names if names.network_id in shared for client in names.clients
    )


def clients_of_draining(
    configuration: NetworkConfiguration, kept: Iterable[tuple[str, str]], readers: Set[str]
) -> Mapping[str, frozenset[str]]:
    """By address of a draining task, the addresses of this node's tasks that may come back to it.

    `kept` are the (own address, server's address) of idle connections, `readers` the ids of tasks that read the API.
    """
    draining = _draining(configuration)
    addresses = {address for _, address in draining}
    found: dict[str, set[str]] = {}
    for client_address, server in kept:
        if server in addresses:
            found.setdefault(server, set()).add(client_address)
    for names in configuration.names:
        for client in names.clients:
            if client.task_id in readers:
                for network_id, address in draining:
                    if network_id == names.network_id:
                        found.setdefault(address, set()).add(client.address)
    return {server: frozenset(clients) for server, clients in found.items()}


def _draining(configuration: NetworkConfiguration) -> list[tuple[str, str]]:
    """(network id, address)."""
    return [place for service in configuration.services for task in service.draining for place in task.addresses]


class IdleMoments:
    """Lets the managers hear of short moments in which a withdrawn task has only requests that came just now.

    A busy proxy sends the next request some milliseconds later, and one of them may take long. Until a report has
    reached the managers and they have acted on it, it would be taken back, again and again. So the moment is told for a
    while longer. No request is forgotten: before a node stops the task, it holds back later ones and waits for the
    answers.

    This is only for services whose clients repeat their requests. All times are seconds of one clock that never goes
    back.
    """

    def __init__(self) -> None:
        self._latest: dict[str, float] = {}

    def count_to_tell(self, task_id: str, count: int, now: float) -> int:
        """The number of busy connections to report, when there are `count`."""
        if not count:
            self._latest[task_id] = now
        return 0 if now - self._latest.get(task_id, -TOLD_S) < TOLD_S else count

    def keep_only(self, task_ids: Set[str]) -> None:
        self._latest = {task_id: at for task_id, at in self._latest.items() if task_id in task_ids}

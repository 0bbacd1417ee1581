"""Computes the admin socket commands that take haproxy from its current state to the desired one.

haproxy itself holds all state, so a restarted `swarmd` resumes where it stopped. A server is a task: `TASK-PORT`. One
that is no longer needed is disabled, and then deleted. haproxy refuses to delete it while it has a request. So as long
as a withdrawn task still is a server, it has an in-flight request.

Requests to a task that has exited are aborted: its node may be unreachable. But a request that the task did not accept
stays with its server for up to two seconds, until haproxy tries another.

A port that leaves the ingress keeps its backend as long as the service publishes it: clients may have connections.

Pure.
"""

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from orchestrator.model.http_ingress import HttpPort
from orchestrator.model.network import LoadBalancedService, NetworkConfiguration
from orchestrator.model.service import PortConfig
from orchestrator.network.http.config_rules import (
    PORTS_MAP,
    RETRYING_PORTS,
    REUSED,
    REUSING_PORTS,
    SERVER_OPTIONS,
    STATIC_SERVERS,
    backends_for,
)

OBSERVE = f"show map {PORTS_MAP}; show map {REUSING_PORTS}; show acl {RETRYING_PORTS}; show servers state"
"""The command whose output `parse` reads."""


_REDISPATCH_GRACE_S = 3
"""Seconds after which a disabled server has only requests that its task accepted."""


class Observed(Struct, frozen=True):
    """haproxy's current state."""

    backends: Mapping[int, str]
    """Backend by published port."""
    servers: Mapping[tuple[str, str], int | None]
    """Seconds since each server was disabled, or None if it is enabled, by (backend, name)."""
    retrying: frozenset[int] = frozenset()
    """Published ports whose safe requests are retried if their task dies. A haproxy that an earlier version of `swarmd`
    started has none."""
    reusing: frozenset[int] = frozenset()
    """Published ports whose safe requests reuse connections to the tasks. An earlier version's haproxy has none."""


class Desired(Struct, frozen=True):
    """haproxy's desired state. A port for which no backend is free is omitted."""

    backends: Mapping[int, str]
    servers: Mapping[tuple[str, str], str]
    """Address and port, by backend and name."""
    terminating_tasks: frozenset[str]
    """Ids of the tasks that get no new requests but may still respond."""
    retrying: frozenset[int] = frozenset()
    reusing: frozenset[int] = frozenset()


def parse(response: str) -> Observed:
    """Parse haproxy's response to `OBSERVE`. Raises `ValueError` for any other text."""
    listed, found, table = response.partition("# be_id")
    if not found:
        raise ValueError(f"haproxy's response has no server list: {response[:200]}")
    entries = [line.split() for line in listed.splitlines() if line.startswith("0x")]
    header, *rows = ("be_id" + table).splitlines()
    columns = header.split()
    names = ("be_name", "srv_name", "srv_admin_state", "srv_time_since_last_change")
    backend, name, state, seconds = (columns.index(each) for each in names)
    fields = [row.split() for row in rows if row]
    return Observed(
        {int(entry[1]): entry[2] for entry in entries if len(entry) == 3 and entry[2] != REUSED},
        {
            (row[backend], row[name]): None if row[state] == "0" else int(row[seconds])
            for row in fields
            if row[name] not in STATIC_SERVERS
        },
        frozenset(int(entry[1]) for entry in entries if len(entry) == 2),
        frozenset(int(entry[1]) for entry in entries if entry[2:] == [REUSED]),
    )


def desired_state(configuration: NetworkConfiguration, observed: Observed) -> Desired:
    """Compute haproxy's desired state for this configuration."""
    backends: dict[int, str] = {}
    servers: dict[tuple[str, str], str] = {}
    used = {*observed.backends.values(), *(backend for backend, _ in observed.servers)}
    for service in configuration.services:
        requested = {port.published_port: port for port in service.http_ports}
        for port in service.ports:
            if port.protocol != "tcp":
                continue
            backend = _backend(port.published_port, requested.get(port.published_port), observed, used)
            if backend is None:
                continue
            used.add(backend)
            backends[port.published_port] = backend
            servers.update({(backend, name): address for name, address in _servers(service, port)})
    terminating = (endpoint for each in configuration.services for endpoint in (*each.draining, *each.terminating))
    http_ports = [port for service in configuration.services for port in service.http_ports]
    retrying = frozenset(port.published_port for port in http_ports if port.retry_safe_methods)
    reusing = frozenset(port.published_port for port in http_ports if port.keep_alive_safe_methods)
    terminating_tasks = frozenset(endpoint.task_id for endpoint in terminating)
    return Desired(backends, servers, terminating_tasks, retrying & backends.keys(), reusing & backends.keys())


def commands(desired: Desired, observed: Observed) -> tuple[str, ...]:
    """The commands that take haproxy from the observed to the desired state. New servers are added first."""
    return (*_additions(desired, observed), *_removals(desired, observed))


def is_converged(desired: Desired, observed: Observed) -> bool:
    """Whether haproxy routes every new request as desired."""
    serving = sorted(server for server, disabled_for in observed.servers.items() if disabled_for is None)
    return dict(observed.backends) == dict(desired.backends) and serving == sorted(desired.servers)


def busy_tasks(desired: Desired, observed: Observed) -> frozenset[str]:
    """Ids of the tasks that get no new requests but still have in-flight requests."""
    return frozenset(_task_of(name) for backend, name in observed.servers if (backend, name) not in desired.servers)


def _backend(port: int, requested: HttpPort | None, observed: Observed, used: set[str]) -> str | None:
    current = observed.backends.get(port)
    if requested is None:
        return current
    candidates = backends_for(requested.queue_timeout)
    if current in candidates:
        return current
    # A request may still be queued in a backend whose port was removed, and would reach the next port that uses the
    # backend. So ports are spread over the backends.
    first = port % len(candidates)
    return next((name for name in (*candidates[first:], *candidates[:first]) if name not in used), None)


def _servers(service: LoadBalancedService, port: PortConfig) -> Iterator[tuple[str, str]]:
    for endpoint in service.endpoints:
        target = endpoint.target_of(port)
        if endpoint.address and target is not None:
            yield f"{endpoint.task_id}-{target}", f"{endpoint.address}:{target}"


def _additions(desired: Desired, observed: Observed) -> Iterator[str]:
    for (backend, name), address in desired.servers.items():
        if (backend, name) not in observed.servers:
            yield f"add server {backend}/{name} {address} {SERVER_OPTIONS}"
        if observed.servers.get((backend, name), 0) is not None:
            yield f"enable server {backend}/{name}"
    for port, backend in desired.backends.items():
        if port not in observed.backends:
            yield f"add map {PORTS_MAP} {port} {backend}"
        elif observed.backends[port] != backend:
            yield f"set map {PORTS_MAP} {port} {backend}"
    for port in sorted(desired.retrying - observed.retrying):
        yield f"add acl {RETRYING_PORTS} {port}"
    for port in sorted(desired.reusing - observed.reusing):
        yield f"add map {REUSING_PORTS} {port} {REUSED}"


def _removals(desired: Desired, observed: Observed) -> Iterator[str]:
    for port in sorted(observed.retrying - desired.retrying):
        yield f"del acl {RETRYING_PORTS} {port}"
    for port in sorted(observed.reusing - desired.reusing):
        yield f"del map {REUSING_PORTS} {port}"
    for port in observed.backends:
        if port not in desired.backends:
            yield f"del map {PORTS_MAP} {port}"
    running = desired.terminating_tasks.union(_task_of(name) for _, name in desired.servers)
    for (backend, name), disabled_for in observed.servers.items():
        if (backend, name) in desired.servers:
            continue
        if disabled_for is None:
            yield f"disable server {backend}/{name}"
        elif disabled_for >= _REDISPATCH_GRACE_S and _task_of(name) not in running:
            yield f"shutdown sessions server {backend}/{name}"
        yield f"del server {backend}/{name}"


def _task_of(name: str) -> str:
    return name.rpartition("-")[0]


def chunks(lines: Sequence[str], size: int) -> Iterator[str]:
    """The commands joined, so many at a time: haproxy reads a line only up to the size of its buffer."""
    for start in range(0, len(lines), size):
        yield "; ".join(lines[start : start + size])

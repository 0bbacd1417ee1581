"""Computes the control socket commands that take haproxy from its current state to the desired one.

haproxy itself holds all state, so a restarted `swarmd` resumes where it stopped. A server is a task: `TASK-PORT`. One
that is no longer needed is disabled, and then deleted. haproxy refuses to delete it while it has a request. So as long
as a withdrawn task still is a server, something is in flight to it.

Requests to a task that has exited are aborted: its node may be silent. But one that the task did not accept stays with
its server for up to two seconds, until haproxy tries another.

A port that leaves the ingress keeps its backend as long as the service publishes it: clients may have connections.

Pure.
"""

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from orchestrator.model.http_ingress import HttpPort
from orchestrator.model.network import BalancedService, NetworkConfiguration
from orchestrator.model.service import PortConfig
from orchestrator.network.http.settings_rules import (
    FIXED_SERVERS,
    PORTS_MAP,
    REPEATING_PORTS,
    REUSED,
    REUSING_PORTS,
    TASK_SETTINGS,
    backends_for,
)

OBSERVE = f"show map {PORTS_MAP}; show map {REUSING_PORTS}; show acl {REPEATING_PORTS}; show servers state"
"""The command whose answer `parse` reads."""


_LEAVING_S = 3
"""Seconds after which a disabled server has only requests that its task took."""


class Observed(Struct, frozen=True):
    """What haproxy has."""

    backends: Mapping[int, str]
    """Backend by published port."""
    servers: Mapping[tuple[str, str], int | None]
    """For how many seconds it has been disabled, None if it is not, by backend and name."""
    repeating: frozenset[int] = frozenset()
    """Published ports whose safe requests are repeated if their task dies. A haproxy that an earlier `swarmd` started
    knows none."""
    reusing: frozenset[int] = frozenset()
    """Published ports whose safe requests share connections to the tasks. The same holds for them."""


class Wanted(Struct, frozen=True):
    """What it should have, in the same form. A port that found no free backend is missing."""

    backends: Mapping[int, str]
    servers: Mapping[tuple[str, str], str]
    """Address and port, by backend and name."""
    remaining: frozenset[str]
    """Ids of tasks that get no new requests but may still answer."""
    repeating: frozenset[int] = frozenset()
    reusing: frozenset[int] = frozenset()


def parse(answer: str) -> Observed:
    """What haproxy answered to `OBSERVE`. Raises `ValueError` for anything else."""
    listed, found, table = answer.partition("# be_id")
    if not found:
        raise ValueError(f"haproxy's response has no server list: {answer[:200]}")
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
            if row[name] not in FIXED_SERVERS
        },
        frozenset(int(entry[1]) for entry in entries if len(entry) == 2),
        frozenset(int(entry[1]) for entry in entries if entry[2:] == [REUSED]),
    )


def wanted(configuration: NetworkConfiguration, observed: Observed) -> Wanted:
    """What haproxy should have for this configuration."""
    backends: dict[int, str] = {}
    servers: dict[tuple[str, str], str] = {}
    taken = {*observed.backends.values(), *(backend for backend, _ in observed.servers)}
    for service in configuration.services:
        asked = {port.published_port: port for port in service.http_ports}
        for port in service.ports:
            if port.protocol != "tcp":
                continue
            backend = _backend(port.published_port, asked.get(port.published_port), observed, taken)
            if backend is None:
                continue
            taken.add(backend)
            backends[port.published_port] = backend
            servers.update({(backend, name): address for name, address in _servers(service, port)})
    left = (endpoint for each in configuration.services for endpoint in (*each.draining, *each.lingering))
    http_ports = [port for service in configuration.services for port in service.http_ports]
    repeating = frozenset(port.published_port for port in http_ports if port.retries_safe)
    reusing = frozenset(port.published_port for port in http_ports if port.reuses_safe)
    remaining = frozenset(endpoint.task_id for endpoint in left)
    return Wanted(backends, servers, remaining, repeating & backends.keys(), reusing & backends.keys())


def commands(wanted: Wanted, observed: Observed) -> tuple[str, ...]:
    """What leads from one to the other; new servers come first."""
    return (*_additions(wanted, observed), *_removals(wanted, observed))


def is_reached(wanted: Wanted, observed: Observed) -> bool:
    """Whether every new request goes where it should."""
    serving = sorted(server for server, disabled_for in observed.servers.items() if disabled_for is None)
    return dict(observed.backends) == dict(wanted.backends) and serving == sorted(wanted.servers)


def busy_tasks(wanted: Wanted, observed: Observed) -> frozenset[str]:
    """Ids of the tasks that get no new requests, and have not answered all they got."""
    return frozenset(_task_of(name) for backend, name in observed.servers if (backend, name) not in wanted.servers)


def _backend(port: int, asked: HttpPort | None, observed: Observed, taken: set[str]) -> str | None:
    present = observed.backends.get(port)
    if asked is None:
        return present
    fitting = backends_for(asked.hold)
    if present in fitting:
        return present
    # A request may still wait in a backend whose port is gone. It would go to the next port there, so ports are spread.
    first = port % len(fitting)
    return next((name for name in (*fitting[first:], *fitting[:first]) if name not in taken), None)


def _servers(service: BalancedService, port: PortConfig) -> Iterator[tuple[str, str]]:
    for endpoint in service.endpoints:
        target = endpoint.target_of(port)
        if endpoint.address and target is not None:
            yield f"{endpoint.task_id}-{target}", f"{endpoint.address}:{target}"


def _additions(wanted: Wanted, observed: Observed) -> Iterator[str]:
    for (backend, name), address in wanted.servers.items():
        if (backend, name) not in observed.servers:
            yield f"add server {backend}/{name} {address} {TASK_SETTINGS}"
        if observed.servers.get((backend, name), 0) is not None:
            yield f"enable server {backend}/{name}"
    for port, backend in wanted.backends.items():
        if port not in observed.backends:
            yield f"add map {PORTS_MAP} {port} {backend}"
        elif observed.backends[port] != backend:
            yield f"set map {PORTS_MAP} {port} {backend}"
    for port in sorted(wanted.repeating - observed.repeating):
        yield f"add acl {REPEATING_PORTS} {port}"
    for port in sorted(wanted.reusing - observed.reusing):
        yield f"add map {REUSING_PORTS} {port} {REUSED}"


def _removals(wanted: Wanted, observed: Observed) -> Iterator[str]:
    for port in sorted(observed.repeating - wanted.repeating):
        yield f"del acl {REPEATING_PORTS} {port}"
    for port in sorted(observed.reusing - wanted.reusing):
        yield f"del map {REUSING_PORTS} {port}"
    for port in observed.backends:
        if port not in wanted.backends:
            yield f"del map {PORTS_MAP} {port}"
    running = wanted.remaining.union(_task_of(name) for _, name in wanted.servers)
    for (backend, name), disabled_for in observed.servers.items():
        if (backend, name) in wanted.servers:
            continue
        if disabled_for is None:
            yield f"disable server {backend}/{name}"
        elif disabled_for >= _LEAVING_S and _task_of(name) not in running:
            yield f"shutdown sessions server {backend}/{name}"
        yield f"del server {backend}/{name}"


def _task_of(name: str) -> str:
    return name.rpartition("-")[0]


def chunks(lines: Sequence[str], size: int) -> Iterator[str]:
    """The commands joined, so many at a time: haproxy reads a line only up to the size of its buffer."""
    for start in range(0, len(lines), size):
        yield "; ".join(lines[start : start + size])

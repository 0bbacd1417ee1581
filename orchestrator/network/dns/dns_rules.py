"""Computes a DNS response from the query and the client.

The response depends on the client. A task sees the networks that it is on; any other container of the node sees the
network whose gateway it queried. Names, in lookup order, alone or followed by `.<network name>`:

* `web`, or an alias of the service: its virtual IP, or in dnsrr mode its serving tasks;
* `tasks.web`, also with an alias: every serving task;
* `web.1.<task id>`, an alias of the task, or its container's own name: the task;
* and in reverse: a task's address has the name `web.1.<task id>.<network>`; a virtual IP has none.

A service's name exists as long as the service. Without tasks it has no addresses, but still exists. Some names belong
only to the cluster, and do not exist if they are unknown here: single-label names, `tasks.<label>`, names that end in a
network's name or a task id, and addresses of the cluster's networks. All other names are external and are forwarded,
unless the client is only on internal networks. Names of a network that the client is not on do not exist for it.

Pure: no wire format, no sockets.
"""

import ipaddress
import re
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, auto

from msgspec import Struct

from orchestrator.model.dns_records import DNS_CACHE_WAIT_S, DnsZone, ServiceRecords
from orchestrator.model.network import NetworkConfiguration

_REVERSE_SUFFIX = ".in-addr.arpa"
_TASK_ID = re.compile(r"[0-9a-z]{25}")
"""Matches the ids from `identity.new_id`. No top-level domain looks like this."""


class RecordType(Enum):
    """The requested record type, as far as it matters here."""

    A = auto()
    """A, or ANY."""
    PTR = auto()
    OTHER = auto()
    """This includes AAAA: the cluster's networks are IPv4, so an existing name gets an empty response (NODATA)."""


class Outcome(Enum):
    FOUND = auto()
    """The name exists, though perhaps without a record of the requested type."""
    NXDOMAIN = auto()
    EXTERNAL = auto()
    """The name is external: forward the query."""
    EXTERNAL_BLOCKED = auto()
    """The name is external, and the client is only on internal networks, which not even queries may leave."""


class LookupResult(Struct, frozen=True):
    """The result of a lookup, before it is encoded as a DNS message."""

    outcome: Outcome
    addresses: tuple[str, ...] = ()
    ptr_records: tuple[str, ...] = ()


class ClientSettings(Struct, frozen=True):
    network_ids: tuple[str, ...]
    """The client's networks, in search order."""
    nameservers: tuple[str, ...] = ()
    """The client's own resolvers for external names; empty = the node's."""
    is_internal_only: bool = False
    """Whether the client is only on internal networks."""
    addresses: tuple[str, ...] = ()
    """The client's own addresses, if it is a task."""


_EXTERNAL = LookupResult(Outcome.EXTERNAL)
_EXTERNAL_BLOCKED = LookupResult(Outcome.EXTERNAL_BLOCKED)
_NXDOMAIN = LookupResult(Outcome.NXDOMAIN)


class _Zone:
    """One network's names, ready to be looked up."""

    def __init__(self, zone: DnsZone) -> None:
        self.name = zone.network_name.lower()
        self.addresses: dict[str, tuple[str, ...]] = {}
        self.ptr_records: dict[str, str] = {}
        for service in zone.services:
            self._add(service.name, _service_addresses(service))
            self._add(f"tasks.{service.name}", service.addresses)
        for task in zone.tasks:
            self.ptr_records[task.address] = f"{task.name}.{zone.network_name}"
        self._add_shared(
            (f"{prefix}{alias}", resolved)
            for service in zone.services
            for alias in service.aliases
            for prefix, resolved in (("", _service_addresses(service)), ("tasks.", service.addresses))
        )
        named = [task for task in zone.tasks if not (task.is_withdrawn or task.is_unstarted)]
        self._add_shared((task.name, (task.address,)) for task in named)
        self._add_shared((alias, (task.address,)) for task in zone.tasks for alias in task.aliases)
        # The names so far take precedence over hostnames, for an unstarted task too.
        self._private_names = {
            task.address: {name.lower() for name in (task.name, *task.hostnames) if name.lower() not in self.addresses}
            for task in zone.tasks
            if task.is_unstarted
        }
        """By address: the names that only the task itself resolves."""
        self._add_shared((hostname, (task.address,)) for task in named for hostname in task.hostnames)

    def look_up(self, name: str, client: ClientSettings) -> tuple[str, ...] | None:
        """The name's addresses for this client; None if the zone has no such name."""
        own = tuple(address for address in client.addresses if name in self._private_names.get(address, ()))
        if own:
            return (*self.addresses.get(name, ()), *own)
        return self.addresses.get(name)

    def _add(self, name: str, addresses: tuple[str, ...]) -> None:
        self.addresses[name.lower()] = addresses

    def _add_shared(self, records: Iterable[tuple[str, tuple[str, ...]]]) -> None:
        """Add names that several tasks may share. Existing names take precedence."""
        merged: dict[str, dict[str, None]] = {}
        for name, addresses in records:
            merged.setdefault(name.lower(), {}).update(dict.fromkeys(addresses))
        for name, found in merged.items():
            self.addresses.setdefault(name, tuple(found))


class ZoneTable:
    """All names that a node's server knows at one revision. `ZoneTable(NetworkConfiguration())` is empty."""

    def __init__(self, configuration: NetworkConfiguration) -> None:
        self._zones = {zone.network_id: _Zone(zone) for zone in configuration.dns_zones}
        self._subnets = [ipaddress.IPv4Network(network.subnet) for network in configuration.networks]
        self._internal = {network.network_id for network in configuration.networks if network.internal}
        self._clients = _clients(configuration.dns_zones)
        self.gateways = {
            network.network_id: network.gateway
            for network in configuration.networks
            if network.network_id in self._zones and network.gateway
        }
        """The addresses at which this node's server listens, by network id."""

    def client(self, source: str, network_id: str) -> ClientSettings:
        """Identify the client with this source address that queried this network's gateway."""
        return self._clients.get(source) or ClientSettings((network_id,), is_internal_only=network_id in self._internal)

    def resolve(self, client: ClientSettings, name: str, record_type: RecordType) -> LookupResult:
        """Resolve the name for the client. `name` has no trailing dot. The order of addresses is not significant."""
        result = self._resolve(client, name.lower(), record_type)
        return _EXTERNAL_BLOCKED if result.outcome is Outcome.EXTERNAL and client.is_internal_only else result

    def _resolve(self, client: ClientSettings, name: str, record_type: RecordType) -> LookupResult:
        zones = [self._zones[network_id] for network_id in client.network_ids if network_id in self._zones]
        if name.endswith(_REVERSE_SUFFIX):
            return self._reverse(zones, name, record_type)
        addresses = _look_up(zones, name, client)
        if addresses is not None:
            return LookupResult(Outcome.FOUND, addresses if record_type is RecordType.A else ())
        return _NXDOMAIN if _is_cluster_name(zones, name) else _EXTERNAL

    def _reverse(self, zones: Sequence[_Zone], name: str, record_type: RecordType) -> LookupResult:
        address = _reversed_address(name)
        if address is None or not any(address in subnet for subnet in self._subnets):
            return _EXTERNAL
        ptr_records = tuple(zone.ptr_records[str(address)] for zone in zones if str(address) in zone.ptr_records)
        if not ptr_records:
            return _NXDOMAIN
        return LookupResult(Outcome.FOUND, ptr_records=ptr_records if record_type is RecordType.PTR else ())


class RecentResponses:
    """Tracks whether a client may still hold a withdrawn task's address from this node's DNS server.

    Such a task must keep running briefly, because the client may be about to connect. Most tasks are reached at a
    virtual IP or a published port; no client has resolved their own addresses, so they need not wait. After a
    start, any address may have been returned before. All times are seconds on one monotonic clock.
    """

    def __init__(self, started: float) -> None:
        self._started = started
        self._returned_at: dict[str, float] = {}
        self._used_until: dict[str, float] = {}
        """When each withdrawn task's address stops being in use."""

    def record(self, addresses: tuple[str, ...], now: float) -> None:
        """Record that a response contained these addresses."""
        self._returned_at.update(dict.fromkeys(addresses, now))

    def set_zones(self, zones: tuple[DnsZone, ...], now: float) -> None:
        """Record the active names. From now on no response contains a withdrawn task's address."""
        withdrawn = {task.address for zone in zones for task in zone.tasks if task.is_withdrawn}
        self._used_until = {
            address: self._used_until.get(address) or self._returned_at.get(address, self._started) + DNS_CACHE_WAIT_S
            for address in withdrawn
        }
        self._returned_at = {address: at for address, at in self._returned_at.items() if now < at + DNS_CACHE_WAIT_S}

    def may_be_in_use(self, address: str, now: float) -> bool:
        """Whether a client may still use a response with this address of a withdrawn task."""
        return now < self._used_until.get(address, 0.0)


def _service_addresses(service: ServiceRecords) -> tuple[str, ...]:
    return (service.virtual_ip,) if service.virtual_ip else service.addresses


def _clients(zones: Sequence[DnsZone]) -> dict[str, ClientSettings]:
    """Map addresses to clients. A task on several networks sees all of them, starting with the one that it queried."""
    networks: dict[str, list[str]] = {}
    addresses: dict[str, list[str]] = {}
    for zone in zones:
        for client in zone.clients:
            networks.setdefault(client.task_id, []).append(zone.network_id)
            addresses.setdefault(client.task_id, []).append(client.address)
    return {
        client.address: ClientSettings(
            tuple(_first(networks[client.task_id], zone.network_id)),
            client.nameservers,
            client.is_internal_only,
            tuple(addresses[client.task_id]),
        )
        for zone in zones
        for client in zone.clients
    }


def _first(items: Sequence[str], first: str) -> Iterator[str]:
    yield first
    yield from (item for item in items if item != first)


def _look_up(zones: Sequence[_Zone], name: str, client: ClientSettings) -> tuple[str, ...] | None:
    for zone in zones:
        if (addresses := zone.look_up(name, client)) is not None:
            return addresses
    for zone in zones:
        local = name.removesuffix(f".{zone.name}")
        if local != name and (addresses := zone.look_up(local, client)) is not None:
            return addresses
    return None


def _is_cluster_name(zones: Sequence[_Zone], name: str) -> bool:
    if not name:
        # This is the root zone, which some resolvers query as a liveness check.
        return False
    head, dot, last = name.rpartition(".")
    if not dot or head == "tasks" or _TASK_ID.fullmatch(last):
        return True
    return any(name.endswith(f".{zone.name}") for zone in zones)


def _reversed_address(name: str) -> ipaddress.IPv4Address | None:
    parts = name.removesuffix(_REVERSE_SUFFIX).split(".")
    try:
        return ipaddress.IPv4Address(".".join(reversed(parts)))
    except ValueError:
        return None

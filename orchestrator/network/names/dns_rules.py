"""Computes a DNS response from the query and the client.

The response depends on the client. A task sees the networks that it is on; any other container of the node sees the
network whose gateway it queried. Names, in lookup order, alone or followed by `.<network name>`:

* `web`, or an alias of the service: its virtual address, or in dnsrr mode its serving tasks;
* `tasks.web`, also with an alias: every serving task;
* `web.1.<task id>`, an alias of the task, or its container's own name: the task;
* and in reverse: a task's address has the name `web.1.<task id>.<network>`; a virtual address has none.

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

from orchestrator.model.names import NAMES_REST_S, NamedService, NetworkNames
from orchestrator.model.network import NetworkConfiguration

_REVERSE_SUFFIX = ".in-addr.arpa"
_TASK_ID = re.compile(r"[0-9a-z]{25}")
"""As `identity.new_id` makes them. No top-level domain looks like this."""


class RecordType(Enum):
    """The requested record type, as far as it matters here."""

    ADDRESS = auto()
    """A, or ANY."""
    POINTER = auto()
    OTHER = auto()
    """Also AAAA: the cluster's networks are IPv4, so for an existing name the answer is empty."""


class Outcome(Enum):
    FOUND = auto()
    """The name exists, though perhaps without a record of the requested type."""
    NO_SUCH_NAME = auto()
    OUTSIDE = auto()
    """The name is outside the cluster: ask other resolvers."""
    NO_WAY_OUT = auto()
    """The name is outside, and the asker is only on internal networks. Not even queries may leave those."""


class Answer(Struct, frozen=True):
    """An answer before it is put into a message."""

    outcome: Outcome
    addresses: tuple[str, ...] = ()
    pointers: tuple[str, ...] = ()


class Asker(Struct, frozen=True):
    network_ids: tuple[str, ...]
    """The networks that it is on, in the order of the search."""
    nameservers: tuple[str, ...] = ()
    """Its own resolvers for outside names; empty = the node's."""
    is_confined: bool = False
    """Whether it is only on internal networks."""


_OUTSIDE = Answer(Outcome.OUTSIDE)
_NO_WAY_OUT = Answer(Outcome.NO_WAY_OUT)
_NO_SUCH_NAME = Answer(Outcome.NO_SUCH_NAME)


class _Zone:
    """One network's names, ready to be looked up."""

    def __init__(self, names: NetworkNames) -> None:
        self.name = names.network_name.lower()
        self.addresses: dict[str, tuple[str, ...]] = {}
        self.pointers: dict[str, str] = {}
        for service in names.services:
            self._claim(service.name, _meaning(service))
            self._claim(f"tasks.{service.name}", service.addresses)
        for task in names.tasks:
            self.pointers[task.address] = f"{task.name}.{names.network_name}"
        self._share(
            (f"{prefix}{alias}", meaning)
            for service in names.services
            for alias in service.aliases
            for prefix, meaning in (("", _meaning(service)), ("tasks.", service.addresses))
        )
        self._share((task.name, (task.address,)) for task in names.tasks if not task.is_leaving)
        self._share((alias, (task.address,)) for task in names.tasks for alias in task.aliases)
        self._share(
            (hostname, (task.address,)) for task in names.tasks if not task.is_leaving for hostname in task.hostnames
        )

    def _claim(self, name: str, addresses: tuple[str, ...]) -> None:
        self.addresses[name.lower()] = addresses

    def _share(self, named: Iterable[tuple[str, tuple[str, ...]]]) -> None:
        """Add names that several tasks may share, unless a name with precedence exists."""
        gathered: dict[str, dict[str, None]] = {}
        for name, addresses in named:
            gathered.setdefault(name.lower(), {}).update(dict.fromkeys(addresses))
        for name, found in gathered.items():
            self.addresses.setdefault(name, tuple(found))


class NameTable:
    """All names that a node's server knows at one revision. `NameTable(NetworkConfiguration())` is empty."""

    def __init__(self, configuration: NetworkConfiguration) -> None:
        self._zones = {names.network_id: _Zone(names) for names in configuration.names}
        self._subnets = [ipaddress.IPv4Network(network.subnet) for network in configuration.networks]
        self._internal = {network.network_id for network in configuration.networks if network.internal}
        self._clients = _clients(configuration.names)
        self.gateways = {
            network.network_id: network.gateway
            for network in configuration.networks
            if network.network_id in self._zones and network.gateway
        }
        """The addresses at which this node's server listens, by network id."""

    def asker(self, source: str, network_id: str) -> Asker:
        """The asker with that address at the gateway of that network."""
        return self._clients.get(source) or Asker((network_id,), is_confined=network_id in self._internal)

    def answer(self, asker: Asker, name: str, record_type: RecordType) -> Answer:
        """The answer for the asker. `name` has no final dot. The order of addresses has no meaning."""
        answer = self._answer(asker, name.lower(), record_type)
        return _NO_WAY_OUT if answer.outcome is Outcome.OUTSIDE and asker.is_confined else answer

    def _answer(self, asker: Asker, sought: str, record_type: RecordType) -> Answer:
        zones = [self._zones[network_id] for network_id in asker.network_ids if network_id in self._zones]
        if sought.endswith(_REVERSE_SUFFIX):
            return self._reverse(zones, sought, record_type)
        addresses = _look_up(zones, sought)
        if addresses is not None:
            return Answer(Outcome.FOUND, addresses if record_type is RecordType.ADDRESS else ())
        return _NO_SUCH_NAME if _is_ours(zones, sought) else _OUTSIDE

    def _reverse(self, zones: Sequence[_Zone], sought: str, record_type: RecordType) -> Answer:
        address = _reversed_address(sought)
        if address is None or not any(address in subnet for subnet in self._subnets):
            return _OUTSIDE
        pointers = tuple(zone.pointers[str(address)] for zone in zones if str(address) in zone.pointers)
        if not pointers:
            return _NO_SUCH_NAME
        return Answer(Outcome.FOUND, pointers=pointers if record_type is RecordType.POINTER else ())


class RecentAnswers:
    """Whether a client may still have the address of a withdrawn task from this node's name server.

    Such a task must stay for a moment: the client may be about to connect. Most tasks are reached at a virtual address
    or a published port. Nobody has asked for their own addresses, and they need not wait. After a start, any address
    may have been in an answer until then. All times are seconds of one clock that never goes back.
    """

    def __init__(self, started: float) -> None:
        self._started = started
        self._answered: dict[str, float] = {}
        self._used_until: dict[str, float] = {}
        """By the address of each withdrawn task."""

    def note(self, addresses: tuple[str, ...], now: float) -> None:
        """A client is given these addresses."""
        self._answered.update(dict.fromkeys(addresses, now))

    def follow(self, all_names: tuple[NetworkNames, ...], now: float) -> None:
        """These names are in force. No answer has the address of a withdrawn task from now on."""
        withdrawn = {task.address for names in all_names for task in names.tasks if task.is_leaving}
        self._used_until = {
            address: self._used_until.get(address) or self._answered.get(address, self._started) + NAMES_REST_S
            for address in withdrawn
        }
        self._answered = {address: at for address, at in self._answered.items() if now < at + NAMES_REST_S}

    def may_be_in_use(self, address: str, now: float) -> bool:
        """Whether a client may still use an answer with this address of a withdrawn task."""
        return now < self._used_until.get(address, 0.0)


def _meaning(service: NamedService) -> tuple[str, ...]:
    return (service.virtual_address,) if service.virtual_address else service.addresses


def _clients(all_names: Sequence[NetworkNames]) -> dict[str, Asker]:
    """Askers by address. A task on several networks sees all of them; the one that it asked on comes first."""
    networks: dict[str, list[str]] = {}
    for names in all_names:
        for client in names.clients:
            networks.setdefault(client.task_id, []).append(names.network_id)
    return {
        client.address: Asker(
            tuple(_first(networks[client.task_id], names.network_id)), client.nameservers, client.is_confined
        )
        for names in all_names
        for client in names.clients
    }


def _first(items: Sequence[str], first: str) -> Iterator[str]:
    yield first
    yield from (item for item in items if item != first)


def _look_up(zones: Sequence[_Zone], sought: str) -> tuple[str, ...] | None:
    for zone in zones:
        if sought in zone.addresses:
            return zone.addresses[sought]
    for zone in zones:
        local = sought.removesuffix(f".{zone.name}")
        if local != sought and local in zone.addresses:
            return zone.addresses[local]
    return None


def _is_ours(zones: Sequence[_Zone], sought: str) -> bool:
    if not sought:
        # The root zone. Some resolvers ask for it to check whether a server is alive.
        return False
    head, dot, last = sought.rpartition(".")
    if not dot or head == "tasks" or _TASK_ID.fullmatch(last):
        return True
    return any(sought.endswith(f".{zone.name}") for zone in zones)


def _reversed_address(name: str) -> ipaddress.IPv4Address | None:
    parts = name.removesuffix(_REVERSE_SUFFIX).split(".")
    try:
        return ipaddress.IPv4Address(".".join(reversed(parts)))
    except ValueError:
        return None

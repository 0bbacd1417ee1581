"""A network's address pool: tracks used addresses and picks the next free one."""

import ipaddress
from collections import Counter
from collections.abc import Iterable

from orchestrator.control.allocator.addresses_in_use import AddressesInUse, Use
from orchestrator.model.network import Network, subnet_of
from orchestrator.state.cluster_state import ClusterState


class AddressPool:
    """The free addresses of one network during one run of the allocator.

    Addresses are given out in turn, after the latest one, so that a freed address rests as long as possible and no
    stale connection or answer meets a new owner. A task's addresses are free only when the task is over and its
    endpoint released.
    """

    def __init__(self, state: ClusterState, network: Network) -> None:
        subnet = subnet_of(network.subnet)
        self._first = int(subnet.network_address)
        self._size = subnet.num_addresses
        part = subnet_of(network.address_range) if network.address_range else subnet
        self._start = int(part.network_address) - self._first
        self._count = part.num_addresses
        self._last = self._offset(network.last_address) if network.last_address else self._start
        in_use = state.derived(AddressesInUse)
        self._held = tuple(in_use.on(network.id, use) for use in (Use.VIRTUAL, Use.TASK, Use.GATEWAY))
        self._ranges = in_use.on(network.id, Use.RANGE)
        self._range_lengths = Counter(int(subnet.partition("/")[2]) for subnet in self._ranges)
        # The first address is the gateway's by Docker's custom, though each node has its own here.
        kept = {0, 1, self._size - 1, *(self._offset(address) for _, address in network.reserved_addresses)}
        if network.gateway:
            kept.add(self._offset(network.gateway))
        self._taken = {offset for offset in kept if not self._is_held(offset)}
        """Addresses that nobody holds by the state, but that are not free."""
        virtual, tasks, gateways = map(len, self._held)
        in_ranges = sum(count << (32 - length) for length, count in self._range_lengths.items())
        self._shared = self._size - len(self._taken) - in_ranges - virtual
        """How many addresses tasks share with the nodes they run on."""
        self._gateways = gateways
        self.free = self._shared - gateways - tasks
        """How many addresses are free."""
        self._is_used_up = False
        """Whether `next` has found nothing. With many nodes it is asked again and again."""

    def kept_for(self, nodes: int) -> int:
        """How many free addresses to keep for this many nodes that have none yet.

        They need one once tasks come to them. At most half of what tasks and nodes share is kept: a task needs one
        node, so more would leave addresses unused.
        """
        return min(nodes, max(self._shared // 2 - self._gateways, 0))

    def next(self) -> str | None:
        """The next free address after the one given out last; None when the network is full."""
        if self._is_used_up:
            return None
        last = self._last - self._start
        offset = self._first_free(self._start + (last + step) % self._count for step in range(1, self._count + 1))
        if offset is None:
            self._is_used_up = True
            return None
        self._last = offset
        return self._take(offset)

    def next_gateway(self) -> str | None:
        """An address for a node's bridge: outside the range for tasks while there is one, else as `next`.

        Not the lowest: it may be that of a task that has just died, and clients that still use it would reach the node.
        """
        kept = range(self._start, self._start + self._count)
        is_all = self._count == self._size
        offset = None if is_all else self._first_free(offset for offset in range(self._size) if offset not in kept)
        return self.next() if offset is None else self._take(offset)

    def highest_block(self, prefix_length: int) -> str | None:
        """The highest free subnet of that size in the user's range; None when there is none."""
        size = 1 << (32 - prefix_length)
        for offset in range(self._start + self._count - size, self._start - 1, -size):
            # It may hold the subnet's broadcast address among others: engines never give that out.
            usable = range(offset, min(offset + size, self._size - 1))
            if usable and all(map(self._is_free, usable)):
                block = ipaddress.IPv4Network((self._first + offset, prefix_length))
                for taken in range(offset, offset + size):
                    self._take(taken)
                return str(block)
        return None

    def give_back(self, address: str) -> None:
        """Free an address taken in this run."""
        self._taken.discard(self._offset(address))
        self.free += 1
        self._is_used_up = False

    def _first_free(self, offsets: Iterable[int]) -> int | None:
        return next(filter(self._is_free, offsets), None)

    def _is_free(self, offset: int) -> bool:
        return offset not in self._taken and not self._is_held(offset)

    def _is_held(self, offset: int) -> bool:
        address = self._address(offset)
        return any(address in held for held in self._held) or any(
            str(ipaddress.IPv4Network((self._first + offset, length), strict=False)) in self._ranges
            for length in self._range_lengths
        )

    def _take(self, offset: int) -> str:
        if self._is_free(offset):
            self._taken.add(offset)
            self.free -= 1
        return self._address(offset)

    def _address(self, offset: int) -> str:
        return str(ipaddress.IPv4Address(self._first + offset))

    def _offset(self, address: str) -> int:
        return int(ipaddress.IPv4Address(address)) - self._first

"""A network's address pool: tracks used addresses and picks the next free one."""

import ipaddress
from collections import Counter
from collections.abc import Iterable

from orchestrator.control.allocator.addresses_in_use import AddressesInUse, AllocationKind
from orchestrator.model.network import Network, parse_subnet
from orchestrator.state.cluster_state import ClusterState


class AddressPool:
    """The free addresses of one network during one pass of the allocator.

    Addresses are allocated round-robin, which delays reuse as long as possible, so that no stale connection or DNS
    response reaches a new owner. A task's addresses are free only when it has terminated and its endpoint is released.
    """

    def __init__(self, state: ClusterState, network: Network) -> None:
        subnet = parse_subnet(network.subnet)
        self._first = int(subnet.network_address)
        self._size = subnet.num_addresses
        ip_range = parse_subnet(network.address_range) if network.address_range else subnet
        self._start = int(ip_range.network_address) - self._first
        self._count = ip_range.num_addresses
        self._last = self._offset(network.last_address) if network.last_address else self._start
        in_use = state.view(AddressesInUse)
        self._allocated = tuple(
            in_use.on(network.id, kind) for kind in (AllocationKind.VIP, AllocationKind.TASK, AllocationKind.GATEWAY)
        )
        self._ranges = in_use.on(network.id, AllocationKind.RANGE)
        self._range_lengths = Counter(int(subnet.partition("/")[2]) for subnet in self._ranges)
        # By Docker's convention the first address is the gateway's, although each node has its own gateway here.
        reserved = {0, 1, self._size - 1, *(self._offset(address) for _, address in network.reserved_addresses)}
        if network.gateway:
            reserved.add(self._offset(network.gateway))
        self._taken = {offset for offset in reserved if not self._is_allocated(offset)}
        """Offsets that are reserved, or allocated in this pass, and so have no holder in the state."""
        vips, tasks, gateways = map(len, self._allocated)
        in_ranges = sum(count << (32 - length) for length, count in self._range_lengths.items())
        self._allocatable = self._size - len(self._taken) - in_ranges - vips
        """The number of addresses available to tasks and node gateways together."""
        self._gateways = gateways
        self.free = self._allocatable - gateways - tasks
        """The number of free addresses."""
        self._is_exhausted = False
        """Caches that `next` found no address: with many nodes, it is called repeatedly."""

    def reserved_for(self, nodes: int) -> int:
        """How many free addresses to reserve for this number of nodes that have no gateway yet.

        A node needs a gateway once it is assigned a task. At most half of the shared addresses are reserved: a task
        needs one node, so a larger reserve would go unused.
        """
        return min(nodes, max(self._allocatable // 2 - self._gateways, 0))

    def next(self) -> str | None:
        """Allocate the next free address in round-robin order; None if the pool is exhausted."""
        if self._is_exhausted:
            return None
        last = self._last - self._start
        offset = self._first_free(self._start + (last + step) % self._count for step in range(1, self._count + 1))
        if offset is None:
            self._is_exhausted = True
            return None
        self._last = offset
        return self._take(offset)

    def next_gateway(self) -> str | None:
        """Allocate an address for a node's bridge: outside the tasks' IP range if possible, otherwise with `next`.

        The lowest free address may belong to a task that has just died, whose clients would then reach the node.
        """
        reserved = range(self._start, self._start + self._count)
        is_whole_subnet = self._count == self._size
        offset = (
            None
            if is_whole_subnet
            else self._first_free(offset for offset in range(self._size) if offset not in reserved)
        )
        return self.next() if offset is None else self._take(offset)

    def highest_block(self, prefix_length: int) -> str | None:
        """Allocate the highest free subnet of this size in the network's IP range; None if there is none."""
        size = 1 << (32 - prefix_length)
        for offset in range(self._start + self._count - size, self._start - 1, -size):
            # The block may include the subnet's broadcast address: engines never allocate it.
            usable = range(offset, min(offset + size, self._size - 1))
            if usable and all(map(self._is_free, usable)):
                block = ipaddress.IPv4Network((self._first + offset, prefix_length))
                for taken in range(offset, offset + size):
                    self._take(taken)
                return str(block)
        return None

    def release(self, address: str) -> None:
        """Release an address that was allocated in this pass."""
        self._taken.discard(self._offset(address))
        self.free += 1
        self._is_exhausted = False

    def _first_free(self, offsets: Iterable[int]) -> int | None:
        return next(filter(self._is_free, offsets), None)

    def _is_free(self, offset: int) -> bool:
        return offset not in self._taken and not self._is_allocated(offset)

    def _is_allocated(self, offset: int) -> bool:
        address = self._address(offset)
        return any(address in allocated for allocated in self._allocated) or any(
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

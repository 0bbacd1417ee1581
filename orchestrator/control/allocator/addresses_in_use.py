"""The addresses that services, tasks and nodes hold on each network."""

from collections.abc import Iterator, Mapping
from enum import Enum
from typing import Self

from orchestrator.model.node import Node
from orchestrator.model.service import Service
from orchestrator.model.task import Task
from orchestrator.state.copy_on_write import CopyOnWriteDict, Ordered, writable
from orchestrator.state.objects import ClusterObjects
from orchestrator.state.table import Identified


class AllocationKind(Enum):
    """The purpose of an allocated address."""

    VIP = "vip"
    """A service's virtual IP, held by the service or by its remaining tasks."""
    TASK = "task"
    GATEWAY = "gateway"
    """The address of a node's bridge."""
    RANGE = "range"
    """A subnet from which a node's engine allocates addresses."""


class AddressesInUse:
    """A materialized view (`ClusterState.view`) of the allocated addresses."""

    def __init__(self) -> None:
        self._refcounts: Ordered[Ordered[int]] = {}
        """Reference counts by kind and network, then by address. All tasks of a service reference its virtual IP."""

    def on(self, network_id: str, kind: AllocationKind) -> Mapping[str, int]:
        """The network's addresses with this use, each with its reference count."""
        return self._refcounts.get(_group(network_id, kind)) or {}

    def on_write(self, before: Identified | None, after: Identified | None) -> None:
        if isinstance(after, Task) and isinstance(before, Task) and _holds_the_same(before, after):
            return
        freed, allocated = list(_allocations(before)), list(_allocations(after))
        if freed == allocated:
            return
        for group, address in allocated:
            refcounts = writable(self._refcounts, group)
            refcounts[address] = (refcounts.get(address) or 0) + 1
        for group, address in freed:
            refcounts = writable(self._refcounts, group)
            refcounts[address] -= 1
            if not refcounts[address]:
                del refcounts[address]
            if not refcounts:
                del self._refcounts[group]

    def refresh(self, state: ClusterObjects) -> None:
        """A no-op: `on_write` defers no work."""

    def draft(self) -> Self:
        draft = type(self)()
        draft._refcounts = CopyOnWriteDict(self._refcounts)
        return draft


def _holds_the_same(before: Task, after: Task) -> bool:
    """Fast path: nearly every write of a task leaves its addresses unchanged."""
    return before.attachments == after.attachments and before.is_reapable == after.is_reapable


def _allocations(item: Identified | None) -> Iterator[tuple[str, str]]:
    """(group, address) for each address that the object holds. A task that `is_reapable` holds none."""
    if isinstance(item, Task) and not item.is_reapable:
        for attachment in item.attachments:
            yield _group(attachment.network_id, AllocationKind.TASK), attachment.address
            if attachment.virtual_ip:
                yield _group(attachment.network_id, AllocationKind.VIP), attachment.virtual_ip
    elif isinstance(item, Service):
        for network_id, address in item.virtual_ips:
            yield _group(network_id, AllocationKind.VIP), address.partition("/")[0]
    elif isinstance(item, Node):
        yield from ((_group(network_id, AllocationKind.GATEWAY), address) for network_id, address in item.gateways)
        yield from (
            (_group(network_id, AllocationKind.RANGE), subnet) for network_id, subnet in item.standalone_ip_ranges
        )


def _group(network_id: str, kind: AllocationKind) -> str:
    return f"{kind.value} {network_id}"

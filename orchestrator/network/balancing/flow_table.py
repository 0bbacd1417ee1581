"""Keeps the kernel's conntrack table in sync with the load balancers.

This module counts open connections to withdrawn endpoints, and deletes the rest. `flow_rules` decides which are open
and which to delete.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence, Set

from msgspec import Struct

from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.session import Flows
from orchestrator.network.balancing import flow_rules
from orchestrator.network.balancing.conntrack import Conntrack
from orchestrator.network.balancing.flow_rules import Flow, FlowAction, Phase
from orchestrator.network.balancing.ingress_rules import MARK, MARK_MASK, endpoint_mark

logger = logging.getLogger(__name__)

SYN_ACK_TIMEOUT_S = 0.2
"""A live machine responds to a SYN within this time. A client without a response retransmits after a second."""


class _Backend(Struct):
    """One address of an endpoint, since it entered its phase. Unless it is serving, the record has all its flows."""

    phase: Phase
    since: float
    is_local: bool = False
    watched: list[Flow] = []
    """The flows that are open or may become open. The list only shrinks."""
    ignored: list[Flow] = []


class FlowTable:
    """Tracks this node's flows to endpoints that get no new connections."""

    def __init__(self, conntrack: Conntrack, monotonic: Callable[[], float]) -> None:
        self._conntrack = conntrack
        self._monotonic = monotonic
        self._backends: dict[str, _Backend] | None = None
        """By address. None after a start, when flows may go to any address."""

    async def sync(self, configuration: NetworkConfiguration) -> None:
        """Find the flows to endpoints that this configuration withdrew, and delete those that must not stay.

        The new load balancer rules must be active, and no packet that has seen the old rules may be in flight.
        """
        known, now = self._backends or {}, self._monotonic()
        backends = _backends_of(configuration, now)
        serving = {address for address in backends if backends[address].phase is Phase.SERVING}
        listed = {address for address in known if known[address].phase is not Phase.SERVING}
        dumped = await self._dump((known.keys() | backends) - serving - listed)
        updates = list[Awaitable[object]]()
        for address in (known.keys() | backends | dumped.keys()) - serving:
            backend = backends.get(address) or _Backend(Phase.TERMINATED, now)
            if address not in listed:
                updates.append(self._update(backend, dumped[address]))
            elif backend.phase is known[address].phase:
                backends[address] = known[address]
            else:
                updates.append(self._change_phase(known[address], backend))
        # Concurrently, so that the waits for handshakes do not add up.
        await asyncio.gather(*updates)
        self._backends = backends

    async def count_open(self, configuration: NetworkConfiguration) -> Flows:
        """Count the open flows to each draining endpoint, by task id, omitting zeros. Deletes closed flows.

        `configuration` must be the one last passed to `sync`.
        """
        draining = [endpoint for service in configuration.services for endpoint in service.draining]
        counts = [
            (endpoint.task_id, sum([await self._count_open(address) for address in endpoint.all_addresses]))
            for endpoint in draining
        ]
        return tuple(sorted((task_id, count) for task_id, count in counts if count))

    async def _count_open(self, address: str) -> int:
        backend = (self._backends or {}).get(address)
        if backend is None or backend.phase is not Phase.DRAINING:
            return 0
        return await self._update(backend, await self._refresh(backend.watched))

    async def _change_phase(self, before: _Backend, after: _Backend) -> None:
        flows = [*before.watched, *before.ignored]
        if after.phase is not Phase.TERMINATED:
            recent = await self._refresh([flow for flow in flows if not flow.is_long_closed])
            flows = [*recent, *(flow for flow in flows if flow.is_long_closed)]
        await self._update(after, flows)

    async def _update(self, backend: _Backend, flows: Sequence[Flow]) -> int:
        """Delete or record each of these flows, which are in their current state. Return how many are open."""
        actions = flow_rules.classify(
            flows, backend.phase, self._monotonic() - backend.since, is_local=backend.is_local
        )
        await self._delete(actions[FlowAction.DELETE])
        if actions[FlowAction.UNREPLIED]:
            await asyncio.sleep(SYN_ACK_TIMEOUT_S)
            later = flow_rules.classify(await self._refresh(actions[FlowAction.UNREPLIED]), backend.phase)
            await self._delete(later[FlowAction.DELETE] + later[FlowAction.UNREPLIED])
            backend.ignored += later[FlowAction.IGNORE]
        backend.watched = actions[FlowAction.OPEN] + actions[FlowAction.WATCH]
        backend.ignored += actions[FlowAction.IGNORE]
        return len(actions[FlowAction.OPEN])

    async def _dump(self, addresses: Set[str]) -> defaultdict[str, list[Flow]]:
        """Return the flows to these addresses, by address. After a start, return the flows to all addresses."""
        flows = defaultdict[str, list[Flow]](list)
        if self._backends is None:
            mark = MARK, MARK_MASK
        elif addresses:
            mark = flow_rules.covering_mark([endpoint_mark(address) for address in addresses])
        else:
            return flows
        for flow in await asyncio.to_thread(self._conntrack.flows, *mark):
            flows[flow.endpoint].append(flow)
        return flows

    async def _refresh(self, flows: Sequence[Flow]) -> list[Flow]:
        return await asyncio.to_thread(self._conntrack.refresh, flows) if flows else []

    async def _delete(self, flows: Sequence[Flow]) -> None:
        if flows:
            logger.debug("deleting conntrack entries", extra={"count": len(flows)})
            await asyncio.to_thread(self._conntrack.delete, flows)


def _backends_of(configuration: NetworkConfiguration, now: float) -> dict[str, _Backend]:
    """Return new records by address. If endpoints share an address, the earliest phase applies."""
    peers = {peer.node_id for peer in configuration.peers}
    phases = (
        *((Phase.TERMINATING, service.terminating) for service in configuration.services),
        *((Phase.DRAINING, service.draining) for service in configuration.services),
        *((Phase.SERVING, service.endpoints) for service in configuration.services),
    )
    return {
        address: _Backend(phase, now, is_local=endpoint.node_id not in peers)
        for phase, endpoints in phases
        for endpoint in endpoints
        for address in endpoint.all_addresses
    }

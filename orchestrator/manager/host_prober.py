"""Probes whether the hosts of unresponsive nodes, which have missed heartbeats, are still up.

On a busy host, a daemon may take half a minute to restart. Meanwhile the node's containers keep running, so it does not
count as down, and its load balancers keep routing to the tasks that they know, so those must not stop yet. A host that
refuses the connection is up without its daemon. One that does not respond is unreachable, so its node is marked down
sooner.
"""

import asyncio
import errno
from collections.abc import Awaitable, Callable

from orchestrator.control.node_liveness import heartbeat_period_of, last_heartbeat_at
from orchestrator.control.plan import ReconcileContext
from orchestrator.manager.dispatch_rules import Observations
from orchestrator.model.gossip import GOSSIP_PORT
from orchestrator.model.node import Node, NodeState
from orchestrator.model.session import HostProbe

PROBE_INTERVAL_S = 1.0
MISSED_HEARTBEATS = 1.5
"""Missed heartbeat periods after which a node is probed: well before it is marked down."""
MISSED_HEARTBEATS_OF_NEW_LEADER = 1.0
"""The same for a node that has not reconnected. An update waits for the old leader's, so its probe must end in time."""
PROBE_WINDOW_S = 30.0
"""How long probing lasts. A daemon that is down longer is unlikely to return soon, and must not block updates."""
PROBE_TIMEOUT_S = 1.0
ATTEMPTS = 3
"""A single timeout proves nothing: an overloaded leader may process the response late."""
CONCURRENT_PROBES_MAX = 250
_UNREACHABLE = (errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EHOSTDOWN, errno.ETIMEDOUT)


def should_probe(context: ReconcileContext, node: Node) -> bool:
    """Whether the node has missed a heartbeat and is still within the probe window. Pure."""
    if node.is_leaving or node.is_shutting_down:
        return False  # the node has removed its load balancers, or loses them when its host shuts down
    heartbeat_at = last_heartbeat_at(context, node)
    period = heartbeat_period_of(context, node)
    if heartbeat_at is not None:
        unresponsive_since = heartbeat_at + MISSED_HEARTBEATS * period
    elif node.state is NodeState.DOWN:
        unresponsive_since = node.updated_at  # marked DOWN by the previous leader, which has probed it since
    else:
        unresponsive_since = context.leader_since + MISSED_HEARTBEATS_OF_NEW_LEADER * period
    return unresponsive_since <= context.now < unresponsive_since + PROBE_WINDOW_S


class HostProber:
    """Probes the hosts of unresponsive nodes and records the results for the controllers. Runs on the leader."""

    def __init__(
        self,
        context: Callable[[], ReconcileContext | None],
        observations: Observations,
        wake_controllers: Callable[[], None],
        probe: Callable[[str], Awaitable[HostProbe | None]] | None = None,
    ) -> None:
        """`context` returns None while another manager is the leader. `probe` defaults to `probe_host`."""
        self._context = context
        self._observations = observations
        self._wake_controllers = wake_controllers
        self._probe = probe or probe_host

    async def run(self) -> None:
        while True:
            await self.probe_all()
            await asyncio.sleep(PROBE_INTERVAL_S)

    async def probe_all(self) -> None:
        """Probe each unresponsive node once."""
        context = self._context()
        if context is None:
            return
        slots = asyncio.Semaphore(CONCURRENT_PROBES_MAX)

        async def probe(node: Node) -> None:
            async with slots:
                result = await self._probe(node.address)
            self._record(node, context.now, result)

        unresponsive = []
        for node in context.state.nodes.values():
            if should_probe(context, node):
                unresponsive.append(node)
            elif node.id in context.observations:
                self._record(node, context.now, None)
        await asyncio.gather(*map(probe, unresponsive))

    def _record(self, node: Node, probed_at: float, result: HostProbe | None) -> None:
        if self._observations.record_host_probe(node.id, probed_at, result):
            self._wake_controllers()


async def probe_host(address: str) -> HostProbe | None:
    """Probe the host with a TCP connection to the gossip port. Gossip uses UDP, so a running host refuses it.

    Returns None if the probe failed for a local reason.
    """
    for _ in range(ATTEMPTS):
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                _, writer = await asyncio.open_connection(address, GOSSIP_PORT)
        except ConnectionRefusedError:
            return HostProbe.REFUSED
        except TimeoutError:
            continue
        except OSError as error:
            return HostProbe.NO_RESPONSE if error.errno in _UNREACHABLE else None
        writer.close()
        return HostProbe.CONNECTED
    return HostProbe.NO_RESPONSE

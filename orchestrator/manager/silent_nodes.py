"""Probes whether the machines of silent nodes are still up.

On a busy machine a daemon may take half a minute to restart. Meanwhile the node's containers keep running, so it does
not count as down, and its balancers keep routing to the tasks that they know, so those must not stop yet. A machine
that refuses a connection is up without its daemon. One that does not respond is gone, so its node is marked down
sooner.
"""

import asyncio
import errno
from collections.abc import Awaitable, Callable

from orchestrator.control.node_liveness import beat_of, heard_at
from orchestrator.control.plan import Situation
from orchestrator.manager.dispatch_rules import Observations
from orchestrator.model.gossip import GOSSIP_PORT
from orchestrator.model.node import Node, NodeState
from orchestrator.model.session import Machine

LOOK_EVERY_S = 1.0
MISSED_BEATS = 1.5
"""Heartbeat periods without a word after which a node is asked: well before it is declared down."""
PATIENCE_S = 30.0
"""From then on. A daemon that is away for longer is not about to return, and an update must not wait for it."""
ANSWER_DEADLINE_S = 1.0
ATTEMPTS = 3
"""A deadline that has passed proves nothing by itself: on an overloaded machine, the asker may see the answer late."""
ASKED_AT_ONCE = 250
_OUT_OF_REACH = (errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EHOSTDOWN, errno.ETIMEDOUT)


def is_asked(situation: Situation, node: Node) -> bool:
    """Whether the node has been silent for a moment, but not for too long. Pure."""
    if node.is_leaving or node.is_shutting_down:
        return False  # it has removed its balancers, or loses them with its machine
    heard = heard_at(situation, node)
    if heard is None and node.state is NodeState.DOWN:
        silent_since = node.updated_at  # under the leader before, which has asked it since
    else:
        silent_since = (heard or situation.leading_since) + MISSED_BEATS * beat_of(situation, node)
    return silent_since <= situation.now < silent_since + PATIENCE_S


class SilentNodeWatch:
    """Notes for the deciders which silent nodes' machines still run, while this manager leads."""

    def __init__(
        self,
        situation: Callable[[], Situation | None],
        observations: Observations,
        wake_deciders: Callable[[], None],
        ask: Callable[[str], Awaitable[Machine | None]] | None = None,
    ) -> None:
        """`situation`: None while another manager leads. `ask`: as `ask_machine`."""
        self._situation = situation
        self._observations = observations
        self._wake_deciders = wake_deciders
        self._ask = ask or ask_machine

    async def run(self) -> None:
        while True:
            await self.look()
            await asyncio.sleep(LOOK_EVERY_S)

    async def look(self) -> None:
        """Ask each silent node once."""
        situation = self._situation()
        if situation is None:
            return
        turns = asyncio.Semaphore(ASKED_AT_ONCE)

        async def ask(node: Node) -> None:
            async with turns:
                machine = await self._ask(node.address)
            self._note(node, situation.now, machine)

        silent = []
        for node in situation.state.nodes.values():
            if is_asked(situation, node):
                silent.append(node)
            elif node.id in situation.observations:
                self._note(node, situation.now, None)
        await asyncio.gather(*map(ask, silent))

    def _note(self, node: Node, asked_at: float, machine: Machine | None) -> None:
        if self._observations.note_machine(node.id, asked_at, machine):
            self._wake_deciders()


async def ask_machine(address: str) -> Machine | None:
    """What the machine at this address answers at the port of the gossip, which the daemon opens.

    None if this machine could not ask.
    """
    for _ in range(ATTEMPTS):
        try:
            async with asyncio.timeout(ANSWER_DEADLINE_S):
                _, writer = await asyncio.open_connection(address, GOSSIP_PORT)
        except ConnectionRefusedError:
            return Machine.REFUSES
        except TimeoutError:
            continue
        except OSError as error:
            return Machine.SILENT if error.errno in _OUT_OF_REACH else None
        writer.close()
        return Machine.CONNECTS
    return Machine.SILENT

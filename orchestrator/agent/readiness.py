"""The readiness gate: decides when a started task counts as running. Only then do balancers route to it.

A task is ready when its healthcheck passes or, without one, when it listens. Docker reports a task as running as soon
as its container has started, which is the first of the four ways a rolling update loses requests.

The gate waits for a published port as long as the task runs. The task may be slow or open the port on demand, and
stopping it would help in neither case. After `swarm.readiness-timeout` its status names the port, and its update stops.

Some services publish ports on which nothing listens. If the managers report that no earlier task listened on a
published port (`TaskStatus.unserved`), the wait is brief. The task then runs without the port, and its status names the
port until a process listens on it. Older managers do not report this.

A service that publishes nothing can still be reached by name on its networks, on an unknown port. The gate waits until
its tasks listen where earlier ones did (`TaskStatus.listens_on`), or for `swarm.readiness-timeout`. If no earlier task
accepted connections, any port counts, and the wait is short: the service may be a worker that never listens.

A running task that does not listen on all ports is monitored, so that later tasks know which ports to expect.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable

from orchestrator.agent.task_rules import named
from orchestrator.duties import Backoff
from orchestrator.interfaces import Connections, Engine
from orchestrator.model.task import Task, TaskStatus
from orchestrator.model.zero_loss import ZeroLossSwitches, switches_of

logger = logging.getLogger(__name__)

POLL_INTERVAL_S = 0.05
"""How often the listening sockets of a starting task are listed."""
UNPUBLISHED_WAIT_S = 5.0
"""How long a task that others reach by name alone may take to listen, if no earlier one is known to have listened."""
OTHER_PORTS_WAIT_S = 15.0
"""How long one that listens already may take to open its other ports. Nothing may ever listen there."""
FIRST_PORT_SHARE = 0.5
"""How much of `swarm.readiness-timeout` a task may take to listen on a published port if no earlier task did."""
FIRST_RANDOM_PORT = 32768
"""From here on the kernel gives out ports at random, so the next task has others."""
FIRST_LOOK_S, LONGEST_PAUSE_S = 1.0, 60.0
"""When a running task that does not listen everywhere is looked at: each pause is twice as long as the one before.

A poll takes about 1 ms of CPU, and a node may have a hundred workers that never listen.
"""

Tell = Callable[[str, bool], None]
"""Is told what a task waits for, and whether it is late."""


class ReadinessGate:
    """Waits for tasks to be ready."""

    def __init__(self, engine: Engine, connections: Connections) -> None:
        self._engine = engine
        self._connections = connections

    async def wait(self, task: Task, status: TaskStatus, tell: Tell) -> tuple[int, ...] | None:
        """Return when the task is ready; `tell` is told what it waits for when that takes long.

        The status has the ports of the service's earlier tasks. Returns those on which this one accepts connections, or
        None if they were of no concern. A healthcheck says itself how long it may take, with its start period, interval
        and retries; then the task has failed, and `TaskFailed` is raised.
        """
        switches = switches_of(task.labels)
        if self._engine.has_healthcheck(task):
            await self._engine.wait_healthy(task)
            return None
        if not switches.readiness or not _is_reached(task):
            return None
        if task.published_targets:
            await self._wait_published(task, status, switches.readiness_timeout, tell)
        else:
            await self._wait_unpublished(task, status.process_id, switches, status.listens_on)
        return await self._connections.listening(status.process_id)

    async def watch(self, task: Task, process_id: int) -> AsyncIterator[tuple[int, ...]]:
        """Yield the ports of a running task once it listens, and again with each further published one.

        One with a healthcheck, too: the tasks after it may have none.
        """
        known: tuple[int, ...] = ()
        missing = set(task.published_targets)
        pauses = Backoff(FIRST_LOOK_S, LONGEST_PAUSE_S)
        while _is_reached(task) and (missing or not known):
            await asyncio.sleep(pauses.next())
            ports = await self._connections.listening(process_id)
            # The managers store each report, and a task may open and close other ports all the time.
            if missing.intersection(ports) or (ports and not known):
                known, missing = ports, missing.difference(ports)
                yield ports

    async def _wait_published(self, task: Task, status: TaskStatus, timeout: float, tell: Tell) -> None:
        process_id, published = status.process_id, task.published_targets
        expected = [port for port in published if port not in status.unserved]
        ports, at_least = (expected, len(expected)) if expected else (published, 1)
        short = min(OTHER_PORTS_WAIT_S, timeout)
        if missing := await self._missing(process_id, ports, at_least, short):
            tell(f"nothing listens on published {named(missing)} yet", False)
            longest = timeout if expected else timeout * FIRST_PORT_SHARE
            missing = await self._missing(process_id, ports, at_least, longest - short)
            if missing and not expected:
                return
            if missing:
                what = f"published {named(missing)} accepted no connection"
                tell(f"{what} within {timeout:g}s: still waiting for it", True)
                await self._missing(process_id, ports, at_least, None)
        await self._missing(process_id, published, len(published), short)

    async def _missing(self, process_id: int, ports: list[int], at_least: int, limit: float | None) -> list[int]:
        """Wait until so many of the ports accept connections. Returns those that do not when the time is over."""
        missing = ports
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(limit):
                while True:
                    missing = [port for port in ports if not await self._connections.accepts(process_id, port)]
                    if len(ports) - len(missing) >= at_least:
                        return []
                    await asyncio.sleep(POLL_INTERVAL_S)
        return missing

    async def _wait_unpublished(
        self, task: Task, process_id: int, switches: ZeroLossSwitches, known: tuple[int, ...]
    ) -> None:
        longest = switches.readiness_timeout
        try:
            async with asyncio.timeout(longest if known else min(UNPUBLISHED_WAIT_S, longest)):
                await self._accepts(process_id)
            async with asyncio.timeout(min(OTHER_PORTS_WAIT_S, longest)):
                for port in known:
                    if port < FIRST_RANDOM_PORT:
                        await self._accepts(process_id, port)
        except TimeoutError:
            ports = f"ports {', '.join(map(str, known))}" if known else "no port"
            logger.info("readiness wait timed out: earlier tasks listened on %s", ports, extra={"task_id": task.id})

    async def _accepts(self, process_id: int, port: int | None = None) -> None:
        while not await self._connections.accepts(process_id, port):
            await asyncio.sleep(POLL_INTERVAL_S)


def _is_reached(task: Task) -> bool:
    """Whether clients have a way to it, by a published port or by its name on a network."""
    return bool(task.published_targets or task.spec.networks)

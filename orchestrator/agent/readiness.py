"""The readiness gate: decides when a started task counts as running. Only then do balancers route to it.

A task is ready when its healthcheck passes or, without one, when it listens. Docker reports a task as running as soon
as its container has started, which is the first of the four ways a rolling update loses requests.

The gate waits for a published port as long as the task runs. The task may be slow or open the port on demand, and
stopping it would help in neither case. After `swarm.readiness-timeout` its status names the port, and its update stops.

Some services publish ports on which nothing listens. If the managers report that no earlier task listened on a
published port (`TaskStatus.closed_ports`), the wait is brief. The task then runs without the port, and its status names
the port until a process listens on it. Older managers do not report this.

A service that publishes nothing can still be reached by name on its networks, on an unknown port. The gate waits until
its tasks listen where earlier ones did (`TaskStatus.listening_ports`), or for `swarm.readiness-timeout`. If no earlier
task accepted connections, any port counts, and the wait is short: the service may be a worker that never listens.

A running task that does not listen on all ports is monitored, so that later tasks know which ports to expect.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable

from orchestrator.agent.task_rules import format_ports
from orchestrator.interfaces import Connections, Engine
from orchestrator.model.task import Task, TaskStatus
from orchestrator.model.zero_loss import ZeroLossSettings, zero_loss_settings
from orchestrator.supervision import Backoff

logger = logging.getLogger(__name__)

POLL_INTERVAL_S = 0.05
"""Interval between listings of a starting task's listening sockets."""
UNPUBLISHED_WAIT_S = 5.0
"""Time for a task without published ports to start listening, if no earlier task is known to have listened."""
OTHER_PORTS_WAIT_S = 15.0
"""Time for a task that already listens to open its other ports. It may never open them."""
WRONG_PORT_REPORT_S = 3.0
"""After this time, the status of a task that listens only on other ports names them."""
FIRST_PORT_TIMEOUT_FRACTION = 0.5
"""The fraction of `swarm.readiness-timeout` allowed for listening on a published port if no earlier task did."""
FIRST_EPHEMERAL_PORT = 32768
"""Start of the kernel's ephemeral port range. The next task will have different ports in this range."""
FIRST_POLL_DELAY_S, MAX_POLL_DELAY_S = 1.0, 60.0
"""Exponential backoff for polling a running task that does not listen on all of its ports.

A poll takes about 1 ms of CPU, and a node may have a hundred workers that never listen.
"""

WaitReporter = Callable[[str, bool], None]
"""Receives the reason why a task is not ready, and whether its readiness timeout has expired."""


class ReadinessGate:
    """Waits for tasks to be ready."""

    def __init__(self, engine: Engine, connections: Connections) -> None:
        self._engine = engine
        self._connections = connections

    async def wait(self, task: Task, status: TaskStatus, report: WaitReporter) -> tuple[int, ...] | None:
        """Wait until the task is ready. During a long wait, `report` receives the reason.

        `status` has the ports of the service's earlier tasks. Returns the ports on which this task accepts connections,
        or None if ports were not checked. A healthcheck defines its own timeout through its start period, interval and
        retries; after that, `TaskFailed` is raised.
        """
        settings = zero_loss_settings(task.labels)
        if self._engine.has_healthcheck(task):
            await self._engine.wait_healthy(task)
            return None
        if not settings.readiness or not _is_reachable(task):
            return None
        if task.tcp_target_ports:
            await self._wait_published(task, status, settings.readiness_timeout, report)
        else:
            await self._wait_unpublished(task, status.process_id, settings, status.listening_ports)
        return await self._connections.listening(status.process_id)

    async def watch(self, task: Task, process_id: int) -> AsyncIterator[tuple[int, ...]]:
        """Yield a running task's ports when it starts listening, and again for each further published port.

        Tasks with a healthcheck are watched too, because later tasks may have none.
        """
        reported_ports: tuple[int, ...] = ()
        missing = set(task.tcp_target_ports)
        backoff = Backoff(FIRST_POLL_DELAY_S, MAX_POLL_DELAY_S)
        while _is_reachable(task) and (missing or not reported_ports):
            await asyncio.sleep(backoff.next())
            ports = await self._connections.listening(process_id)
            # The managers store each report, and a task may open and close other ports all the time.
            if missing.intersection(ports) or (ports and not reported_ports):
                reported_ports, missing = ports, missing.difference(ports)
                yield ports

    async def _wait_published(self, task: Task, status: TaskStatus, timeout: float, report: WaitReporter) -> None:
        process_id, published = status.process_id, task.tcp_target_ports
        expected = [port for port in published if port not in status.closed_ports]
        ports, at_least = (expected, len(expected)) if expected else (published, 1)
        short_wait = min(OTHER_PORTS_WAIT_S, timeout)
        first_wait = min(WRONG_PORT_REPORT_S, short_wait)
        missing = await self._wait_ports(process_id, ports, at_least, first_wait)
        if missing and (hint := await self._wrong_port_hint(process_id, published)):
            report(f"nothing listens on published {format_ports(missing)} yet{hint}", False)
        if missing and (missing := await self._wait_ports(process_id, ports, at_least, short_wait - first_wait)):
            hint = await self._wrong_port_hint(process_id, published)
            report(f"nothing listens on published {format_ports(missing)} yet{hint}", False)
            max_wait = timeout if expected else timeout * FIRST_PORT_TIMEOUT_FRACTION
            missing = await self._wait_ports(process_id, ports, at_least, max_wait - short_wait)
            if missing and not expected:
                return
            if missing:
                problem = f"published {format_ports(missing)} accepted no connection"
                report(f"{problem} within {timeout:g}s: still waiting for it", True)
                await self._wait_ports(process_id, ports, at_least, None)
        await self._wait_ports(process_id, published, len(published), short_wait)

    async def _wrong_port_hint(self, process_id: int, published: list[int]) -> str:
        """The wait goes on regardless: a server may open a debug or metrics port long before its own."""
        ports = await self._connections.listening(process_id)
        return f": the task listens on {format_ports(ports)}" if ports and set(ports).isdisjoint(published) else ""

    async def _wait_ports(self, process_id: int, ports: list[int], at_least: int, timeout_s: float | None) -> list[int]:
        """Wait until `at_least` ports accept connections. On timeout, return the ports that do not."""
        missing = ports
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while True:
                    missing = [port for port in ports if not await self._connections.is_listening(process_id, port)]
                    if len(ports) - len(missing) >= at_least:
                        return []
                    await asyncio.sleep(POLL_INTERVAL_S)
        return missing

    async def _wait_unpublished(
        self, task: Task, process_id: int, settings: ZeroLossSettings, expected_ports: tuple[int, ...]
    ) -> None:
        max_wait = settings.readiness_timeout
        try:
            async with asyncio.timeout(max_wait if expected_ports else min(UNPUBLISHED_WAIT_S, max_wait)):
                await self._wait_listening(process_id)
            async with asyncio.timeout(min(OTHER_PORTS_WAIT_S, max_wait)):
                for port in expected_ports:
                    if port < FIRST_EPHEMERAL_PORT:
                        await self._wait_listening(process_id, port)
        except TimeoutError:
            ports = f"ports {', '.join(map(str, expected_ports))}" if expected_ports else "no port"
            logger.info("readiness wait timed out: earlier tasks listened on %s", ports, extra={"task_id": task.id})

    async def _wait_listening(self, process_id: int, port: int | None = None) -> None:
        while not await self._connections.is_listening(process_id, port):
            await asyncio.sleep(POLL_INTERVAL_S)


def _is_reachable(task: Task) -> bool:
    """Whether clients can reach the task, through a published port or by name on a network."""
    return bool(task.tcp_target_ports or task.spec.networks)

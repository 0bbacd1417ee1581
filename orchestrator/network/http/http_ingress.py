"""Runs the node's haproxy, and keeps its servers in sync with the configuration.

haproxy is a separate process that keeps running while `swarmd` restarts. One that crashes or does not respond is
replaced. If none can be started, the ports use the routing mesh.
"""

import asyncio
import errno
import logging
import os
import select
import signal
from pathlib import Path

from orchestrator.identity import new_secret
from orchestrator.model.network import NetworkConfiguration
from orchestrator.network.commands import CommandFailed, run
from orchestrator.network.http import config_rules, servers_rules
from orchestrator.supervision import cancel_and_wait, report_failure, start_supervised

logger = logging.getLogger(__name__)

_RECONCILE_ATTEMPTS = 3
_CHUNK = 100
"""The number of commands per line."""
_CHECK_INTERVAL_S = 0.5
"""Interval between haproxy liveness checks."""
_START_TIMEOUT_S = 30.0
"""A start takes 0.1 s, but more than 10 s on a node that is starved of CPU. Another attempt would be as slow."""
_KILL_TIMEOUT_S = 2.0
_RESPONSE_TIMEOUT_S = 5.0
"""A haproxy that takes longer to respond is considered hung."""


class HaproxyProcess:
    """A haproxy process with its files in `directory`. It outlives `swarmd`."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.admin_socket = directory / "control.sock"
        self._pid_file = directory / "haproxy.pid"
        self._config_file = directory / "haproxy.cfg"

    @property
    def was_started(self) -> bool:
        """Whether this or an earlier `swarmd` started haproxy and has not killed it since."""
        return self._pid_file.exists()

    async def start(self) -> None:
        """Start haproxy, and wait until it listens. Raises `OSError`."""
        self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._config_file.write_text(config_rules.render_config(str(self.admin_socket), new_secret()))
        command = ("haproxy", "-D", "-f", str(self._config_file), "-p", str(self._pid_file))
        try:
            await run(*command, timeout=_START_TIMEOUT_S)
        except TimeoutError:
            raise OSError(errno.ETIMEDOUT, f"haproxy did not start within {_START_TIMEOUT_S:g} s") from None
        except CommandFailed as error:
            alerts = [line for line in error.output.splitlines() if "[ALERT]" in line]
            raise OSError(errno.EIO, f"haproxy failed to start: {' '.join(alerts[:1])}") from error

    async def execute(self, commands: str) -> str:
        """Send commands, separated by "; ", and return the output. Raises `OSError`, including `TimeoutError`."""
        async with asyncio.timeout(_RESPONSE_TIMEOUT_S):
            reader, writer = await asyncio.open_unix_connection(self.admin_socket)
            try:
                writer.write(f"{commands}\n".encode())
                # haproxy closes the connection after its response.
                return (await reader.read(-1)).decode(errors="replace")
            finally:
                writer.close()

    async def kill(self) -> None:
        """Kill haproxy, and wait until it has exited. Idempotent. Raises `OSError`."""
        await asyncio.to_thread(self._kill)
        self._pid_file.unlink(missing_ok=True)

    def _kill(self) -> None:
        try:
            process_id = int(self._pid_file.read_text())
            handle = os.pidfd_open(process_id)
        except (FileNotFoundError, ProcessLookupError, ValueError):
            return
        try:
            # The id may belong to another process by now.
            if Path(f"/proc/{process_id}/comm").read_text().strip() == "haproxy":
                signal.pidfd_send_signal(handle, signal.SIGKILL)
                select.select([handle], [], [], _KILL_TIMEOUT_S)
        finally:
            os.close(handle)


class HttpIngress:
    def __init__(self, haproxy: HaproxyProcess) -> None:
        self._haproxy = haproxy
        self._configuration: NetworkConfiguration | None = None
        self._busy: frozenset[str] = frozenset()
        self._monitor: asyncio.Task[None] | None = None
        self._lock = asyncio.Lock()

    async def apply(self, configuration: NetworkConfiguration) -> frozenset[int]:
        """Route every new request by the configuration, and return the published ports that haproxy can serve.

        On return, no new request goes to a task that is not listed.
        """
        async with self._lock:
            is_enabled = any(service.http_ports for service in configuration.services)
            if not is_enabled and not self._haproxy.was_started:
                return frozenset()
            self._configuration = configuration
            if self._monitor is None:
                self._monitor = start_supervised(self._supervise, "HTTP ingress")
            try:
                served = await self._reconcile_or_restart(configuration)
            except (OSError, ValueError) as error:
                report_failure("HTTP ingress", error)
                return frozenset()
            requested = (port.published_port for service in configuration.services for port in service.http_ports)
            return served.intersection(requested)

    async def busy_tasks(self) -> frozenset[str]:
        """Ids of the tasks that get no new requests but still have in-flight requests."""
        async with self._lock:
            if self._busy and self._configuration is not None:
                try:
                    await self._reconcile_or_restart(self._configuration)
                except (OSError, ValueError) as error:
                    # haproxy was killed, which closed its connections.
                    report_failure("HTTP ingress", error)
            return self._busy

    async def close(self) -> None:
        """Stop monitoring haproxy, which keeps running."""
        if self._monitor is not None:
            await cancel_and_wait(self._monitor)
            self._monitor = None

    async def remove(self) -> None:
        """Kill haproxy. Idempotent."""
        await self.close()
        async with self._lock:
            self._configuration, self._busy = None, frozenset()
            await self._haproxy.kill()

    async def _supervise(self) -> None:
        while True:
            await asyncio.sleep(_CHECK_INTERVAL_S)
            async with self._lock:
                if self._configuration is None:
                    continue
                try:
                    if not self._busy:
                        await self._haproxy.execute(f"show map {config_rules.PORTS_MAP}")
                        continue
                except OSError as error:
                    logger.error("haproxy is not responding: %s", error)
                await self._reconcile_or_restart(self._configuration)

    async def _reconcile_or_restart(self, configuration: NetworkConfiguration) -> frozenset[int]:
        try:
            return await self._reconcile(configuration)
        except (OSError, ValueError) as error:
            logger.info("starting haproxy: %s", error)
            self._busy = frozenset()
            await self._haproxy.kill()
        try:
            await self._haproxy.start()
            return await self._reconcile(configuration)
        except BaseException:
            await self._haproxy.kill()
            raise

    async def _reconcile(self, configuration: NetworkConfiguration) -> frozenset[int]:
        """Reconcile haproxy with the configuration, and return the published ports that it serves."""
        observed = servers_rules.parse(await self._haproxy.execute(servers_rules.OBSERVE))
        for _ in range(_RECONCILE_ATTEMPTS):
            desired = servers_rules.desired_state(configuration, observed)
            commands = servers_rules.commands(desired, observed)
            responses = [await self._haproxy.execute(chunk) for chunk in servers_rules.chunks(commands, _CHUNK)]
            if commands:
                observed = servers_rules.parse(await self._haproxy.execute(servers_rules.OBSERVE))
            if servers_rules.is_converged(desired, observed):
                self._busy = servers_rules.busy_tasks(desired, observed)
                return frozenset(desired.backends)
        raise OSError(f"haproxy rejected a command: {' '.join(''.join(responses).split())[:200]}")

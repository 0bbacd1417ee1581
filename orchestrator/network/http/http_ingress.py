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

from orchestrator.duties import end_duties, report_failure, start_duty
from orchestrator.identity import new_secret
from orchestrator.model.network import NetworkConfiguration
from orchestrator.network.commands import CommandFailed, run
from orchestrator.network.http import servers_rules, settings_rules

logger = logging.getLogger(__name__)

_ROUNDS = 3
_CHUNK = 100
"""Commands in one line."""
_LOOK_INTERVAL_S = 0.5
"""Between looks whether haproxy still answers."""
_START_DEADLINE_S = 30.0
"""A start takes 0.1 s, but more than 10 s on a node that is starved of CPU. Another attempt would be as slow."""
_END_DEADLINE_S = 2.0
_ANSWER_DEADLINE_S = 5.0
"""A haproxy that takes longer does not work any more."""


class HaproxyProcess:
    """A haproxy with its files in this directory. It goes on when `swarmd` ends."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.control_socket = directory / "control.sock"
        self._process_file = directory / "haproxy.pid"
        self._settings_file = directory / "haproxy.cfg"

    @property
    def was_started(self) -> bool:
        """Whether it was started and not ended since, by this `swarmd` or an earlier one."""
        return self._process_file.exists()

    @property
    def listens_at(self) -> str:
        """Where the kernel sends its connections: a `swarmd` of another version may have started it."""
        try:
            return settings_rules.redirected_to(self._settings_file.read_text())
        except FileNotFoundError:
            return settings_rules.redirected_to("")

    async def start(self) -> None:
        """Return when it listens. Raises `OSError`."""
        self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._settings_file.write_text(settings_rules.settings(str(self.control_socket), new_secret()))
        command = ("haproxy", "-D", "-f", str(self._settings_file), "-p", str(self._process_file))
        try:
            await run(*command, deadline=_START_DEADLINE_S)
        except TimeoutError:
            raise OSError(errno.ETIMEDOUT, f"haproxy did not start within {_START_DEADLINE_S:g} s") from None
        except CommandFailed as error:
            alerts = [line for line in error.output.splitlines() if "[ALERT]" in line]
            raise OSError(errno.EIO, f"haproxy failed to start: {' '.join(alerts[:1])}") from error

    async def ask(self, commands: str) -> str:
        """The answers to the commands, which are separated by "; ". Raises `OSError`, a `TimeoutError` among them."""
        async with asyncio.timeout(_ANSWER_DEADLINE_S):
            reader, writer = await asyncio.open_unix_connection(self.control_socket)
            try:
                writer.write(f"{commands}\n".encode())
                # haproxy closes the connection after its answer.
                return (await reader.read(-1)).decode(errors="replace")
            finally:
                writer.close()

    async def end(self) -> None:
        """Kill it, and wait until it has gone. Idempotent. Raises `OSError`."""
        await asyncio.to_thread(self._kill)
        self._process_file.unlink(missing_ok=True)

    def _kill(self) -> None:
        try:
            process_id = int(self._process_file.read_text())
            handle = os.pidfd_open(process_id)
        except (FileNotFoundError, ProcessLookupError, ValueError):
            return
        try:
            # The id may belong to another process by now.
            if Path(f"/proc/{process_id}/comm").read_text().strip() == "haproxy":
                signal.pidfd_send_signal(handle, signal.SIGKILL)
                select.select([handle], [], [], _END_DEADLINE_S)
        finally:
            os.close(handle)


class HttpIngress:
    def __init__(self, haproxy: HaproxyProcess) -> None:
        self._haproxy = haproxy
        self._configuration: NetworkConfiguration | None = None
        self._busy: frozenset[str] = frozenset()
        self._watch: asyncio.Task[None] | None = None
        self._turn = asyncio.Lock()

    @property
    def listens_at(self) -> str:
        """Where the kernel sends the connections to the ports that haproxy takes."""
        return self._haproxy.listens_at

    async def apply(self, configuration: NetworkConfiguration) -> frozenset[int]:
        """Send every new request by the configuration. Returns the published ports that haproxy can take.

        On return, no new request goes to a task that is not listed.
        """
        async with self._turn:
            is_asked_for = any(service.http_ports for service in configuration.services)
            if not is_asked_for and not self._haproxy.was_started:
                return frozenset()
            self._configuration = configuration
            if self._watch is None:
                self._watch = start_duty(self._keep_running, "HTTP ingress")
            try:
                taken = await self._reach_or_replace(configuration)
            except (OSError, ValueError) as error:
                report_failure("HTTP ingress", error)
                return frozenset()
            asked = (port.published_port for service in configuration.services for port in service.http_ports)
            return taken.intersection(asked)

    async def busy_tasks(self) -> frozenset[str]:
        """Ids of the tasks that get no new requests, and have not answered all they got."""
        async with self._turn:
            if self._busy and self._configuration is not None:
                try:
                    await self._reach_or_replace(self._configuration)
                except (OSError, ValueError) as error:
                    # It was ended, and its connections with it.
                    report_failure("HTTP ingress", error)
            return self._busy

    async def close(self) -> None:
        """Leave haproxy to itself."""
        if self._watch is not None:
            await end_duties(self._watch)
            self._watch = None

    async def remove(self) -> None:
        """End haproxy. Idempotent."""
        await self.close()
        async with self._turn:
            self._configuration, self._busy = None, frozenset()
            await self._haproxy.end()

    async def _keep_running(self) -> None:
        while True:
            await asyncio.sleep(_LOOK_INTERVAL_S)
            async with self._turn:
                if self._configuration is None:
                    continue
                try:
                    if not self._busy:
                        await self._haproxy.ask(f"show map {settings_rules.PORTS_MAP}")
                        continue
                except OSError as error:
                    logger.error("haproxy is not responding: %s", error)
                await self._reach_or_replace(self._configuration)

    async def _reach_or_replace(self, configuration: NetworkConfiguration) -> frozenset[int]:
        try:
            return await self._reach(configuration)
        except (OSError, ValueError) as error:
            logger.info("starting haproxy: %s", error)
            self._busy = frozenset()
            await self._haproxy.end()
        try:
            await self._haproxy.start()
            return await self._reach(configuration)
        except BaseException:
            await self._haproxy.end()
            raise

    async def _reach(self, configuration: NetworkConfiguration) -> frozenset[int]:
        """Change haproxy until it has what it should. Returns the published ports that it has."""
        observed = servers_rules.parse(await self._haproxy.ask(servers_rules.OBSERVE))
        for _ in range(_ROUNDS):
            wanted = servers_rules.wanted(configuration, observed)
            commands = servers_rules.commands(wanted, observed)
            answers = [await self._haproxy.ask(chunk) for chunk in servers_rules.chunks(commands, _CHUNK)]
            if commands:
                observed = servers_rules.parse(await self._haproxy.ask(servers_rules.OBSERVE))
            if servers_rules.is_reached(wanted, observed):
                self._busy = servers_rules.busy_tasks(wanted, observed)
                return frozenset(wanted.backends)
        raise OSError(f"haproxy rejected a command: {' '.join(''.join(answers).split())[:200]}")

"""Reports the daemon's status to the service manager (`Type=notify`), and detects a machine shutdown."""

import asyncio
import logging
import socket

logger = logging.getLogger(__name__)

READY = "READY=1"
STOPPING = "STOPPING=1"
SYSTEMCTL_TIMEOUT_S = 5.0


def extend_timeout(seconds: float) -> str:
    """The notification that requests this many seconds from now, overriding the unit's timeouts."""
    return f"EXTEND_TIMEOUT_USEC={int(seconds * 1_000_000)}"


def notify(address: str, state: str) -> None:
    """Send the state (sd_notify(3)) to the socket in `NOTIFY_SOCKET`; "" sends nothing. An error is only logged."""
    if not address:
        return
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
            sender.sendto(state.encode(), f"\0{address[1:]}" if address.startswith("@") else address)
    except OSError as error:
        logger.warning("could not send %s to the service manager: %s", state, error)


async def is_machine_shutting_down(address: str) -> bool:
    """Whether the daemon is being stopped by a machine shutdown. False without a service manager.

    systemd queues a shutdown as one transaction: it is "stopping" before it stops the first service. This holds however
    the shutdown began. The usual alternative, logind's inhibitor locks, sees only those that logind began, and other
    packages limit how long they last: unattended-upgrades to 30 s. `swarmd.service` declares the order with `After=`.
    """
    if not address:
        return False
    try:
        process = await asyncio.create_subprocess_exec(
            "systemctl", "is-system-running", stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE
        )
    except OSError as error:
        logger.warning("could not determine whether the machine is shutting down: %s", error)
        return False
    try:
        async with asyncio.timeout(SYSTEMCTL_TIMEOUT_S):
            output, _ = await process.communicate()
    except TimeoutError:
        process.kill()
        await process.wait()
        logger.warning("systemd did not report whether the machine is shutting down")
        return False
    return output.strip() == b"stopping"

"""Removes the kernel state that a stopped `swarmd` leaves behind: `python3 -m orchestrator.remove`.

`swarmd` leaves its networks and balancers behind when it exits, because the node's tasks keep running. `docker swarm
leave` removes them. This is for a node whose `swarmd` was removed without leaving the swarm.
"""

import asyncio
import socket
import sys
from pathlib import Path

from orchestrator.config import Config, from_environment
from orchestrator.executor.bridge_networks import DockerBridgeNetworks
from orchestrator.executor.engine_client import EngineClient
from orchestrator.model.docker import LABEL_TASK_ID
from orchestrator.model.errors import InvalidArgument
from orchestrator.network.data_plane import KernelDataPlane
from orchestrator.network.http.http_ingress import HaproxyProcess, HttpIngress

_CONNECT_TIMEOUT_S = 2.0


async def remove_from_kernel(config: Config) -> None:
    """Remove the rules, tunnels and networks of the swarm, and stop haproxy. Idempotent.

    Raises `OSError` that says what remains and why. `swarmd` must not run.
    """
    if _is_listening(config.run_directory / "api.sock"):
        raise OSError("swarmd is running: stop it first, or let the node leave with `docker swarm leave`")
    # Once `swarmd` is gone, the engine often has its usual socket again.
    engine = next((path for path in (config.engine_socket, *config.api_sockets) if _is_listening(path)), None)
    client = EngineClient(str(engine or config.engine_socket))
    http_ingress = HttpIngress(HaproxyProcess(config.run_directory / "http"))
    try:
        await KernelDataPlane(DockerBridgeNetworks(client), http_ingress=http_ingress).remove()
    except OSError as error:
        containers = f"docker rm --force $(docker ps --all --quiet --filter label={LABEL_TASK_ID})"
        remedy = f"Remove the tasks' containers first: {containers}" if engine else "Start the engine, and try again"
        raise OSError(f"some networks could not be removed: {error}. {remedy}") from error
    finally:
        await client.close()


def _is_listening(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(_CONNECT_TIMEOUT_S)
        try:
            client.connect(str(path))
        except OSError:
            return False
    return True


def main() -> int:
    try:
        asyncio.run(remove_from_kernel(from_environment()))
    except (OSError, InvalidArgument) as error:
        sys.stderr.write(f"swarmd: {error}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())

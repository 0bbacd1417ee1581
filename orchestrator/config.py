"""The daemon's settings. Only this module reads the environment."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from orchestrator.model.errors import InvalidArgument


class Config(NamedTuple):
    """Settings of one daemon, each with the name of its environment variable.

    This is not a msgspec struct: a node's start waits for `api/held_sockets.py`, whose import time msgspec would
    dominate.
    """

    api_sockets: tuple[Path, ...] = (Path("/var/run/docker.sock"),)
    """`SWARM_API_SOCKET`: a Unix socket that serves the Docker API in addition to /var/run/docker.sock."""
    engine_socket: Path = Path("/run/engine/docker.sock")
    """`SWARM_ENGINE_SOCKET`: the socket of the node's Docker Engine."""
    state_directory: Path = Path("/var/lib/swarm")
    """`SWARM_STATE_DIRECTORY`: identity, certificates, Raft journal and snapshots."""
    run_directory: Path = Path("/run/swarm")
    """`SWARM_RUN_DIRECTORY`: private sockets."""
    log_level: str = "INFO"
    """`SWARM_LOG_LEVEL`."""
    metrics_address: str = ""
    """`SWARM_METRICS_ADDR`: "address:port" of the Prometheus metrics endpoint; empty disables it."""
    shutdown_timeout: float = 75.0
    """`SWARM_SHUTDOWN_TIMEOUT`: seconds that a machine shutdown waits for the node's tasks to move.

    Enough for a replacement to start and for a whole drain, and less than the 90 s that systemd gives a service.
    """
    prefers_offline_images: bool = False
    """`DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1`, as in Docker's swarm mode: do not pull a tag that exists locally."""
    inherited_sockets: int = 0
    """`LISTEN_FDS`, if `LISTEN_PID` is this process: how many listening sockets it inherited."""
    notify_socket: str = ""
    """`NOTIFY_SOCKET`: the service manager's socket for readiness notifications (sd_notify(3))."""


_LAST_PORT = 65535
SD_LISTEN_FDS_START = 3
"""Descriptor of the first inherited socket (sd_listen_fds(3))."""
LOG_LEVELS = ("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL")


def from_environment(environment: Mapping[str, str] = os.environ) -> Config:
    """Read the settings. Raises `InvalidArgument` with the name of a variable that has a wrong value."""
    default = Config()
    extra_socket = environment.get("SWARM_API_SOCKET", "")
    if os.path.realpath(extra_socket) in map(os.path.realpath, default.api_sockets):
        extra_socket = ""
    level = environment.get("SWARM_LOG_LEVEL", default.log_level).upper()
    if level not in LOG_LEVELS:
        raise InvalidArgument(f"SWARM_LOG_LEVEL={level}: use one of {', '.join(LOG_LEVELS)}")
    metrics = environment.get("SWARM_METRICS_ADDR", "")
    if metrics and not _has_port(metrics):
        raise InvalidArgument(f"SWARM_METRICS_ADDR={metrics}: use an address and a port, such as 127.0.0.1:9324")
    timeout = environment.get("SWARM_SHUTDOWN_TIMEOUT", "") or str(int(default.shutdown_timeout))
    if not (timeout.isascii() and timeout.isdecimal()):
        raise InvalidArgument(f"SWARM_SHUTDOWN_TIMEOUT={timeout}: use a number of seconds, such as 75")
    # If LISTEN_PID names another process, these variables were inherited, and the sockets are not ours.
    listen_fds = environment.get("LISTEN_FDS", "") if environment.get("LISTEN_PID") == str(os.getpid()) else ""
    if listen_fds and not listen_fds.isdecimal():
        raise InvalidArgument(f"LISTEN_FDS={listen_fds}: must be the number of listening sockets")
    return Config(
        api_sockets=(*default.api_sockets, *([Path(extra_socket)] if extra_socket else [])),
        engine_socket=Path(environment.get("SWARM_ENGINE_SOCKET", default.engine_socket)),
        state_directory=Path(environment.get("SWARM_STATE_DIRECTORY", default.state_directory)),
        run_directory=Path(environment.get("SWARM_RUN_DIRECTORY", default.run_directory)),
        log_level=level,
        metrics_address=metrics,
        shutdown_timeout=float(timeout),
        prefers_offline_images=environment.get("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE") == "1",
        inherited_sockets=int(listen_fds or 0),
        notify_socket=environment.get("NOTIFY_SOCKET", ""),
    )


def host_and_port(address: str) -> tuple[str, int]:
    """Split "address:port", and remove the brackets of an IPv6 address, which sockets do not accept."""
    host, _, port = address.rpartition(":")
    return host.removeprefix("[").removesuffix("]"), int(port)


def _has_port(address: str) -> bool:
    port = address.rpartition(":")[2]
    return port.isdecimal() and int(port) <= _LAST_PORT

"""`swarmd check`: checks that this machine can be a node, one line per requirement. Changes nothing."""

import asyncio
import contextlib
import errno
import http.client
import shutil
import socket
import ssl
from collections.abc import Iterator, Sequence
from email.utils import parsedate_to_datetime
from ipaddress import IPv4Network
from typing import Any

from msgspec import Struct

from orchestrator import clock
from orchestrator.admin import units
from orchestrator.admin.commands import run
from orchestrator.admin.engine import info, uses_socket_activation
from orchestrator.config import Config
from orchestrator.executor.task_files import MEMORY_FILE_SYSTEMS, file_system_of
from orchestrator.model.errors import ClusterError
from orchestrator.model.gossip import GOSSIP_PORT
from orchestrator.model.network import DEFAULT_DATA_PATH_PORT
from orchestrator.model.node import MANAGEMENT_PORT
from orchestrator.network.host_subnets import host_subnets
from orchestrator.network.kernel_features import FEATURES, find_missing
from orchestrator.preflight import check_machine
from orchestrator.raft.node import RAFT_PORT

OK, NOTE, MISSING = "ok", "note", "MISSING"

CONNECT_TIMEOUT_S = 3.0
MAX_CLOCK_SKEW_S = 30.0
"""Certificates are backdated, which tolerates some skew."""
MIN_FREE_BYTES = 1 << 30
DEFAULT_POOL = IPv4Network("10.0.0.0/8")
PORTS = ((MANAGEMENT_PORT, "tcp"), (RAFT_PORT, "tcp"), (GOSSIP_PORT, "udp"), (DEFAULT_DATA_PATH_PORT, "udp"))
_MIB = 1 << 20
_LAST_PORT = 65535


class Finding(Struct, frozen=True):
    """The result of checking one requirement."""

    status: str
    name: str
    message: str

    @property
    def has_failed(self) -> bool:
        """Whether the requirement is not met."""
        return self.status == MISSING

    @property
    def line(self) -> str:
        """The finding as the command prints it."""
        return f"{self.status:<9}{self.name:<11}{self.message}"


def run_checks(config: Config, managers: Sequence[str] = ()) -> list[Finding]:
    """Check this machine and its connections to the given managers. Raises `FailedPrecondition`."""
    engine = info((config.engine_socket, *config.api_sockets))
    swarmd_info = info((config.run_directory / "api.sock",))
    found = [*_programs(), *_kernel(), engine_finding(engine), *_memory(config), *_disk(config), *_clock()]
    found += [] if swarmd_info else [*_ports(), *_networks()]
    known = [each["Addr"] for each in (swarmd_info.get("Swarm") or {}).get("RemoteManagers") or ()]
    found += [finding for address in (*known, *managers) for finding in _manager(address)]
    prefix = "WARNING: swarmd: "
    warnings = [
        message.removeprefix(prefix) for message in swarmd_info.get("Warnings") or () if message.startswith(prefix)
    ]
    return [*found, *(Finding(NOTE, "swarmd", message) for message in warnings)]


def _programs() -> Iterator[Finding]:
    try:
        check_machine()
    except ClusterError as error:
        yield Finding(MISSING, "programs", str(error))
    else:
        yield Finding(OK, "programs", "nft")
    if shutil.which("haproxy") is None:
        yield Finding(NOTE, "haproxy", "only services with the label swarm.ingress=http need it: install haproxy")
    else:
        yield Finding(OK, "haproxy", "for the HTTP ingress")


def _kernel() -> Iterator[Finding]:
    missing = asyncio.run(find_missing(FEATURES))
    for feature in FEATURES:
        if feature in missing:
            yield Finding(NOTE if feature.fallback else MISSING, feature.name, missing[feature])
        else:
            yield Finding(OK, feature.name, "supported by the kernel")


def engine_finding(engine: dict[str, Any]) -> Finding:
    """Check whether `swarmd` can run in front of the engine with this `docker info`."""
    if not engine:
        return Finding(MISSING, "engine", "Docker Engine is not responding: run systemctl start docker")
    if not units.are_installed():
        if (engine.get("Swarm") or {}).get("LocalNodeState", "inactive") != "inactive":
            return Finding(MISSING, "engine", "this machine is in a Docker swarm: run docker swarm leave")
        with contextlib.suppress(OSError):
            if not uses_socket_activation():
                message = "dockerd must get its socket from systemd: start it with --host fd:// and no other hosts"
                return Finding(MISSING, "engine", message)
    if str((engine.get("FirewallBackend") or {}).get("Driver")).startswith("nftables"):
        message = "Docker's nftables backend ignores DOCKER-USER, so it may block published ports: use iptables"
        return Finding(NOTE, "engine", message)
    return Finding(OK, "engine", f"Docker {engine.get('ServerVersion', '')}")


def _memory(config: Config) -> Iterator[Finding]:
    path = config.run_directory.parent
    if file_system_of(path) in MEMORY_FILE_SYSTEMS:
        yield Finding(OK, "secrets", f"{path} is in memory")
    else:
        yield Finding(MISSING, "secrets", f"{path} must be in memory to keep secrets off the disk: mount a tmpfs there")


def _disk(config: Config) -> Iterator[Finding]:
    path = next(path for path in (config.state_directory, *config.state_directory.parents) if path.exists())
    free = shutil.disk_usage(path).free
    status = OK if free >= MIN_FREE_BYTES else MISSING
    message = "" if status == OK else f": {MIN_FREE_BYTES // _MIB} MiB are required"
    yield Finding(status, "disk", f"{free // _MIB} MiB are free for {config.state_directory}{message}")


def _clock() -> Iterator[Finding]:
    with contextlib.suppress(OSError):
        if run(["timedatectl", "show", "--property=NTPSynchronized", "--value"]).strip() == "yes":
            yield Finding(OK, "clock", "synchronized")
            return
    yield Finding(NOTE, "clock", "not reported as synchronized: install systemd-timesyncd or chrony")


def _ports() -> Iterator[Finding]:
    for port, protocol in PORTS:
        kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
        with socket.socket(socket.AF_INET, kind) as attempt:
            attempt.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, int(protocol == "tcp"))
            try:
                attempt.bind(("0.0.0.0", port))
            except OSError as error:
                reason = "another program is using it (ss -lnp)" if error.errno == errno.EADDRINUSE else str(error)
                yield Finding(MISSING, "port", f"{port}/{protocol} must be free: {reason}")
            else:
                yield Finding(OK, "port", f"{port}/{protocol} is free")


def _networks() -> Iterator[Finding]:
    for subnet, interface in host_subnets().items():
        if DEFAULT_POOL.subnet_of(IPv4Network(subnet)):
            message = (
                f"{interface} is on {subnet}, which covers the whole overlay address pool: pass another pool to "
                "docker swarm "
            )
            yield Finding(MISSING, "networks", f"{message}init --default-addr-pool")
            return
    yield Finding(OK, "networks", f"overlay networks can use {DEFAULT_POOL}")


def _manager(address: str) -> Iterator[Finding]:
    host, _, port = address.partition(":")
    port = port or str(MANAGEMENT_PORT)
    if not (host and port.isdecimal() and int(port) <= _LAST_PORT):
        yield Finding(MISSING, "manager", f"{address} is not a valid address: use one such as 192.168.7.1")
        return
    management = int(port)
    try:
        skew = _clock_skew(host, management)
    except socket.gaierror as error:
        yield Finding(MISSING, "manager", f"cannot resolve {host}: pass the address of a manager: {error.strerror}")
        return
    except (OSError, http.client.HTTPException) as error:
        message = f"{host} cannot be reached: it must be a manager, with {management}/tcp open"
        yield Finding(MISSING, "manager", f"{message}: {getattr(error, 'strerror', None) or error}")
        return
    if abs(skew) > MAX_CLOCK_SKEW_S:
        yield Finding(
            MISSING,
            "manager",
            f"the clock of {host} differs by {skew:.0f} s: synchronize both with the same time servers",
        )
    else:
        yield Finding(OK, "manager", f"{host} is reachable, and the clocks agree")
    try:
        socket.create_connection((host, RAFT_PORT), CONNECT_TIMEOUT_S).close()
    except OSError as error:
        yield Finding(NOTE, "manager", f"to be a manager as well, this machine must reach {host}:{RAFT_PORT}: {error}")


def _clock_skew(host: str, port: int) -> float:
    # Only the Date header is used, so the certificate need not be verified.
    connection = http.client.HTTPSConnection(
        host, port, timeout=CONNECT_TIMEOUT_S, context=ssl._create_unverified_context()
    )
    with contextlib.closing(connection):
        connection.request("GET", "/ca")
        date = connection.getresponse().getheader("Date", "")
    try:
        return parsedate_to_datetime(date).timestamp() - clock.now()
    except ValueError:
        raise OSError("the server at that address is not a manager") from None

"""Finds out whether a caller is a known proxy, and reads its configuration and its account of failed requests."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from pytest_swarm.analysis.causes.proxies import VARNISH, Proxy, recognise, version_of
from pytest_swarm.analysis.causes.upstream_errors import UpstreamError, upstream_errors, varnish_lines
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers import proxy_files
from pytest_swarm.measure.observers.service_inspection import container_of, pid_of
from pytest_swarm.measure.observers.watched_services import WatchedService

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster

_VARNISHLOG = ("timeout", "5", "varnishlog", "-d", "-b", "-g", "raw", "-i", "FetchError,Timestamp")


@dataclasses.dataclass(frozen=True)
class ProxyProcess:
    """A task's known proxy, or else its main process."""

    program: str = ""
    version: tuple[int, ...] = ()
    """Known only for nginx."""
    argv: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    config: str = dataclasses.field(default="", repr=False)


@dataclasses.dataclass(frozen=True)
class Caller:
    proxy: Proxy | None
    version: tuple[int, ...]
    config: str = dataclasses.field(repr=False)
    errors: Sequence[UpstreamError] = dataclasses.field(repr=False)


def inspect_caller(swarm: Swarm, caller: WatchedService, banners: Sequence[str]) -> Caller:
    """Return a caller's proxy, configuration and upstream errors. `banners` are its Server and Via headers."""
    process = _read_process(swarm, caller)
    image = caller.service.deployment.image
    # Services may share an image, so its name counts only if the process is unknown.
    proxy = recognise("" if process.program else image, [process.program, *banners])
    log = _varnish_log(swarm, caller, process.argv) if proxy is VARNISH else caller.log
    return Caller(proxy, version_of(image), process.config, list(upstream_errors(log)))


def read_proxy(cluster: Cluster, task: ApiObject) -> ProxyProcess:
    """Read a task's proxy process and its configuration on the node. Raises the errors of `inspection_errors`."""
    source = Path(proxy_files.__file__).read_text("utf-8")
    output = cluster.node_of(task).run_command(["python3", "-ISc", source, str(pid_of(task))])
    return msgspec.json.decode(output, type=ProxyProcess)


def _read_process(swarm: Swarm, caller: WatchedService) -> ProxyProcess:
    tasks = caller.running
    if tasks and has_local_network(swarm):
        with caller.unobserved.recording("configuration"):
            return read_proxy(swarm, tasks[0])
    return ProxyProcess()


def _varnish_log(swarm: Swarm, caller: WatchedService, argv: Sequence[str]) -> list[tuple[float, str]]:
    """Varnish logs to shared memory, which its own tool reads."""
    if not has_local_network(swarm):
        return []
    instance = next((pair for pair in itertools.pairwise(argv) if pair[0] == "-n"), ())
    lines: list[tuple[float, str]] = []
    for task in caller.running:
        with caller.unobserved.recording("log"):
            api = swarm.node_of(task).client.api
            output = api.exec_start(api.exec_create(container_of(task), [*_VARNISHLOG, *instance])["Id"])
            lines += varnish_lines(output.decode(errors="replace"))
    return sorted(lines)

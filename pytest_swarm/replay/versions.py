"""A running version of the application: where it accepts requests, and what it logs."""

from __future__ import annotations

import contextlib
import dataclasses
import ssl
import time
from collections.abc import Callable, Sequence

from pytest_swarm.cluster.conditions import is_running
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.service import Service
from pytest_swarm.cluster.submission import api_errors
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.proxy_route import DISCOVERY_SECONDS, NO_ROUTE
from pytest_swarm.load.settings import LoadSettings
from pytest_swarm.observers.task_output import read_lines
from pytest_swarm.replay.messages import Request, Response
from pytest_swarm.replay.transport import Upstream, send
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

_PROBES = 3
_POLL_SECONDS = 0.25
_MAX_LOG_LINES = 5000
_LOG_READ_SECONDS = 10.0
_LOG_DELAY_SECONDS = 0.2  # a server may log a failure just after its response


@dataclasses.dataclass(frozen=True)
class LogLine:
    time: float
    text: str
    redact: Callable[[str], str] = dataclasses.field(repr=False)


@dataclasses.dataclass(frozen=True, eq=False)
class Version:
    """`name` is the image. `log` returns the lines since a Unix time."""

    name: str
    upstream: Upstream
    log: Callable[[float], Sequence[LogLine]] = lambda _: ()

    def send(self, request: Request) -> Response:
        return send(self.upstream, request)


def wait_until_serving(
    version: Version, probe: Request, status: int, check: Callable[[], object] = lambda: None
) -> None:
    """Wait until `probe`, for which the old version returns `status`, reaches the application several times in a row.

    A server may listen before it can respond, and a proxy needs time to notice new and stopped tasks. After the
    timeout, a replay reports the failure route by route. `check` may raise to end the wait.
    """

    def has_route() -> Done[None] | NotYet:
        check()
        statuses = (version.send(probe).status for _ in range(_PROBES))
        return Done(None) if all(each == status or each not in (0, *NO_ROUTE) for each in statuses) else NotYet("none")

    with contextlib.suppress(DeadlineExceeded):
        wait_until(has_route, what="a route", timeout=DISCOVERY_SECONDS, interval=_POLL_SECONDS)


def upstream_at(host: str, port: int, workload: LoadSettings) -> Upstream:
    """Return the upstream with the workload's TLS settings."""
    request = workload.request
    if request.scheme != "https":
        return Upstream(host, port)
    context = ssl.create_default_context(cadata=request.cacert or None)
    if not request.is_verified:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return Upstream(host, port, context, request.server_name)


def public_origin(workload: LoadSettings, port: int) -> str:
    """Return the origin that the application expects. Without a URL, that is the one of `docker compose up`."""
    return f"{workload.scheme}://{workload.request.host_header or f'localhost:{port}'}"


def stack_version(
    swarm: Swarm, name: str, entrance: Service, services: Sequence[Service], workload: LoadSettings
) -> Version:
    """Return whatever the stack's own tasks run now. A host-mode port is open only on a node with a task."""
    nodes = [swarm.node_of(task) for task in entrance.tasks() if is_running(task)]
    is_anywhere = entrance.deployment.publish_mode != "host" or not nodes
    address = (swarm.nodes if is_anywhere else nodes)[0].address
    upstream = upstream_at(address, workload.port or entrance.published_ports[0], workload)
    return Version(name, upstream, lambda since: read_logs(swarm, [each.id for each in services], since))


def read_logs(swarm: Swarm, service_ids: Sequence[str], since: float) -> list[LogLine]:
    """Return what these services have logged since a Unix time. A log that cannot be read is left out."""
    time.sleep(_LOG_DELAY_SECONDS)
    lines = []
    for service_id in service_ids:
        with contextlib.suppress(*api_errors()):
            redact = OutputFilter(swarm.api.inspect_service(service_id)["Spec"], swarm.confidential)
            log = read_lines(swarm.api, f"services/{service_id}", _MAX_LOG_LINES, _LOG_READ_SECONDS, since)
            lines += [LogLine(*each, redact) for each in log]
    return lines

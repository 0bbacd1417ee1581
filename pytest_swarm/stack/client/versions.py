"""A running version of the application: where it accepts requests, and whether it responds yet."""

from __future__ import annotations

import contextlib
import dataclasses
import math
import ssl
import time
from collections.abc import Callable
from http import HTTPStatus

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.load.proxy_route import DISCOVERY_SECONDS, NO_ROUTE
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.client.messages import Request, Response
from pytest_swarm.stack.client.transport import Upstream, send

START_SECONDS = 120.0
JOB_SECONDS = 2.0
LOG_DELAY_SECONDS = 0.2
"""A server may log a failure just after its response."""
_PROBES = 3
_ROUTES_SECONDS = 3.0
_POLL_SECONDS = 0.1


class CopyFailed(ExpectedError):
    """A copy did not start. `has_exited` means that the application ended by itself, and the message quotes its log."""

    def __init__(self, message: str, *, has_exited: bool = False, crashed: str = "") -> None:
        super().__init__(message)
        self.has_exited = has_exited
        self.crashed = crashed
        """The full name of the service whose copy has exited with an error status, if that is known."""


@dataclasses.dataclass(frozen=True)
class ServiceLine:
    time: float
    text: str
    redact: Callable[[str], str] = dataclasses.field(repr=False)
    service: str = ""
    is_new: bool | None = None
    """None for a service that the release does not change."""


@dataclasses.dataclass(frozen=True, eq=False)
class Version:
    """`name` is the image."""

    name: str
    upstream: Upstream

    def send(self, request: Request) -> Response:
        return send(self.upstream, request)


@dataclasses.dataclass(frozen=True)
class Probe:
    """A harmless request, and its status on the old version."""

    request: Request
    status: int = HTTPStatus.NOT_FOUND

    @classmethod
    def of_origin(cls, origin: str, path: str = "/") -> Probe:
        return cls(Request("GET", path, headers=(("Host", origin.partition("://")[2]),)))


def wait_until_serving(
    version: Version,
    probe: Probe,
    check: Callable[[], object] = lambda: None,
    has_forwarded: Callable[[], bool] = lambda: True,
    limit_factor: float = 1.0,
) -> None:
    """Wait until the probe reaches the application several times in a row.

    A server may listen before it can respond, and a proxy needs time to notice new and stopped tasks. After the
    timeout, a replay reports the failure route by route. `check` may raise to end the wait.

    A proxy such as Traefik listens before it has read its routes, and meanwhile returns 404 by itself. So until it
    `has_forwarded` a request, an expected 404 counts only after some seconds: it may never have a route for the probe.
    """
    doubted_until = math.inf

    def has_route() -> Done[None] | NotYet:
        nonlocal doubted_until
        check()
        for _ in range(_PROBES):
            status = version.send(probe.request).status
            is_routed = status not in (0, *NO_ROUTE)
            if not is_routed and status != probe.status:
                return NotYet("none")
        doubted_until = min(doubted_until, time.monotonic() + _ROUTES_SECONDS * limit_factor)
        return Done(None) if is_routed or has_forwarded() or time.monotonic() > doubted_until else NotYet("none")

    with contextlib.suppress(DeadlineExceeded):
        wait_until(has_route, what="a route", timeout=DISCOVERY_SECONDS, interval=_POLL_SECONDS)


def upstream_at(host: str, port: int, workload: LoadSettings) -> Upstream:
    """Return the upstream with the workload's TLS settings."""
    request = workload.request
    if request.scheme != "https":
        return Upstream(host, port)
    context = ssl.create_default_context(cadata=request.cacert or None)
    if not request.is_verified:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return Upstream(host, port, context, request.server_name)


def public_origin(workload: LoadSettings, port: int) -> str:
    """Return the origin that the application expects. Without a URL, that is the one of `docker compose up`."""
    return f"{workload.scheme}://{workload.request.host_header or f'localhost:{port}'}"

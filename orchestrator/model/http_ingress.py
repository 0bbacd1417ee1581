"""Parses the service labels that select and configure the HTTP ingress for published ports.

`swarm.ingress` applies to all ports of the service, `swarm.ingress.8080` to one.
"""

from collections.abc import Sequence

from msgspec import Struct, field

from orchestrator.model.errors import InvalidArgument
from orchestrator.model.labels import Labels
from orchestrator.model.service import PortConfig, PublishMode
from orchestrator.model.zero_loss import parse_duration

LABEL = "swarm.ingress"
QUEUE_TIMEOUT_LABEL = "swarm.ingress.hold"
RETRY_LABEL = "swarm.ingress.retry"
REUSE_LABEL = "swarm.ingress.reuse"
DEFAULT_QUEUE_TIMEOUT_S = 30.0
MAX_QUEUE_TIMEOUT_S = 60.0
_INGRESS_TYPES = ("http", "mesh")
_SAFE = "safe"


class HttpPort(Struct, frozen=True):
    """A published port that is served by the HTTP ingress."""

    published_port: int
    queue_timeout: float = field(default=DEFAULT_QUEUE_TIMEOUT_S, name="hold")
    """How many seconds a request may be queued while no task is available."""
    retry_safe_methods: bool = field(default=False, name="retries_safe")
    """Whether a request with a safe method is retried if its task dies."""
    keep_alive_safe_methods: bool = field(default=False, name="reuses_safe")
    """Whether requests with a safe method reuse keep-alive connections to the tasks."""


def http_ports(labels: Labels, ports: Sequence[PortConfig]) -> tuple[HttpPort, ...]:
    """The ports that the labels assign to the HTTP ingress, in the order of `ports`.

    Raises `InvalidArgument` for a malformed label.
    """
    given = {name: value for name, value in labels if name == LABEL or name.startswith(f"{LABEL}.")}
    queue_timeout = _queue_timeout(given.pop(QUEUE_TIMEOUT_LABEL, ""))
    retry_safe_methods, keep_alive_safe_methods = (
        _is_set_to_safe(name, given.pop(name, "")) for name in (RETRY_LABEL, REUSE_LABEL)
    )
    for name, value in given.items():
        if value not in _INGRESS_TYPES:
            raise InvalidArgument(f'invalid label {name}={value}: use "http" or "mesh"')
        if name != LABEL and not name.removeprefix(f"{LABEL}.").isdecimal():
            known = f"{LABEL}, {QUEUE_TIMEOUT_LABEL}, {RETRY_LABEL}, {REUSE_LABEL} or {LABEL}.<published port>"
            raise InvalidArgument(f"invalid label {name}: use {known}")
    return tuple(
        HttpPort(port.published_port, queue_timeout, retry_safe_methods, keep_alive_safe_methods)
        for port in ports
        if port.protocol == "tcp" and port.publish_mode is PublishMode.INGRESS and port.published_port
        if given.get(f"{LABEL}.{port.published_port}", given.get(LABEL)) == "http"
    )


def _is_set_to_safe(name: str, value: str) -> bool:
    if value not in ("", _SAFE):
        raise InvalidArgument(f'invalid label {name}={value}: use "{_SAFE}", or remove the label')
    return value == _SAFE


def _queue_timeout(text: str) -> float:
    queue_timeout = parse_duration(text) if text else DEFAULT_QUEUE_TIMEOUT_S
    if not 0 < queue_timeout <= MAX_QUEUE_TIMEOUT_S:
        raise InvalidArgument(f"invalid label {QUEUE_TIMEOUT_LABEL}={text}: it must be more than 0s and at most 60s")
    return queue_timeout

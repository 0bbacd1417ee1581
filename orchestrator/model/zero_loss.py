"""The safeguards against lost requests, which a service's labels can disable.

Each prevents one way to lose requests during a rolling update. Disable one to measure what it prevents.
"""

import durationpy
from msgspec import Struct

from orchestrator.model.errors import InvalidArgument
from orchestrator.model.labels import Labels

DEFAULT_DRAIN_TIMEOUT_S = 60.0
DEFAULT_DRAIN_IDLE_TIMEOUT_S = 5.0
DEFAULT_READINESS_TIMEOUT_S = 120.0
DEFAULT_DEREGISTRATION_DELAY_S = 1.0


class ZeroLossSettings(Struct, frozen=True):
    """The safeguards of a service. All are on by default."""

    readiness: bool = True
    """`swarm.readiness`: a task receives requests only once it accepts connections or is healthy."""
    withdraw: bool = True
    """`swarm.withdraw`: a task stops only after every ready node has removed it from its load balancers."""
    drain: bool = True
    """`swarm.drain`: a withdrawn task stops only when its connections are closed."""
    drain_timeout: float = DEFAULT_DRAIN_TIMEOUT_S
    """`swarm.drain-timeout`: seconds after which open connections no longer keep a task running."""
    readiness_timeout: float = DEFAULT_READINESS_TIMEOUT_S
    """`swarm.readiness-timeout`: how many seconds a started task may take to accept connections. The task then reports
    what it is waiting for, and its update pauses or rolls back."""
    drain_idle_timeout: float = DEFAULT_DRAIN_IDLE_TIMEOUT_S
    """`swarm.drain-idle`: idle seconds after a response, after which a connection no longer keeps a task running."""
    early_start: bool = True
    """`swarm.early-start`: a stop-first update may start a task while the old one is only waiting for its clients."""
    host_port_deregistration_delay: float = DEFAULT_DEREGISTRATION_DELAY_S
    """`swarm.host-port-notice`: seconds that an external load balancer gets to stop routing to a host-mode port."""

    @property
    def clients_retry(self) -> bool:
        """Whether the service's clients retry a request whose connection was closed without a response."""
        return not self.drain_idle_timeout


class DrainReport(Struct, frozen=True):
    """How many of a task's connections got `Connection: close`, and how many were still open when its drain ended."""

    announced: int = 0
    busy: int = 0
    idle: int = 0

    @property
    def clauses(self) -> list[str]:
        """What the task's status message says of the drain. The plugin reads it."""
        counts = {
            f"announced the close of {self.announced}": self.announced,
            f"stopped waiting for {self.busy} busy": self.busy,
            f"stopped waiting for {self.idle} idle": self.idle,
        }
        return [f"{text} connection{'s' if count > 1 else ''}" for text, count in counts.items() if count]


def parse_duration(text: str) -> float:
    """Parse a Go-style duration such as "1m30s" or "500ms" into seconds.

    Raises `InvalidArgument` if the text is malformed.
    """
    try:
        seconds = float(durationpy.from_str(text).total_seconds())
    except durationpy.DurationError:
        seconds = -1.0
    if seconds < 0:
        raise InvalidArgument(f'invalid duration "{text}": use a value such as 500ms, 30s or 1m30s')
    return seconds


def _is_on(labels: dict[str, str], name: str) -> bool:
    value = labels.get(name, "on")
    if value not in ("on", "off"):
        raise InvalidArgument(f'invalid label {name}={value}: use "on" or "off"')
    return value == "on"


def _seconds(labels: dict[str, str], name: str, default: float) -> float:
    return parse_duration(labels[name]) if name in labels else default


def zero_loss_settings(labels: Labels) -> ZeroLossSettings:
    """The safeguards that a service's labels configure. Raises `InvalidArgument` for a malformed value."""
    given = dict(labels)
    return ZeroLossSettings(
        readiness=_is_on(given, "swarm.readiness"),
        withdraw=_is_on(given, "swarm.withdraw"),
        drain=_is_on(given, "swarm.drain"),
        drain_timeout=_seconds(given, "swarm.drain-timeout", DEFAULT_DRAIN_TIMEOUT_S),
        readiness_timeout=_seconds(given, "swarm.readiness-timeout", DEFAULT_READINESS_TIMEOUT_S),
        drain_idle_timeout=_seconds(given, "swarm.drain-idle", DEFAULT_DRAIN_IDLE_TIMEOUT_S),
        early_start=_is_on(given, "swarm.early-start"),
        host_port_deregistration_delay=_seconds(given, "swarm.host-port-notice", DEFAULT_DEREGISTRATION_DELAY_S),
    )

"""An update and its disturbances. Each default is the plainest choice, towards which a plan is shrunk. Pure."""

from __future__ import annotations

import dataclasses
import enum
from typing import Literal

MAX_STEPS = 4

Moment = Literal["submitted", "starting", "between-batches", "monitoring"]


class VersionKind(enum.StrEnum):
    """How the tasks of a version behave."""

    HEALTHY = "healthy"
    SLOW = "slow"
    """Takes long to get ready, but less than the readiness timeout."""
    LATE = "late"
    """Listens only after the readiness timeout."""
    MISSING = "missing"
    """Its image does not exist."""
    NEVER_HEALTHY = "never-healthy"
    NEVER_LISTENS = "never-listens"
    CRASHES_SOON = "crashes-soon"
    """Serves for about three seconds."""
    CRASHES_LATER = "crashes-later"
    """Serves for about twelve seconds."""

    @property
    def works(self) -> bool:
        """Whether an update to it must succeed."""
        return self in (VersionKind.HEALTHY, VersionKind.SLOW)


class StepKind(enum.StrEnum):
    """What a step does: a change of the service, a change of a node, or a fault."""

    LABEL = "label"
    SCALE = "scale"
    REDEPLOY = "redeploy"
    """Sends the same specification again."""
    FORCE = "force"
    POLICY = "policy"
    CONSTRAIN = "constrain"
    """Keeps the service off a node."""
    UPDATE = "update"
    ROLLBACK = "rollback"

    DRAIN = "drain"
    CORDON = "cordon"
    """Gives a node the availability `pause`."""
    DEMOTE_LEADER = "demote-leader"
    REBOOT = "reboot"
    """Shuts a node down gracefully."""

    KILL = "kill"
    KILL_SWARMD = "kill-swarmd"
    KILL_ENGINE = "kill-engine"
    KILL_TASK = "kill-task"
    RESTART = "restart"
    """Kills a task of any service of the stack."""
    FAIL_HEALTHCHECK = "fail-healthcheck"
    ISOLATE = "isolate"
    LOSE_QUORUM = "lose-quorum"
    DROP = "drop"
    """Loses some of the packets between the nodes."""
    SLOW_PULL = "slow-pull"
    SLOW_NETWORK = "slow-network"
    """Delays the changes of a node's load balancers."""
    LONG_CONNECTIONS = "long-connections"
    """Clients keep their connections to a withdrawn task."""


class StepTarget(enum.StrEnum):
    """The node or the task of a step. It is chosen when the step begins, because a seed does not fix the placement."""

    NEWEST_TASK = "newest-task"
    OLDEST_TASK = "oldest-task"
    WORKER = "worker"
    FOLLOWER = "follower"
    LEADER = "leader"


@dataclasses.dataclass(frozen=True)
class PlannedPolicy:
    """The settings of an update or of a rollback, with the names and the defaults of `deploy`. Times are seconds."""

    order: Literal["stop-first", "start-first"] = "stop-first"
    parallelism: int = 1
    delay: float = 0
    monitor: float = 5
    failure_action: Literal["pause", "continue", "rollback"] = "pause"
    max_failure_ratio: float = 0


@dataclasses.dataclass(frozen=True)
class PlannedStep:
    """One disturbance. It does not wait for its effect, so it may overlap the next. Each kind reads its own fields."""

    kind: StepKind
    after: float = 0
    """The seconds since the previous step began, or since the plan's moment."""
    seconds: float = 1
    """How long a fault or a change of a node lasts."""
    target: StepTarget = StepTarget.NEWEST_TASK
    replicas: int = 3
    version: VersionKind = VersionKind.HEALTHY
    policy: PlannedPolicy = PlannedPolicy()


@dataclasses.dataclass(frozen=True)
class UpdatePlan:
    """A healthy service is updated to `version`, and the steps begin at `moment`, or when the update has ended."""

    version: VersionKind = VersionKind.HEALTHY
    replicas: int | None = 2
    """None for a global service."""
    update: PlannedPolicy = PlannedPolicy()
    rollback: PlannedPolicy = PlannedPolicy()
    has_volume: bool = False
    one_per_node: bool = False
    moment: Moment = "submitted"
    steps: tuple[PlannedStep, ...] = ()


def as_code(value: object) -> str:
    """Return the Python expression of a plan or of a part of it, without the defaults."""
    if isinstance(value, UpdatePlan | PlannedPolicy | PlannedStep):
        fields = [field for field in dataclasses.fields(value) if getattr(value, field.name) != field.default]
        arguments = (f"{field.name}={as_code(getattr(value, field.name))}" for field in fields)
        return f"{type(value).__name__}({', '.join(arguments)})"
    if isinstance(value, tuple):
        return f"({', '.join(map(as_code, value))},)"
    if isinstance(value, enum.Enum):
        return f"{type(value).__name__}.{value.name}"
    return repr(value)

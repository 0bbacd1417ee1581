"""A service's desired state: what to run, how many, where, and how to update it.

The container spec is in `container.py`. Durations are seconds (float), memory is bytes, CPU is nano-CPUs (1e9 = one
core), as in Docker's objects. Optional sections are None if the user omitted them, so the API returns exactly what it
received.
"""

from collections import Counter
from collections.abc import Iterable
from enum import StrEnum

from msgspec import Struct, field

from orchestrator.model.container import ContainerSpec, DNSConfig
from orchestrator.model.labels import Labels
from orchestrator.model.replacing import replace

DEFAULT_RESTART_DELAY_S = 5.0
DEFAULT_MONITOR_S = 5.0
"""swarmkit `api/defaults/service.go`."""


class ServiceMode(StrEnum):
    """How the number of tasks is determined."""

    REPLICATED = "replicated"
    GLOBAL = "global"
    REPLICATED_JOB = "replicated-job"
    GLOBAL_JOB = "global-job"


class RestartCondition(StrEnum):
    """When a terminated task is replaced."""

    NONE = "none"
    ON_FAILURE = "on-failure"
    ANY = "any"


class FailureAction(StrEnum):
    """What an update does when too many of its tasks fail."""

    PAUSE = "pause"
    CONTINUE = "continue"
    ROLLBACK = "rollback"


class UpdateOrder(StrEnum):
    """Whether an update stops the old task or starts the new task first."""

    STOP_FIRST = "stop-first"
    START_FIRST = "start-first"


class UpdateState(StrEnum):
    """The state of an update, with Docker's names."""

    UPDATING = "updating"
    PAUSED = "paused"
    COMPLETED = "completed"
    ROLLBACK_STARTED = "rollback_started"
    ROLLBACK_PAUSED = "rollback_paused"
    ROLLBACK_COMPLETED = "rollback_completed"

    @property
    def is_active(self) -> bool:
        """Whether tasks are still being replaced."""
        return self in (UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED)

    @property
    def is_paused(self) -> bool:
        """Whether the update is paused after a failure, until the user intervenes."""
        return self in (UpdateState.PAUSED, UpdateState.ROLLBACK_PAUSED)

    @property
    def is_unfinished(self) -> bool:
        return self.is_active or self.is_paused

    @property
    def is_rollback(self) -> bool:
        return self in (UpdateState.ROLLBACK_STARTED, UpdateState.ROLLBACK_PAUSED, UpdateState.ROLLBACK_COMPLETED)


class EndpointMode(StrEnum):
    """How clients reach a service by name."""

    VIP = "vip"
    DNSRR = "dnsrr"


class PublishMode(StrEnum):
    """Where a published port listens: on every node, or only where a task runs."""

    INGRESS = "ingress"
    HOST = "host"


class PortConfig(Struct, frozen=True):
    """A published port. In ingress mode, `published_port` 0 requests a dynamic port from 30000-32767."""

    target_port: int
    published_port: int = 0
    protocol: str = "tcp"
    publish_mode: PublishMode = PublishMode.INGRESS
    name: str = ""

    @property
    def key(self) -> str:
        """The port and protocol, which two services cannot share: "80/tcp"."""
        return f"{self.published_port}/{self.protocol}"


class EndpointSpec(Struct, frozen=True):
    """A service's endpoint mode and published ports."""

    mode: EndpointMode = EndpointMode.VIP
    ports: tuple[PortConfig, ...] = ()


def sum_by_kind(amounts: Iterable[tuple[str, int]]) -> tuple[tuple[str, int], ...]:
    """Sum the amounts of each kind of generic resource."""
    totals: Counter[str] = Counter()
    for kind, amount in amounts:
        totals[kind] += amount
    return tuple(sorted(totals.items()))


class Resources(Struct, frozen=True):
    """Amounts of node resources. `generic` has (kind, count) of resources that the engine does not manage."""

    nano_cpus: int = 0
    memory_bytes: int = 0
    pids: int = 0
    generic: tuple[tuple[str, int], ...] = ()
    named: tuple[tuple[str, str], ...] = ()
    """(kind, name) of named generic resources, such as specific GPUs. No node satisfies a reservation for one, because
    the scheduler allocates only by count, as swarmkit's does."""

    def generic_count(self, kind: str) -> int:
        """The number of generic resources of this kind, both discrete and named."""
        return dict(self.generic).get(kind, 0) + sum(kind == named_kind for named_kind, _ in self.named)


class RestartPolicy(Struct, frozen=True):
    """When and how often a terminated task is replaced. Defaults are swarm mode's."""

    condition: RestartCondition = RestartCondition.ANY
    delay: float | None = None
    """Seconds before the next attempt; None = swarm mode's `DEFAULT_RESTART_DELAY_S`."""
    max_attempts: int = 0
    """0 = no limit."""
    window: float | None = None
    """The window in which attempts are counted, in seconds; 0 and None = unbounded."""

    @property
    def effective_delay(self) -> float:
        """The effective delay: swarm mode's default unless the user set one."""
        return DEFAULT_RESTART_DELAY_S if self.delay is None else self.delay


class Placement(Struct, frozen=True):
    """Where tasks may run."""

    constraints: tuple[str, ...] = ()
    """Unparsed expressions such as "node.role==worker"; `control/constraints.py` parses them."""
    spread: tuple[str, ...] = ()
    """`--placement-pref spread=` descriptors, outermost first."""
    max_replicas: int = 0
    platforms: tuple[tuple[str, str], ...] = ()
    """(architecture, os) pairs of the image, empty = any."""


class NetworkReference(Struct, frozen=True):
    """A network that a task attaches to."""

    network_id: str
    aliases: tuple[str, ...] = ()
    driver_options: Labels = ()


class LogDriver(Struct, frozen=True):
    """The engine's log driver for the container."""

    name: str = ""
    options: Labels = ()


class TaskSpec(Struct, frozen=True):
    """The template for all tasks of a service."""

    container: ContainerSpec
    limits: Resources | None = None
    reservations: Resources | None = None
    restart: RestartPolicy | None = None
    placement: Placement | None = None
    networks: tuple[NetworkReference, ...] = ()
    log_driver: LogDriver | None = None
    force_update: int = 0


class UpdateConfig(Struct, frozen=True):
    """The pace and failure handling of a rolling update. Defaults are swarm mode's."""

    parallelism: int = 1
    """Slots replaced at a time; 0 = all at once."""
    delay: float = 0.0
    failure_action: FailureAction = FailureAction.PAUSE
    monitor: float | None = None
    """For how many seconds after a task starts its failure counts against the update; None = `DEFAULT_MONITOR_S`."""
    max_failure_ratio: float = 0.0
    order: UpdateOrder = UpdateOrder.STOP_FIRST

    @property
    def effective_monitor(self) -> float:
        """The effective monitoring period: swarm mode's default unless the user set one."""
        return DEFAULT_MONITOR_S if self.monitor is None else self.monitor


class ServiceSpec(Struct, frozen=True):
    """The desired state of a service, set by the user."""

    name: str
    task: TaskSpec
    labels: Labels = ()
    mode: ServiceMode = ServiceMode.REPLICATED
    replicas: int | None = None
    """Replicated services only; None = 1."""
    max_concurrent: int | None = None
    """Jobs: how many tasks may run at a time."""
    total_completions: int | None = None
    """Replicated jobs: how many tasks must complete."""
    update: UpdateConfig | None = None
    rollback: UpdateConfig | None = None
    endpoint: EndpointSpec | None = None

    @property
    def is_job(self) -> bool:
        """Whether tasks run to completion instead of indefinitely."""
        return self.mode in (ServiceMode.REPLICATED_JOB, ServiceMode.GLOBAL_JOB)

    @property
    def desired_replicas(self) -> int:
        """The desired number of tasks of a replicated service."""
        return 1 if self.replicas is None else self.replicas

    @property
    def ports(self) -> tuple[PortConfig, ...]:
        """The published ports as requested, before allocation."""
        return self.endpoint.ports if self.endpoint else ()


class UpdateStatus(Struct, frozen=True):
    """The status of the current or most recent update."""

    state: UpdateState
    started_at: float
    completed_at: float | None = None
    message: str = ""
    failed_task_ids: tuple[str, ...] = ()
    """Tasks of this update that failed within `monitor`. They are replicated, so a new leader continues the count."""


class RollbackTarget(Struct, frozen=True):
    """A spec that an automatic rollback restores, with its `Service.spec_version`."""

    spec: ServiceSpec
    spec_version: int


class Service(Struct, frozen=True):
    """A service in the replicated state."""

    id: str
    spec: ServiceSpec
    spec_version: int
    """Identifies the task template. A changed template gets a new number; a rollback restores the old one."""
    previous_spec: ServiceSpec | None = None
    """What a user's rollback restores: the spec before the last change, unless that change was a redeploy."""
    previous_spec_version: int = 0
    update_status: UpdateStatus | None = None
    ports: tuple[PortConfig, ...] = ()
    """Published ports with the allocated numbers filled in."""
    virtual_ips: tuple[tuple[str, str], ...] = field(default=(), name="virtual_addresses")
    """(network id, "address/prefix length") per network in VIP mode."""
    job_iteration: int = 0
    """Jobs only: incremented by every update, each of which reruns the job."""
    job_executed_at: float = 0.0
    """Jobs only: when the current iteration began, in seconds since the epoch."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0
    """Incremented only by user changes, so that the cluster's own status writes never put an update out of sequence."""
    spec_before_redeploy: ServiceSpec | None = field(default=None, name="repeated_spec")
    """The spec before the last update, if that update redeployed the same version."""
    rollback_target: RollbackTarget | None = None
    """The version that served before the last update: see `state/unfinished_updates.py`."""

    @property
    def name(self) -> str:
        return self.spec.name

    @property
    def reserved_ports(self) -> list[PortConfig]:
        """The published ports that the spec requests explicitly, and those allocated for its dynamic ports.

        A spec reserves its ports as soon as it is committed; ports allocated for an earlier spec are not included.
        """
        dynamic_ports = [port for port in self.spec.ports if not port.published_port]
        allocated = [port for port in self.ports if replace(port, published_port=0) in dynamic_ports]
        return [port for port in (*self.spec.ports, *allocated) if port.published_port]

    @property
    def effective_update_config(self) -> UpdateConfig:
        """The config that governs the current update or rollback."""
        is_rollback = self.update_status is not None and self.update_status.state.is_rollback
        return update_config_or_default(self.spec.rollback if is_rollback else self.spec.update)

    @property
    def automatic_rollback(self) -> RollbackTarget | None:
        """What a failed update restores, if that is another version. Below level 4, it is the previous spec."""
        target = self.rollback_target
        if target is None and self.previous_spec is not None:
            target = RollbackTarget(self.previous_spec, self.previous_spec_version)
        return target if target is not None and target.spec_version != self.spec_version else None

    @property
    def last_spec(self) -> ServiceSpec | None:
        """The spec before the last update, even a no-op update: Docker's `PreviousSpec`."""
        return self.spec_before_redeploy or self.previous_spec


def update_config_or_default(config: UpdateConfig | None) -> UpdateConfig:
    """The effective config: swarm mode's defaults unless the user set one."""
    return config if config is not None else UpdateConfig()


def restart_policy_or_default(policy: RestartPolicy | None) -> RestartPolicy:
    """The effective policy: swarm mode's defaults unless the user set one."""
    return policy if policy is not None else RestartPolicy()


# Swarm mode's defaults for the fields that a service spec omits.
#
# The API returns them with `insertDefaults`. A template that sets them explicitly equals one that omits them.


def with_defaults(spec: ServiceSpec) -> ServiceSpec:
    """The spec with every section filled in."""
    task = spec.task
    container = task.container
    grace = container.effective_stop_grace_period
    restart = restart_policy_or_default(task.restart)
    update, rollback = update_config_or_default(spec.update), update_config_or_default(spec.rollback)
    return replace(
        spec,
        task=replace(
            task,
            container=replace(container, stop_grace_period=grace, dns=container.dns or DNSConfig()),
            limits=task.limits or Resources(),
            reservations=task.reservations or Resources(),
            restart=replace(restart, delay=restart.effective_delay),
            placement=task.placement or Placement(),
        ),
        update=replace(update, monitor=update.effective_monitor),
        rollback=replace(rollback, monitor=rollback.effective_monitor),
    )

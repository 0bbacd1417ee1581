"""A service's desired state: what to run, how many, where, and how to update it.

The container spec is in `container.py`. Durations are seconds (float), memory is bytes, CPU is nano-CPUs (1e9 = one
core), as in Docker's own objects. Optional sections are None when the user left them out, so the API returns exactly
what it was given.
"""

from collections import Counter
from collections.abc import Iterable
from enum import StrEnum

from msgspec import Struct

from orchestrator.model.container import ContainerSpec, DNSConfig
from orchestrator.model.labels import Labels
from orchestrator.model.replacing import replace

DEFAULT_RESTART_DELAY_S = 5.0
DEFAULT_MONITOR_S = 5.0
"""swarmkit `api/defaults/service.go`."""


class ServiceMode(StrEnum):
    """What decides the number of tasks."""

    REPLICATED = "replicated"
    GLOBAL = "global"
    REPLICATED_JOB = "replicated-job"
    GLOBAL_JOB = "global-job"


class RestartCondition(StrEnum):
    """When a task that ended is replaced."""

    NONE = "none"
    ON_FAILURE = "on-failure"
    ANY = "any"


class FailureAction(StrEnum):
    """What an update does when too many of its tasks fail."""

    PAUSE = "pause"
    CONTINUE = "continue"
    ROLLBACK = "rollback"


class UpdateOrder(StrEnum):
    """Which of a slot's two tasks goes first."""

    STOP_FIRST = "stop-first"
    START_FIRST = "start-first"


class UpdateState(StrEnum):
    """Progress of an update, by Docker's names."""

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
        """Whether it waits for the user after a failure."""
        return self in (UpdateState.PAUSED, UpdateState.ROLLBACK_PAUSED)


class EndpointMode(StrEnum):
    """How clients reach a service by name."""

    VIP = "vip"
    DNSRR = "dnsrr"


class PublishMode(StrEnum):
    """Where a published port listens: on every node, or only where a task runs."""

    INGRESS = "ingress"
    HOST = "host"


class PortConfig(Struct, frozen=True):
    """One published port; `published_port` 0 asks the allocator for one of 30000-32767 (ingress)."""

    target_port: int
    published_port: int = 0
    protocol: str = "tcp"
    publish_mode: PublishMode = PublishMode.INGRESS
    name: str = ""

    @property
    def key(self) -> str:
        """What two services cannot share: "80/tcp"."""
        return f"{self.published_port}/{self.protocol}"


class EndpointSpec(Struct, frozen=True):
    """How the service is reached."""

    mode: EndpointMode = EndpointMode.VIP
    ports: tuple[PortConfig, ...] = ()


def added_up(amounts: Iterable[tuple[str, int]]) -> tuple[tuple[str, int], ...]:
    """One amount per kind of generic resource."""
    totals: Counter[str] = Counter()
    for kind, amount in amounts:
        totals[kind] += amount
    return tuple(sorted(totals.items()))


class Resources(Struct, frozen=True):
    """Amounts of a node's resources; `generic` are (kind, count) of those the engine does not know."""

    nano_cpus: int = 0
    memory_bytes: int = 0
    pids: int = 0
    generic: tuple[tuple[str, int], ...] = ()
    named: tuple[tuple[str, str], ...] = ()
    """(kind, name) of individual generic resources, such as certain GPUs. No node satisfies a reservation of one: like
    swarmkit's, the scheduler only gives out amounts."""

    def generic_count(self, kind: str) -> int:
        """How many there are of a generic kind, with or without names."""
        return dict(self.generic).get(kind, 0) + sum(kind == named_kind for named_kind, _ in self.named)


class RestartPolicy(Struct, frozen=True):
    """When and how often an ended task is replaced. Defaults are swarm mode's."""

    condition: RestartCondition = RestartCondition.ANY
    delay: float | None = None
    """Seconds before the next attempt; None = swarm mode's `DEFAULT_RESTART_DELAY_S`."""
    max_attempts: int = 0
    """0 = no limit."""
    window: float | None = None
    """Seconds over which attempts are counted; 0 and None = for ever."""

    @property
    def delay_in_force(self) -> float:
        """The delay; swarm mode's default if the user gave none."""
        return DEFAULT_RESTART_DELAY_S if self.delay is None else self.delay


class Placement(Struct, frozen=True):
    """Where tasks may run."""

    constraints: tuple[str, ...] = ()
    """As written, for example "node.role==worker"; parsed in `control/constraints.py`."""
    spread: tuple[str, ...] = ()
    """`--placement-pref spread=` descriptors, outermost first."""
    max_replicas: int = 0
    platforms: tuple[tuple[str, str], ...] = ()
    """(architecture, os) pairs of the image, empty = any."""


class NetworkReference(Struct, frozen=True):
    """A network a task is to join."""

    network_id: str
    aliases: tuple[str, ...] = ()
    driver_options: Labels = ()


class LogDriver(Struct, frozen=True):
    """The engine's log driver of the container."""

    name: str = ""
    options: Labels = ()


class TaskSpec(Struct, frozen=True):
    """The template every task of the service is made from."""

    container: ContainerSpec
    limits: Resources | None = None
    reservations: Resources | None = None
    restart: RestartPolicy | None = None
    placement: Placement | None = None
    networks: tuple[NetworkReference, ...] = ()
    log_driver: LogDriver | None = None
    force_update: int = 0


class UpdateConfig(Struct, frozen=True):
    """How fast and how carefully tasks are replaced. Defaults are swarm mode's."""

    parallelism: int = 1
    """Slots replaced at a time; 0 = all at once."""
    delay: float = 0.0
    failure_action: FailureAction = FailureAction.PAUSE
    monitor: float | None = None
    """Seconds after a task runs during which its failure counts against the update; None = `DEFAULT_MONITOR_S`."""
    max_failure_ratio: float = 0.0
    order: UpdateOrder = UpdateOrder.STOP_FIRST

    @property
    def monitor_in_force(self) -> float:
        """The monitoring period; swarm mode's default if the user gave none."""
        return DEFAULT_MONITOR_S if self.monitor is None else self.monitor


class ServiceSpec(Struct, frozen=True):
    """Everything the user asks of a service."""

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
        """Whether tasks run to completion instead of for ever."""
        return self.mode in (ServiceMode.REPLICATED_JOB, ServiceMode.GLOBAL_JOB)

    @property
    def desired_replicas(self) -> int:
        """Tasks a replicated service wants."""
        return 1 if self.replicas is None else self.replicas

    @property
    def ports(self) -> tuple[PortConfig, ...]:
        """Published ports as asked for."""
        return self.endpoint.ports if self.endpoint else ()


class UpdateStatus(Struct, frozen=True):
    """How the running or last update stands."""

    state: UpdateState
    started_at: float
    completed_at: float | None = None
    message: str = ""
    failed_task_ids: tuple[str, ...] = ()
    """Tasks of this update that failed within `monitor`. They are replicated, so a new leader continues the count."""


class Service(Struct, frozen=True):
    """A service as the cluster keeps it."""

    id: str
    spec: ServiceSpec
    spec_version: int
    """Identifies the task template. A changed template gets a new number; a rollback restores the old one."""
    previous_spec: ServiceSpec | None = None
    """Where a rollback leads: the last spec that asked for another version."""
    previous_spec_version: int = 0
    update_status: UpdateStatus | None = None
    ports: tuple[PortConfig, ...] = ()
    """Published ports with the allocated numbers filled in."""
    virtual_addresses: tuple[tuple[str, str], ...] = ()
    """(network id, "address/prefix length") per network in VIP mode."""
    job_iteration: int = 0
    """Jobs: raised by every update, each of which runs the job again."""
    job_executed_at: float = 0.0
    """Jobs: when the present iteration began, seconds since the epoch."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0
    """Raised by what users change, not by what the cluster notes. So no update comes too late because of the latter."""
    repeated_spec: ServiceSpec | None = None
    """The spec before the last update, if that asked for the same version again."""

    @property
    def name(self) -> str:
        return self.spec.name

    @property
    def held_ports(self) -> list[PortConfig]:
        """The published ports that its spec names, and those it was given where the spec leaves the choice.

        A spec counts from its commit on; numbers given for an earlier spec do not.
        """
        open_ports = [port for port in self.spec.ports if not port.published_port]
        given = [port for port in self.ports if replace(port, published_port=0) in open_ports]
        return [port for port in (*self.spec.ports, *given) if port.published_port]

    @property
    def update_in_force(self) -> UpdateConfig:
        """How its running update or rollback is to go."""
        is_rollback = self.update_status is not None and self.update_status.state is UpdateState.ROLLBACK_STARTED
        return default_update_config(self.spec.rollback if is_rollback else self.spec.update)

    @property
    def last_spec(self) -> ServiceSpec | None:
        """The spec before the last update, whatever that changed: Docker's `PreviousSpec`."""
        return self.repeated_spec or self.previous_spec


def default_update_config(config: UpdateConfig | None) -> UpdateConfig:
    """The config that applies: swarm mode's defaults if the user gave none."""
    return config if config is not None else UpdateConfig()


def default_restart_policy(policy: RestartPolicy | None) -> RestartPolicy:
    """The policy that applies: swarm mode's defaults if the user gave none."""
    return policy if policy is not None else RestartPolicy()


# Swarm mode's defaults for what a service's user left out.
#
# They are shown with `insertDefaults`. A template that spells them out counts as the same template.


def with_defaults(spec: ServiceSpec) -> ServiceSpec:
    """The spec with every section filled in."""
    task = spec.task
    container = task.container
    grace = container.stop_grace_period_in_force
    restart = default_restart_policy(task.restart)
    update, rollback = default_update_config(spec.update), default_update_config(spec.rollback)
    return replace(
        spec,
        task=replace(
            task,
            container=replace(container, stop_grace_period=grace, dns=container.dns or DNSConfig()),
            limits=task.limits or Resources(),
            reservations=task.reservations or Resources(),
            restart=replace(restart, delay=restart.delay_in_force),
            placement=task.placement or Placement(),
        ),
        update=replace(update, monitor=update.monitor_in_force),
        rollback=replace(rollback, monitor=rollback.monitor_in_force),
    )

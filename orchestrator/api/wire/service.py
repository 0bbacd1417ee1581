"""Service and task template."""

from msgspec import UNSET, UnsetType, field

from orchestrator.api.wire.common import (
    Driver,
    Int64,
    JSONObject,
    Platform,
    PortConfig,
    Resources,
    StringMap,
    UInt32,
    UInt64,
    WireObject,
)


class BindOptions(WireObject):
    propagation: str = ""
    non_recursive: bool = False
    create_mountpoint: bool = False
    read_only_non_recursive: bool = False
    read_only_force_recursive: bool = False


class VolumeOptions(WireObject):
    """The options for creating a volume that does not exist yet."""

    no_copy: bool = False
    labels: StringMap = field(default_factory=dict)
    driver_config: Driver | None = None
    subpath: str = ""


class TmpfsOptions(WireObject):
    size_bytes: Int64 = 0
    mode: UInt32 = 0


class Mount(WireObject):
    type: str = ""
    source: str = ""
    target: str = ""
    read_only: bool = False
    consistency: str = ""
    bind_options: BindOptions | None = None
    volume_options: VolumeOptions | None = None
    tmpfs_options: TmpfsOptions | None = None
    cluster_options: JSONObject | None = None


class HealthConfig(WireObject):
    """A healthcheck; 0 inherits the image's value."""

    test: tuple[str, ...] = ()
    interval: Int64 = 0
    timeout: Int64 = 0
    start_period: Int64 = 0
    start_interval: Int64 = 0
    retries: Int64 = 0


class DNSConfig(WireObject):
    nameservers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


class FileTarget(WireObject):
    target: str = field(default="", name="Name")
    uid: str = ""
    gid: str = ""
    mode: UInt32 = 0


class SecretReference(WireObject):
    file: FileTarget | None = None
    object_id: str = field(default="", name="SecretID")
    object_name: str = field(default="", name="SecretName")


class ConfigReference(WireObject):
    """A config of a task: mounted (`File`) or for the engine (`Runtime`)."""

    file: FileTarget | None = None
    runtime: JSONObject | None = None
    object_id: str = field(default="", name="ConfigID")
    object_name: str = field(default="", name="ConfigName")


class Ulimit(WireObject, omit_defaults=False):
    name: str = ""
    hard: Int64 = 0
    soft: Int64 = 0


class CredentialSpec(WireObject):
    """Windows only."""

    config: str = ""
    file: str = ""
    registry: str = ""


class SELinuxContext(WireObject, omit_defaults=False):
    disable: bool = False
    user: str = ""
    role: str = ""
    type: str = ""
    level: str = ""


class SeccompOpts(WireObject):
    """The seccomp system call filter. The profile is base64-encoded."""

    mode: str = ""
    profile: str = ""


class AppArmorOpts(WireObject):
    mode: str = ""


class Privileges(WireObject, omit_defaults=False):
    credential_spec: CredentialSpec | None = None
    selinux_context: SELinuxContext | None = field(default=None, name="SELinuxContext")
    seccomp: SeccompOpts | UnsetType = UNSET
    app_armor: AppArmorOpts | UnsetType = UNSET
    no_new_privileges: bool = False


class ContainerSpec(WireObject):
    image: str = ""
    labels: StringMap = field(default_factory=dict)
    command: tuple[str, ...] = ()
    args: tuple[str, ...] = ()
    hostname: str = ""
    env: tuple[str, ...] = ()
    directory: str = field(default="", name="Dir")
    user: str = ""
    groups: tuple[str, ...] = ()
    privileges: Privileges | None = None
    init: bool | None = None
    stop_signal: str = ""
    tty: bool = False
    open_stdin: bool = False
    read_only: bool = False
    mounts: tuple[Mount, ...] = ()
    stop_grace_period: Int64 | None = None
    healthcheck: HealthConfig | None = None
    hosts: tuple[str, ...] = ()
    dns: DNSConfig | None = field(default=None, name="DNSConfig")
    secrets: tuple[SecretReference, ...] = ()
    configs: tuple[ConfigReference, ...] = ()
    isolation: str = ""
    sysctls: StringMap = field(default_factory=dict)
    capability_add: tuple[str, ...] = ()
    capability_drop: tuple[str, ...] = ()
    ulimits: tuple[Ulimit, ...] = ()
    oom_score_adj: Int64 = 0


class Limit(WireObject):
    nano_cpus: Int64 = 0
    memory_bytes: Int64 = 0
    pids: Int64 = 0


class ResourceRequirements(WireObject):
    limits: Limit | None = None
    reservations: Resources | None = None


class RestartPolicy(WireObject):
    condition: str = ""
    delay: Int64 | None = None
    max_attempts: UInt64 | None = None
    window: Int64 | None = None


class SpreadOver(WireObject, omit_defaults=False):
    spread_descriptor: str = ""


class PlacementPreference(WireObject):
    spread: SpreadOver | None = None


class Placement(WireObject):
    constraints: tuple[str, ...] = ()
    preferences: tuple[PlacementPreference, ...] = ()
    max_replicas: UInt64 = 0
    platforms: tuple[Platform, ...] = ()


class NetworkAttachmentConfig(WireObject):
    network_id: str = field(default="", name="Target")
    aliases: tuple[str, ...] = ()
    driver_options: StringMap = field(default_factory=dict, name="DriverOpts")


class TaskSpec(WireObject):
    container_spec: ContainerSpec | None = None
    plugin_spec: JSONObject | None = None
    network_attachment_spec: JSONObject | None = None
    resources: ResourceRequirements | None = None
    restart: RestartPolicy | None = field(default=None, name="RestartPolicy")
    placement: Placement | None = None
    networks: tuple[NetworkAttachmentConfig, ...] = ()
    log_driver: Driver | None = None
    force_update: UInt64 | None = None
    runtime: str = ""


class ReplicatedService(WireObject):
    replicas: UInt64 | None = None


class ReplicatedJob(WireObject):
    max_concurrent: UInt64 | None = None
    total_completions: UInt64 | None = None


class GlobalService(WireObject, omit_defaults=False):
    """One task per node."""


class ServiceMode(WireObject):
    """The service mode: exactly one of the four fields is set."""

    replicated: ReplicatedService | None = None
    global_: GlobalService | None = None
    replicated_job: ReplicatedJob | None = None
    global_job: GlobalService | None = None


class UpdateConfig(WireObject):
    parallelism: UInt64 | None = None
    delay: Int64 = 0
    failure_action: str = ""
    monitor: Int64 = 0
    max_failure_ratio: float | None = None
    order: str = ""


class EndpointSpec(WireObject):
    mode: str = ""
    ports: tuple[PortConfig, ...] = ()


class ServiceSpec(WireObject):
    name: str = ""
    labels: StringMap | None = None
    task_template: TaskSpec | None = None
    mode: ServiceMode | None = None
    update: UpdateConfig | None = field(default=None, name="UpdateConfig")
    rollback: UpdateConfig | None = field(default=None, name="RollbackConfig")
    networks: tuple[NetworkAttachmentConfig, ...] = ()
    """Deprecated since API 1.44. It is read if the task template has no networks, and never written."""
    endpoint: EndpointSpec | None = field(default=None, name="EndpointSpec")

"""Request bodies for the swarm, nodes, networks, secrets and configs."""

from msgspec import field

from orchestrator.api.wire.common import Driver, Int64, JSONObject, StringMap, UInt64, WireObject


class OrchestrationConfig(WireObject):
    task_history_limit: Int64 | None = field(default=None, name="TaskHistoryRetentionLimit")


class RaftConfig(WireObject):
    """Raft settings. The ticks are always written."""

    snapshot_interval: UInt64 = 0
    keep_old_snapshots: UInt64 | None = None
    log_entries_for_slow_followers: UInt64 = 0
    election_tick: Int64 | None = None
    heartbeat_tick: Int64 | None = None


class DispatcherConfig(WireObject):
    heartbeat_period: Int64 = 0


class CAConfig(WireObject):
    node_certificate_expiry: Int64 = field(default=0, name="NodeCertExpiry")
    external_cas: tuple[JSONObject, ...] = ()
    signing_certificate: str = field(default="", name="SigningCACert")
    signing_ca_key: str = ""
    force_rotate: UInt64 = 0


class EncryptionConfig(WireObject):
    auto_lock_managers: bool | None = None


class TaskDefaults(WireObject):
    """Defaults for new tasks, which Docker itself accepts and discards."""

    log_driver: Driver | None = None


class SwarmSpec(WireObject):
    name: str = ""
    labels: StringMap | None = None
    orchestration: OrchestrationConfig | None = None
    raft: RaftConfig | None = None
    dispatcher: DispatcherConfig | None = None
    ca_config: CAConfig | None = None
    task_defaults: TaskDefaults | None = None
    encryption_config: EncryptionConfig | None = None


class InitRequest(WireObject, omit_defaults=False):
    """`POST /swarm/init`."""

    listen_addr: str = ""
    advertise_addr: str = ""
    data_path_addr: str = ""
    data_path_port: Int64 = 0
    force_new_cluster: bool = False
    spec: SwarmSpec | None = None
    auto_lock_managers: bool = False
    availability: str = ""
    default_addr_pool: tuple[str, ...] | None = None
    subnet_size: Int64 = 0


class JoinRequest(WireObject, omit_defaults=False):
    """`POST /swarm/join`."""

    listen_addr: str = ""
    advertise_addr: str = ""
    data_path_addr: str = ""
    remote_addrs: tuple[str, ...] = ()
    join_token: str = ""
    availability: str = ""


class UnlockRequest(WireObject, omit_defaults=False):
    """`POST /swarm/unlock`."""

    unlock_key: str = ""


class NodeSpec(WireObject):
    name: str = ""
    labels: StringMap | None = None
    role: str = ""
    availability: str = ""


class FileSpec(WireObject):
    """The spec of a secret or config. Only secrets have a `driver`."""

    name: str = ""
    labels: StringMap | None = None
    data: str = ""
    """The base64-encoded content. A secret's content is accepted in requests but never returned."""
    driver: Driver | None = None
    templating: Driver | None = None


class IPAMConfig(WireObject):
    subnet: str = ""
    ip_range: str = ""
    gateway: str = ""
    auxiliary_addresses: StringMap = field(default_factory=dict)


class IPAM(WireObject):
    """The IPAM driver and its address pools."""

    driver: str = ""
    config: tuple[IPAMConfig, ...] = ()
    options: StringMap = field(default_factory=dict)


class NetworkCreate(WireObject):
    """The fields of the `POST /networks/create` body that apply to cluster networks."""

    name: str = ""
    driver: str = ""
    scope: str = ""
    enable_ipv6: bool = False
    internal: bool = False
    attachable: bool = False
    ingress: bool = False
    config_only: bool = False
    config_from: JSONObject = field(default_factory=dict)
    ipam: IPAM = field(default_factory=IPAM)
    options: JSONObject = field(default_factory=dict)
    labels: StringMap = field(default_factory=dict)

    @property
    def is_swarm_scoped(self) -> bool:
        """Whether the network is swarm-scoped, so that the cluster creates it instead of the local engine."""
        return self.driver == "overlay" or self.scope == "swarm" or self.ingress


class EndpointIPAMConfig(WireObject):
    ipv4_address: str = ""


class EndpointSettings(WireObject):
    """The fields of a container's endpoint settings that the cluster validates."""

    ipam_config: EndpointIPAMConfig | None = None


class NetworkConnect(WireObject):
    """The fields of the `POST /networks/{id}/connect` body that the cluster validates."""

    container: str = ""
    endpoint_config: EndpointSettings | None = None

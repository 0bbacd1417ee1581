"""A service's container settings: Docker's ContainerSpec and its parts.

Durations are seconds (float). Optional values are None or empty if the user did not set them.
"""

from msgspec import Struct

from orchestrator.model.container_options import Privileges, VolumeOptions, read_privileges, read_volume_options
from orchestrator.model.labels import Labels

DEFAULT_STOP_GRACE_PERIOD_S = 10.0
"""swarmkit `api/defaults/service.go`."""


class Mount(Struct, frozen=True):
    """A volume, bind or tmpfs of a task."""

    type: str
    target: str
    source: str = ""
    read_only: bool = False
    consistency: str = ""
    options: str = ""
    """Docker's BindOptions, VolumeOptions or TmpfsOptions as JSON text, for the engine. See `volume_options`."""

    @property
    def volume_options(self) -> VolumeOptions:
        """The options for creating the volume; the defaults for other mount types. Raises `InvalidArgument`."""
        return read_volume_options(self.options) if self.type == "volume" else VolumeOptions()


class HealthConfig(Struct, frozen=True):
    """A healthcheck. Durations are in seconds; None inherits the image's value."""

    test: tuple[str, ...] = ()
    interval: float | None = None
    timeout: float | None = None
    start_period: float | None = None
    start_interval: float | None = None
    retries: int | None = None

    @property
    def is_disabled(self) -> bool:
        """Whether the healthcheck is disabled (`--no-healthcheck`)."""
        return self.test[:1] == ("NONE",)


class FileReference(Struct, frozen=True):
    """A secret or config mounted into a task."""

    object_id: str
    object_name: str
    target: str
    uid: str = "0"
    gid: str = "0"
    mode: int = 0o444
    runtime: bool = False
    """Configs only: whether the engine uses the config (a credential spec) without mounting it. `target` is then
    empty."""


class DNSConfig(Struct, frozen=True):
    """Resolver settings of a container."""

    nameservers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


class Ulimit(Struct, frozen=True):
    """One resource limit of a container's processes."""

    name: str
    soft: int
    hard: int


class ContainerSpec(Struct, frozen=True):
    """The configuration of a task's container."""

    image: str
    labels: Labels = ()
    command: tuple[str, ...] = ()
    """Overrides the image's entrypoint (Docker's field name `Command`)."""
    args: tuple[str, ...] = ()
    """Overrides the image's command (Docker's field name `Args`)."""
    hostname: str = ""
    env: tuple[str, ...] = ()
    directory: str = ""
    user: str = ""
    groups: tuple[str, ...] = ()
    privileges: str = ""
    """Docker's Privileges as JSON text. `parsed_privileges` has the parsed form."""
    tty: bool = False
    open_stdin: bool = False
    read_only: bool = False
    mounts: tuple[Mount, ...] = ()
    stop_signal: str = ""
    stop_grace_period: float | None = None
    """Seconds between the stop signal and the kill; None = swarm mode's `DEFAULT_STOP_GRACE_PERIOD_S`."""
    healthcheck: HealthConfig | None = None
    hosts: tuple[str, ...] = ()
    dns: DNSConfig | None = None
    secrets: tuple[FileReference, ...] = ()
    configs: tuple[FileReference, ...] = ()
    isolation: str = ""
    init: bool | None = None
    sysctls: Labels = ()
    capability_add: tuple[str, ...] = ()
    capability_drop: tuple[str, ...] = ()
    ulimits: tuple[Ulimit, ...] = ()
    oom_score_adj: int = 0
    registry_auth: str = ""
    """The client's X-Registry-Auth header, for pulling the image. It is a credential, so the API never returns it."""

    @property
    def parsed_privileges(self) -> Privileges:
        """The parsed `privileges`. Raises `InvalidArgument`."""
        return read_privileges(self.privileges)

    @property
    def effective_stop_grace_period(self) -> float:
        """The effective grace period: swarm mode's default unless the user set one."""
        return DEFAULT_STOP_GRACE_PERIOD_S if self.stop_grace_period is None else self.stop_grace_period

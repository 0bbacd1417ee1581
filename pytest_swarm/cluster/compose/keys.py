"""What becomes of each key of Compose's schema: it is applied, has no effect on a test, or gets a note. Pure.

A test compares this table with the schema inside Docker Compose. A key of a newer version gets a note.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple


class Keys(NamedTuple):
    """The keys of one kind of mapping, separated by spaces."""

    deployed: str = ""
    """These reach `docker stack deploy`, possibly in another form. Whatever then adapts one adds its own note."""
    read: str = ""
    """Compose or the plugin applies these before the deploy."""
    without_effect: str = ""
    noted: str = ""


_FILE_REFERENCE = Keys("gid mode source target uid")
_UPDATE_POLICY = Keys("delay failure_action max_failure_ratio monitor order parallelism")
KEYS: Mapping[str, Keys] = {
    "": Keys(
        "configs networks secrets services volumes", read="include jobs name", without_effect="version", noted="models"
    ),
    "configs": Keys("content environment external file labels name template_driver"),
    "networks": Keys(
        "attachable driver driver_opts external internal ipam labels name", noted="enable_ipv4 enable_ipv6"
    ),
    "networks.ipam": Keys("config driver", noted="options"),
    "networks.ipam.config": Keys("subnet", noted="aux_addresses gateway ip_range"),
    "secrets": Keys("content driver driver_opts environment external file labels name template_driver"),
    "services": Keys(
        "build cap_add cap_drop command configs cpus credential_spec deploy dns dns_search entrypoint environment "
        "extra_hosts healthcheck hostname image init isolation labels logging mem_limit mem_reservation networks "
        "pids_limit ports read_only restart scale secrets stdin_open stop_grace_period stop_signal sysctls tmpfs tty "
        "ulimits user volumes working_dir",
        read="container_name depends_on env_file expose extends label_file links platform pre_start profiles "
        "pull_policy",
        without_effect="attach develop",
        noted="annotations blkio_config cgroup cgroup_parent cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period "
        "cpu_rt_runtime cpu_shares cpuset device_cgroup_rules devices dns_opt domainname external_links gpus group_add "
        "ipc mac_address mem_swappiness memswap_limit models network_mode oom_kill_disable oom_score_adj per_replica "
        "pid post_start pre_stop privileged provider pull_refresh_after runtime security_opt shm_size storage_opt "
        "triggers use_api_socket userns_mode uts volumes_from",
    ),
    "services.configs": _FILE_REFERENCE,
    "services.credential_spec": Keys("config file registry"),
    "services.depends_on": Keys(read="condition required", noted="restart"),
    "services.deploy": Keys(
        "endpoint_mode labels mode placement replicas resources restart_policy rollback_config update_config"
    ),
    "services.deploy.placement": Keys("constraints max_replicas_per_node preferences"),
    "services.deploy.placement.preferences": Keys("spread"),
    "services.deploy.resources": Keys("limits reservations"),
    "services.deploy.resources.limits": Keys("cpus memory pids"),
    "services.deploy.resources.reservations": Keys("cpus generic_resources memory", noted="devices"),
    "services.deploy.restart_policy": Keys("condition delay max_attempts window"),
    "services.deploy.rollback_config": _UPDATE_POLICY,
    "services.deploy.update_config": _UPDATE_POLICY,
    "services.healthcheck": Keys("disable interval retries start_interval start_period test timeout"),
    "services.logging": Keys("driver options"),
    "services.networks": Keys(
        "aliases",
        noted="driver_opts gw_priority interface_name ipv4_address ipv6_address link_local_ips mac_address priority",
    ),
    "services.ports": Keys("mode protocol published target", without_effect="app_protocol name", noted="host_ip"),
    "services.secrets": _FILE_REFERENCE,
    "services.volumes": Keys("bind consistency read_only source target tmpfs type volume", noted="image"),
    "services.volumes.bind": Keys("propagation", without_effect="create_host_path selinux", noted="recursive"),
    "services.volumes.tmpfs": Keys("size", noted="mode"),
    "services.volumes.volume": Keys("nocopy subpath", without_effect="labels"),
    "volumes": Keys("driver driver_opts external labels name"),
}
"""By the path of the mapping, without the names that a user chooses. Jobs and `pre_start` steps count as services."""
_BY_NAME = ("services.depends_on", "services.networks")


def deployed_part(body: Mapping[str, Any] | None, path: str, on_ignored: Callable[[str], None]) -> dict[str, Any]:
    """Return the mapping at `path` with only its deployed keys. `on_ignored` gets the path of each key to note."""
    keys = KEYS[path]
    kept = {}
    for key, value in (body or {}).items():
        if value is None or key.startswith("x-"):
            continue
        inner = _deployed_value(value, f"{path}.{key}", on_ignored)
        if key in keys.deployed.split():
            kept[key] = inner
        elif key not in (*keys.read.split(), *keys.without_effect.split()):
            on_ignored(f"{path}.{key}")
    return kept


def _deployed_value(value: Any, path: str, on_ignored: Callable[[str], None]) -> Any:
    if path not in KEYS:
        return value
    if path in _BY_NAME:
        return {name: deployed_part(entry, path, on_ignored) for name, entry in value.items()}
    if isinstance(value, list):
        return [deployed_part(entry, path, on_ignored) for entry in value]
    return deployed_part(value, path, on_ignored)

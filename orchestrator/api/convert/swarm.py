"""Converts the cluster object and its spec between Docker's JSON and the model."""

from orchestrator.api.convert.node import trust_to_wire
from orchestrator.api.convert.units import cluster_object, convert_struct, labels, seconds
from orchestrator.api.errors import BadRequest
from orchestrator.api.wire import swarm as wire
from orchestrator.api.wire.common import JSONObject
from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.errors import NotSupported
from orchestrator.pki.roots import desired_trust


def spec_from_wire(spec: wire.SwarmSpec) -> ClusterSpec:
    """Convert the cluster's settings. A missing value or 0 selects the default.

    Raises `BadRequest` for an invalid value, and `NotSupported` for a feature that this orchestrator lacks.
    """
    if spec.name not in ("", "default"):
        raise BadRequest('swarm spec must be named "default"')
    ca_config = spec.ca_config or wire.CAConfig()
    if ca_config.external_cas:
        raise NotSupported("external certificate authorities are not supported")
    raft = spec.raft or wire.RaftConfig()
    history = spec.orchestration.task_history_limit if spec.orchestration else None
    heartbeat = spec.dispatcher.heartbeat_period if spec.dispatcher else 0
    default = ClusterSpec()
    return ClusterSpec(
        labels=labels(spec.labels),
        task_history_limit=default.task_history_limit if history is None else history,
        heartbeat_period=seconds(heartbeat) or default.heartbeat_period,
        node_certificate_expiry=seconds(ca_config.node_certificate_expiry) or default.node_certificate_expiry,
        snapshot_interval=raft.snapshot_interval or default.snapshot_interval,
        keep_old_snapshots=raft.keep_old_snapshots or 0,
        log_entries_for_slow_followers=raft.log_entries_for_slow_followers or default.log_entries_for_slow_followers,
        election_tick=raft.election_tick or default.election_tick,
        heartbeat_tick=raft.heartbeat_tick or default.heartbeat_tick,
        auto_lock_managers=bool(spec.encryption_config and spec.encryption_config.auto_lock_managers),
        force_rotate=ca_config.force_rotate,
        signing_certificate=_normalised(ca_config.signing_certificate),
    )


def _normalised(pem: str) -> str:
    """Normalize the PEM's whitespace, so that equal certificates compare equal as text."""
    lines = [line.strip() for line in pem.splitlines() if line.strip()]
    return "\n".join((*lines, "")) if lines else ""


def cluster_to_wire(cluster: Cluster, *, with_tokens: bool) -> JSONObject:
    """Convert the cluster object, optionally with its join tokens."""
    tokens = {"JoinTokens": {"Worker": cluster.worker_token, "Manager": cluster.manager_token}}
    return {
        **cluster_object(
            cluster,
            spec=_spec_to_wire(cluster.spec),
            tls_info=tls_info(cluster.ca_certificate, cluster.issuer_certificate),
        ),
        "RootRotationInProgress": cluster.rotation is not None,
        "DefaultAddrPool": cluster.default_address_pools or None,
        "SubnetSize": cluster.subnet_size,
        "DataPathPort": cluster.data_path_port,
        **(tokens if with_tokens else {}),
    }


def _spec_to_wire(spec: ClusterSpec) -> wire.SwarmSpec:
    return convert_struct(
        spec,
        wire.SwarmSpec,
        orchestration=convert_struct(spec, wire.OrchestrationConfig),
        raft=convert_struct(spec, wire.RaftConfig),
        dispatcher=convert_struct(spec, wire.DispatcherConfig),
        ca_config=convert_struct(spec, wire.CAConfig),
        task_defaults=wire.TaskDefaults(),
        encryption_config=convert_struct(spec, wire.EncryptionConfig),
    )


def tls_info(ca_certificate: str, issuer_certificate: str) -> JSONObject:
    """Docker's `TLSInfo`: the root certificate as PEM, and the issuer's subject and public key as base64 DER."""
    if not ca_certificate:
        return {}
    return trust_to_wire(desired_trust(ca_certificate, issuer_certificate))

"""Swarm: init, join, leave, inspect, update."""

import ipaddress
from collections.abc import Iterator

from aiohttp import web

from orchestrator.admission.cluster_rules import RotationStep, leave_error_message, rotation_step, validate_cluster_spec
from orchestrator.api import errors, requests
from orchestrator.api.backend import Addresses, ClusterBackend, InitOptions, JoinOptions, LocalNodeState
from orchestrator.api.context import CONTEXT, Context
from orchestrator.api.convert.swarm import cluster_to_wire, spec_from_wire
from orchestrator.api.convert.units import parse_enum
from orchestrator.api.proposals import propose
from orchestrator.api.requests import empty_response, json_response
from orchestrator.api.wire import swarm as wire
from orchestrator.model.cluster import DEFAULT_ADDRESS_POOLS, DEFAULT_SUBNET_SIZE, Cluster, ClusterSpec
from orchestrator.model.docker import ALREADY_IN_SWARM, NO_SWARM, NOT_A_MANAGER, SWARM_LOCKED
from orchestrator.model.errors import InvalidArgument, NotSupported, WrongKey
from orchestrator.model.node import Availability
from orchestrator.model.replacing import replace
from orchestrator.model.session import SWARM_CONNECT_TIMEOUT_S
from orchestrator.state.actions import (
    AbortRootRotation,
    Action,
    BeginRootRotation,
    RotateJoinTokens,
    SetUnlockKey,
    UpdateClusterSpec,
)

JOIN_TIMEOUT_MESSAGE = (
    "Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use the "
    '"docker info" command to see the current swarm status of your node.'
)
LEAVE_TIMEOUT_MESSAGE = (
    "Timeout was reached before node left: its tasks are still being moved or drained. The node will leave the swarm "
    'in the background. Use the "docker info" command to see the current swarm status of your node.'
)
LEAVE_TIMEOUT_S = 45.0
"""Shorter than the 60 s timeout of Python clients."""
_DATA_PATH_PORTS = range(1024, 49152)
_MAX_SUBNET_SIZE = 29


async def init(request: web.Request) -> web.StreamResponse:
    """`POST /swarm/init`: initializes a cluster, and returns the node's id."""
    context = request.app[CONTEXT]
    body = await requests.read_body(request, wire.InitRequest)
    is_member = context.lifecycle.local.state is not LocalNodeState.INACTIVE
    _check_may_init(context, force=body.force_new_cluster)
    _check_address("ListenAddr", body.listen_addr)
    spec = spec_from_wire(body.spec or wire.SwarmSpec())
    spec = replace(spec, auto_lock_managers=spec.auto_lock_managers or body.auto_lock_managers)
    validate_cluster_spec(spec)
    if spec.signing_certificate:
        raise NotSupported(
            "a new swarm generates its own root certificate: replace it afterwards with docker swarm ca --rotate"
        )
    _check_network_defaults(body)
    try:
        node_id = await context.lifecycle.init(
            InitOptions(
                addresses=_addresses(body),
                spec=spec,
                availability=_availability(body.availability),
                data_path_port=body.data_path_port,
                # The CLI sends an empty list, and Docker then shows no pools. If the field is absent, it shows the
                # default.
                default_address_pools=DEFAULT_ADDRESS_POOLS
                if body.default_addr_pool is None
                else body.default_addr_pool,
                subnet_size=body.subnet_size,
                # Without an existing cluster, the flag has no effect: a new cluster is initialized.
                force_new_cluster=body.force_new_cluster and is_member,
            )
        )
    except InvalidArgument as error:
        # Docker validates addresses before it calls swarmkit, so this error has no gRPC prefix.
        raise errors.BadRequest(str(error)) from error
    return json_response(node_id)


async def join(request: web.Request) -> web.StreamResponse:
    """`POST /swarm/join`: joins a cluster. After a timeout, the join continues in the background."""
    context = request.app[CONTEXT]
    body = await requests.read_body(request, wire.JoinRequest)
    if context.lifecycle.local.state is not LocalNodeState.INACTIVE:
        raise errors.NotAvailable(ALREADY_IN_SWARM)
    _check_address("ListenAddr", body.listen_addr)
    if not body.remote_addrs:
        raise errors.BadRequest("at least 1 RemoteAddr is required to join")
    for address in body.remote_addrs:
        _check_address("remoteAddr", address)
    options = JoinOptions(
        addresses=_addresses(body),
        remote_managers=body.remote_addrs,
        token=body.join_token,
        availability=_availability(body.availability),
    )
    try:
        await context.run_in_background(
            context.lifecycle.join(options), "join", SWARM_CONNECT_TIMEOUT_S, JOIN_TIMEOUT_MESSAGE
        )
    except InvalidArgument as error:
        raise errors.BadRequest(str(error)) from error
    return empty_response()


async def leave(request: web.Request) -> web.StreamResponse:
    """`POST /swarm/leave`: leaves the cluster, possibly in the background. A manager requires `force`."""
    context = request.app[CONTEXT]
    force = requests.flag(request, "force")
    local = context.lifecycle.local
    if local.state is LocalNodeState.INACTIVE:
        raise errors.NotAvailable(NO_SWARM)
    if local.state is LocalNodeState.LOCKED and not force:
        raise errors.NotAvailable(SWARM_LOCKED)
    if local.is_manager and not force:
        cluster = context.cluster()
        raise errors.NotAvailable(leave_error_message(None if cluster is None else cluster.state.managers))
    await context.run_in_background(context.lifecycle.leave(), "leave", LEAVE_TIMEOUT_S, LEAVE_TIMEOUT_MESSAGE)
    return empty_response()


async def unlock(request: web.Request) -> web.StreamResponse:
    """`POST /swarm/unlock`: decrypts the manager's keys after a restart."""
    context = request.app[CONTEXT]
    body = await requests.read_body(request, wire.UnlockRequest)
    if context.lifecycle.local.state is not LocalNodeState.LOCKED:
        context.manager()
        raise errors.Conflict("swarm is not locked")
    try:
        await context.lifecycle.unlock(body.unlock_key)
    except WrongKey as error:
        raise errors.Unauthorized(str(error)) from error
    except InvalidArgument as error:
        raise errors.BadRequest(str(error)) from error
    return empty_response()


async def inspect(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`GET /swarm`: the cluster with its join tokens."""
    return json_response(cluster_to_wire(_cluster_object(cluster), with_tokens=True))


async def unlock_key(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`GET /swarm/unlockkey`: the key is empty while autolock is off."""
    return json_response({"UnlockKey": _cluster_object(cluster).unlock_key})


async def update(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`POST /swarm/update`: changes the settings and rotates join tokens."""
    body = await requests.read_body(request, wire.SwarmSpec)
    version = requests.object_version(request, "swarm")
    rotate_worker = requests.strict_flag(request, "rotateWorkerToken")
    rotate_manager = requests.strict_flag(request, "rotateManagerToken")
    rotate_unlock_key = requests.strict_flag(request, "rotateManagerUnlockKey")
    spec = spec_from_wire(body)
    validate_cluster_spec(spec)
    cluster_object = _cluster_object(cluster)
    actions: list[Action] = [UpdateClusterSpec(version=version, spec=spec)]
    actions.extend(
        _rotation_actions(cluster, cluster_object, spec, body.ca_config.signing_ca_key if body.ca_config else "")
    )
    actions.extend(_autolock_actions(cluster, cluster_object, spec, rotate=rotate_unlock_key))
    if rotate_worker or rotate_manager:
        actions.append(
            RotateJoinTokens(
                worker_token=_next_token(cluster_object.worker_token, cluster) if rotate_worker else None,
                manager_token=_next_token(cluster_object.manager_token, cluster) if rotate_manager else None,
            )
        )
    await propose(cluster, actions)
    return empty_response()


def _autolock_actions(
    cluster: ClusterBackend, cluster_object: Cluster, spec: ClusterSpec, *, rotate: bool
) -> Iterator[Action]:
    """Yield the actions that set or clear the unlock key for the new settings."""
    if not spec.auto_lock_managers:
        if cluster_object.unlock_key:
            yield SetUnlockKey("")
    elif rotate or not cluster_object.unlock_key:
        yield SetUnlockKey(cluster.new_unlock_key())


def _rotation_actions(
    cluster: ClusterBackend, cluster_object: Cluster, spec: ClusterSpec, key: str
) -> Iterator[Action]:
    """Yield the actions that begin or abort a root CA rotation for the new settings."""
    step = rotation_step(cluster_object, spec, key)
    if step is RotationStep.BEGIN:
        yield BeginRootRotation(cluster.new_root(spec.signing_certificate, key))
    elif step is RotationStep.ABORT:
        yield AbortRootRotation()


def _cluster_object(cluster: ClusterBackend) -> Cluster:
    if cluster.state.cluster is None:
        raise errors.NotAvailable(NO_SWARM)
    return cluster.state.cluster


def _next_token(token: str, cluster: ClusterBackend) -> str:
    """The token with a new secret. The part before the secret is the digest of the cluster's root CA."""
    return f"{token.rpartition('-')[0]}-{cluster.new_secret()}"


def _check_may_init(context: Context, *, force: bool) -> None:
    local = context.lifecycle.local
    if local.state is LocalNodeState.INACTIVE:
        return
    if not force:
        raise errors.NotAvailable(ALREADY_IN_SWARM)
    if not local.is_manager:
        raise errors.NotAvailable(NOT_A_MANAGER)


def _check_address(name: str, address: str) -> None:
    if not address:
        raise errors.BadRequest(f'invalid {name} "": invalid empty address')


def _addresses(body: wire.InitRequest | wire.JoinRequest) -> Addresses:
    return Addresses(listen=body.listen_addr, advertise=body.advertise_addr, data_path_address=body.data_path_addr)


def _check_network_defaults(body: wire.InitRequest) -> None:
    if body.data_path_port and body.data_path_port not in _DATA_PATH_PORTS:
        raise errors.BadRequest(f"Datapath port number is not in valid range (1024-49151) : {body.data_path_port}")
    if not 0 <= body.subnet_size <= _MAX_SUBNET_SIZE:
        raise errors.BadRequest(f"subnet size is out of range: {body.subnet_size}")
    subnet_size = body.subnet_size or DEFAULT_SUBNET_SIZE
    for pool in body.default_addr_pool or ():
        try:
            network = ipaddress.IPv4Network(pool)
        except ValueError as error:
            raise errors.BadRequest(f"invalid CIDR address: {pool}") from error
        if network.prefixlen > subnet_size:
            raise errors.BadRequest(f'invalid CIDR: "{pool}". Subnet size is too small for pool: {subnet_size}')


def _availability(text: str) -> Availability:
    return parse_enum(Availability, text, Availability.ACTIVE)

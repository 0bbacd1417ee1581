"""Services: list, create, inspect, update, remove."""

from collections.abc import Container
from http import HTTPStatus

from aiohttp import web

from orchestrator.admission.service_admission import admit_rollback, admit_service, update_actions
from orchestrator.admission.service_validation import validate_service, warnings_for
from orchestrator.admission.spec_order import with_existing_order
from orchestrator.api import requests
from orchestrator.api.backend import ClusterBackend
from orchestrator.api.convert.service import service_to_wire, spec_from_wire
from orchestrator.api.errors import BadRequest, NotAllowed, ObjectNotFound
from orchestrator.api.known_networks import KnownNetworks, reject_node_local_network
from orchestrator.api.list_filters import Filters, filters_of
from orchestrator.api.lookup import find_network, find_service
from orchestrator.api.proposals import propose
from orchestrator.api.requests import empty_response, json_response
from orchestrator.api.wire import service as wire
from orchestrator.api.wire.common import JSONObject
from orchestrator.control.slots import is_lost
from orchestrator.model.errors import FailedPrecondition, OutOfSequence
from orchestrator.model.replacing import replace
from orchestrator.model.service import Service, ServiceMode, ServiceSpec, with_defaults
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import CreateService, RemoveService, RollbackService, UpdateService
from orchestrator.state.cluster_state import ClusterState

MAX_ATTEMPTS = 10
"""An attempt fails only if another batch is committed within the same few milliseconds."""


async def propose_update(cluster: ClusterBackend, service_id: str, version: int, spec: ServiceSpec) -> None:
    """Update the service if it still has that version. Raises the errors of `propose`."""
    for _ in range(MAX_ATTEMPTS):
        service = cluster.state.service(service_id)
        actions = update_actions(cluster.state, service, version, spec)
        try:
            return await propose(cluster, actions)
        except OutOfSequence:
            if len(actions) == 1 or cluster.state.service(service_id).version != version:
                raise
    # Committing the update matters more than preserving the rollback target.
    return await propose(cluster, [UpdateService(service_id, version, spec)])


FILTERS = ("id", "label", "mode", "name", "runtime")
_AUTH_HEADER = "X-Registry-Auth"
_ADJECTIVES = (
    "agile", "blissful", "bold", "brave", "bright", "busy", "calm", "clever", "cool", "dazzling", "eager", "elated",
    "fervent", "focused", "friendly", "gallant", "gifted", "happy", "hopeful", "jolly", "keen", "kind", "laughing",
    "loving", "lucid", "merry", "modest", "nifty", "peaceful", "quirky", "serene", "sharp", "stoic", "sweet",
    "tender", "trusting", "upbeat", "vibrant", "wizardly", "zen",
)  # fmt: skip
_SCIENTISTS = (
    "babbage", "bohr", "boyd", "carson", "cori", "curie", "darwin", "dijkstra", "einstein", "euclid", "euler",
    "faraday", "fermat", "fermi", "feynman", "franklin", "galileo", "gauss", "germain", "goodall", "hamilton",
    "hawking", "hopper", "hypatia", "johnson", "kepler", "knuth", "lamport", "leavitt", "liskov", "lovelace",
    "meitner", "mendel", "newton", "noether", "pascal", "shannon", "tesla", "turing", "wiles",
)  # fmt: skip


async def list_services(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`GET /services`. With `status`, each service includes its task counts."""
    filters = filters_of(request, FILTERS)
    with_status = requests.strict_flag(request, "status")
    services = [service for service in cluster.state.services.values() if _matches(service, filters)]
    return await requests.list_response(
        services, lambda service: service_to_wire(service, status_of(service, cluster.state) if with_status else None)
    )


async def create(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`POST /services/create`."""
    body = await requests.read_body(request, wire.ServiceSpec)
    state = cluster.state
    service_id = cluster.new_id()
    spec = await _with_network_ids(request, spec_from_wire(body), state)
    spec = _with_registry_auth(spec, _registry_auth(request))
    if not spec.name:
        taken = {service.name for service in state.services.values()}
        spec = replace(spec, name=name_for(service_id, taken))
    validate_service(spec)
    admit_service(state, spec)
    executed_at = cluster.now() if spec.is_job else 0.0
    service = Service(id=service_id, spec=spec, spec_version=0, job_executed_at=executed_at)
    await propose(cluster, [CreateService(service=service)])
    return json_response({"ID": service_id, "Warnings": warnings_for(spec) or None}, HTTPStatus.CREATED)


async def inspect(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`GET /services/{id}`. `insertDefaults` fills in the fields that the user omitted."""
    insert_defaults = requests.strict_flag(request, "insertDefaults")
    service = find_service(cluster.state, request.match_info["id"])
    if insert_defaults:
        service = replace(service, spec=with_defaults(service.spec))
    return json_response(service_to_wire(service))


async def update(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`POST /services/{id}/update`: applies a new spec or, with `rollback=previous`, the previous spec."""
    body = await requests.read_body(request, wire.ServiceSpec)
    version = requests.object_version(request, "service")
    rollback = _is_rollback(request)
    auth_from = _auth_source(request)
    spec = await _with_network_ids(request, spec_from_wire(body), cluster.state)
    service = find_service(cluster.state, request.match_info["id"])
    auth = _registry_auth(request) or _stored_auth(service, auth_from)
    spec = _with_registry_auth(with_existing_order(spec, service.spec, service.previous_spec), auth)
    validate_service(spec)
    admit_service(cluster.state, spec, service)
    if rollback:
        admit_rollback(cluster.state, service)
        action = RollbackService(service_id=service.id, version=version, message="manually requested rollback")
        await propose(cluster, [action])
    else:
        await propose_update(cluster, service.id, version, spec)
    return json_response({"Warnings": warnings_for(spec) or None})


async def remove(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`DELETE /services/{id}`."""
    service = find_service(cluster.state, request.match_info["id"])
    await propose(cluster, [RemoveService(service_id=service.id)])
    return empty_response()


def name_for(service_id: str, taken: Container[str]) -> str:
    """Derive an "adjective_scientist" name, as in Docker, from a base-36 service id, avoiding `taken` names."""
    number = int(service_id, 36)
    number, adjective = divmod(number, len(_ADJECTIVES))
    scientist = number % len(_SCIENTISTS)
    name = f"{_ADJECTIVES[adjective]}_{_SCIENTISTS[scientist]}"
    return name if name not in taken else f"{name}_{service_id[-5:]}"


def status_of(service: Service, state: ClusterState) -> JSONObject:
    """Count running, desired and completed tasks, as swarmkit's `ListServiceStatuses` does.

    For a job, only the current iteration counts. Tasks on a node that is down do not count as running, because its last
    report may be stale.
    """
    tasks = state.tasks_of_service(service.id)
    if service.spec.is_job:
        tasks = [task for task in tasks if task.job_iteration == service.job_iteration]
    completed = sum(task.status.state is TaskState.COMPLETE for task in tasks)
    return {
        "RunningTasks": sum(task.status.state is TaskState.RUNNING and not is_lost(state, task) for task in tasks),
        "DesiredTasks": _desired(service, tasks),
        "CompletedTasks": completed if service.spec.is_job else 0,
    }


def _desired(service: Service, tasks: list[Task]) -> int:
    match service.spec.mode:
        case ServiceMode.REPLICATED:
            return service.spec.desired_replicas
        case ServiceMode.REPLICATED_JOB:
            return service.spec.max_concurrent or 0
        case ServiceMode.GLOBAL:
            return sum(task.desired_state is TaskState.RUNNING for task in tasks)
        case ServiceMode.GLOBAL_JOB:
            return sum(
                task.desired_state is TaskState.COMPLETE and task.status.state is not TaskState.COMPLETE
                for task in tasks
            )


def _matches(service: Service, filters: Filters) -> bool:
    return (
        filters.prefix("name", service.name)
        and filters.prefix("id", service.id)
        and filters.labels("label", service.spec.labels)
        and filters.exact("mode", service.spec.mode.value)
        and filters.exact("runtime", "container")
    )


async def _with_network_ids(request: web.Request, spec: ServiceSpec, state: ClusterState) -> ServiceSpec:
    references = [
        replace(reference, network_id=await _network_id(request, state, reference.network_id))
        for reference in spec.task.networks
    ]
    return replace(spec, task=replace(spec.task, networks=tuple(references)))


async def _network_id(request: web.Request, state: ClusterState, text: str) -> str:
    try:
        return find_network(state, text).id
    except ObjectNotFound:
        reject_node_local_network(text)
        local_network = await (await KnownNetworks.of(request)).find_in_engine(text)
        if local_network is None:
            raise
    raise NotAllowed(
        f"The network {local_network['Name']} cannot be used with services. Only networks scoped to the swarm can be "
        "used, such as those created with the overlay driver."
    )


def _registry_auth(request: web.Request) -> str:
    auth = request.headers.get(_AUTH_HEADER, "")
    if not auth.isascii():
        raise BadRequest(f"invalid {_AUTH_HEADER} header: it is not base64url")
    return auth


def _with_registry_auth(spec: ServiceSpec, auth: str) -> ServiceSpec:
    return replace(spec, task=replace(spec.task, container=replace(spec.task.container, registry_auth=auth)))


def _is_rollback(request: web.Request) -> bool:
    rollback = request.query.get("rollback", "")
    if rollback not in ("", "none", "previous"):
        raise BadRequest(f"unrecognized rollback option {rollback}")
    return rollback == "previous"


def _auth_source(request: web.Request) -> str:
    source = request.query.get("registryAuthFrom", "")
    if source not in ("", "spec", "previous-spec"):
        raise BadRequest("unsupported registryAuthFrom value")
    return source


def _stored_auth(service: Service, source: str) -> str:
    """The stored credentials, which are reused if the client sends none."""
    if source != "previous-spec":
        return service.spec.task.container.registry_auth
    if service.previous_spec is None:
        raise FailedPrecondition("service does not have a previous spec")
    return service.previous_spec.task.container.registry_auth

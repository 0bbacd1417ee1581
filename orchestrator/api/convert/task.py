"""Converts tasks to Docker's JSON."""

from orchestrator.api.convert.network import network_to_wire
from orchestrator.api.convert.service import assigned_resources_to_wire, template_to_wire
from orchestrator.api.convert.units import cluster_object, timestamp
from orchestrator.api.wire.common import JSONObject, docker_object
from orchestrator.model.network import parse_subnet
from orchestrator.model.service import PublishMode
from orchestrator.model.task import NetworkAttachment, Task, TaskState
from orchestrator.state.cluster_state import ClusterState


def task_to_wire(task: Task, state: ClusterState) -> JSONObject:
    """Convert a task, looking up its networks in `state`."""
    converted = cluster_object(
        task,
        spec=template_to_wire(task.spec, of_service=False),
        status=_status_to_wire(task),
        labels={},
        service_id=task.service_id,
        # Swarm mode numbers service slots from 1 and job slots from 0, to which the CLI adds 1.
        slot=task.slot if task.job_iteration is None else max(task.slot - 1, 0),
        node_id=task.node_id,
        desired_state=state_name(task.desired_state),
        assigned_generic_resources=assigned_resources_to_wire(task.assigned_generic_resources),
        networks_attachments=[
            _attachment_to_wire(attachment, state)
            for attachment in task.attachments
            if attachment.network_id in state.networks
        ],
        job_iteration=None if task.job_iteration is None else docker_object(index=task.job_iteration),
    )
    # Cluster volumes are not supported. Docker also sends null.
    return {**converted, "Volumes": None}


def state_name(state: TaskState) -> str:
    """Docker's name for a task state."""
    return state.name.lower()


def _status_to_wire(task: Task) -> JSONObject:
    status = task.status
    ports = [
        docker_object(
            protocol=protocol, target_port=target_port, published_port=published_port, publish_mode=PublishMode.HOST
        )
        for protocol, target_port, published_port in status.host_ports
        if published_port
    ]
    return docker_object(
        timestamp=timestamp(status.at or task.created_at),
        state=state_name(status.state),
        message=status.message,
        err=_error(task),
        container_status=_container_status(task),
        port_status=docker_object(ports=ports),
    )


def _error(task: Task) -> str:
    """The task's error. Swarm mode does not drain connections, so the drain timeout message is not Docker's."""
    if not task.dropped_connections:
        return task.status.error
    connections = "1 connection" if task.dropped_connections == 1 else f"{task.dropped_connections} connections"
    message = f"drain timeout: {connections} cut off"
    return f"{task.status.error}; {message}" if task.status.error else message


def _container_status(task: Task) -> JSONObject | None:
    """The container status. Clients rely on it once a node has tried to start the task, even without a container."""
    status = task.status
    if not status.container_id and (status.state < TaskState.STARTING or not task.node_id):
        return None
    return {"ContainerID": status.container_id, "PID": status.process_id, "ExitCode": status.exit_code or 0}


def _attachment_to_wire(attachment: NetworkAttachment, state: ClusterState) -> JSONObject:
    network = state.network(attachment.network_id)
    prefix_length = parse_subnet(network.subnet).prefixlen
    return {"Network": network_to_wire(network), "Addresses": [f"{attachment.address}/{prefix_length}"]}

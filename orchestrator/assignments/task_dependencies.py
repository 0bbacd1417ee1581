"""Selects the secrets and configs for a node: only those of tasks that it has yet to start.

Once a task is starting, its node has the files. Sending them again would only increase their exposure.
"""

from orchestrator.model.container import ContainerSpec
from orchestrator.model.files import ConfigObject, Secret
from orchestrator.model.task import TaskState
from orchestrator.state.cluster_state import ClusterState


def secrets_for(state: ClusterState, node_id: str) -> tuple[Secret, ...]:
    """The secrets that the node needs, ordered by id. Secrets that have since been removed are omitted."""
    needed = {
        reference.object_id
        for container in _unstarted_container_specs(state, node_id)
        for reference in container.secrets
    }
    return tuple(state.secrets[object_id] for object_id in sorted(needed) if object_id in state.secrets)


def configs_for(state: ClusterState, node_id: str) -> tuple[ConfigObject, ...]:
    """The configs that the node needs, ordered by id. Configs that have since been removed are omitted."""
    needed = {
        reference.object_id
        for container in _unstarted_container_specs(state, node_id)
        for reference in container.configs
    }
    return tuple(state.configs[object_id] for object_id in sorted(needed) if object_id in state.configs)


def _unstarted_container_specs(state: ClusterState, node_id: str) -> list[ContainerSpec]:
    return [
        task.spec.container
        for task in state.tasks_on_node(node_id)
        if task.is_desired and TaskState.ASSIGNED <= task.status.state < TaskState.STARTING
    ]

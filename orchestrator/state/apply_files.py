"""Applies secret and config actions to the state."""

from collections.abc import Callable, Iterable, Mapping

from orchestrator.model.container import ContainerSpec, FileReference
from orchestrator.model.errors import AlreadyExists, InvalidArgument, OutOfSequence
from orchestrator.model.files import ConfigObject, FileKind, Secret
from orchestrator.model.service import ServiceSpec
from orchestrator.state import actions as act
from orchestrator.state.cluster_state import ApplyContext, ClusterState

_File = Secret | ConfigObject


def create_secret(context: ApplyContext, action: act.CreateSecret) -> None:
    _create(context, FileKind.SECRET, context.state.secrets, action.secret)


def update_secret_labels(context: ApplyContext, action: act.UpdateSecretLabels) -> None:
    _relabel(context, context.state.secret(action.secret_id), action)


def remove_secret(context: ApplyContext, action: act.RemoveSecret) -> None:
    _remove(context, FileKind.SECRET, context.state.secret(action.secret_id), lambda container: container.secrets)


def create_config(context: ApplyContext, action: act.CreateConfig) -> None:
    _create(context, FileKind.CONFIG, context.state.configs, action.config)


def update_config_labels(context: ApplyContext, action: act.UpdateConfigLabels) -> None:
    _relabel(context, context.state.config(action.config_id), action)


def remove_config(context: ApplyContext, action: act.RemoveConfig) -> None:
    _remove(context, FileKind.CONFIG, context.state.config(action.config_id), lambda container: container.configs)


def check_files_exist(state: ClusterState, spec: ServiceSpec) -> None:
    """Raise `InvalidArgument` listing the spec's missing secrets, or else its missing configs."""
    container = spec.task.container
    _check_exist(FileKind.SECRET, state.secrets, container.secrets)
    _check_exist(FileKind.CONFIG, state.configs, container.configs)


def _check_exist(kind: FileKind, known: Mapping[str, _File], references: Iterable[FileReference]) -> None:
    missing = [reference.object_name for reference in references if reference.object_id not in known]
    if missing:
        plural = "s" if len(missing) > 1 else ""
        raise InvalidArgument(f"{kind}{plural} not found: {', '.join(missing)}")


def _create(context: ApplyContext, kind: FileKind, known: Mapping[str, _File], item: _File) -> None:
    if any(other.name == item.name for other in known.values()):
        raise AlreadyExists(f"{kind} {item.name} already exists")
    context.put(item, created_at=context.at)


def _relabel(context: ApplyContext, item: _File, action: act.UpdateSecretLabels | act.UpdateConfigLabels) -> None:
    if item.version != action.version:
        raise OutOfSequence
    context.put(item, labels=action.labels)


def _remove(
    context: ApplyContext,
    kind: FileKind,
    item: _File,
    references_of: Callable[[ContainerSpec], Iterable[FileReference]],
) -> None:
    users = [
        service.name
        for service in context.state.services.values()
        if any(reference.object_id == item.id for reference in references_of(service.spec.task.container))
    ]
    if users:
        plural = "s" if len(users) > 1 else ""
        raise InvalidArgument(f"{kind} '{item.name}' is in use by the following service{plural}: {', '.join(users)}")
    context.state.delete(item)

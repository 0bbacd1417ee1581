"""Swarm mode's placeholders, `{{.Task.Slot}}` and the like, in a task's settings and in its secrets and configs. Pure.

The grammar is in `template_expressions.py`. Names follow swarmkit's `template/context.go`, functions its `template.go`.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

from orchestrator.model.container import ContainerSpec, FileReference, Mount
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.files import FilePayload
from orchestrator.model.labels import Labels
from orchestrator.model.node import NodeDescription
from orchestrator.model.replacing import replace
from orchestrator.model.task import Task
from orchestrator.model.template_expressions import Function, Value, split_template

MAX_HOSTNAME_BYTES = 64
"""Linux's `__NEW_UTS_LEN`."""

_Lookup = Callable[[str], str]


def expand_template(text: str, task: Task, node: NodeDescription, lookups: Mapping[str, _Lookup] | None = None) -> str:
    """Expand swarm mode's placeholders in `text`, such as `{{.Task.Slot}}` or `{{index .Service.Labels "x"}}`.

    `lookups` are additional one-argument template functions: `{{env "HOME"}}`. Raises `InvalidArgument` for a
    placeholder that swarm mode's template context does not have.
    """
    if "{{" not in text:
        return text
    values = _template_values(task, node)
    functions = {**_FUNCTIONS, **{name: _unary_function(name, lookup) for name, lookup in (lookups or {}).items()}}
    return "".join(
        literal + (placeholder.value(values, functions) if placeholder else "")
        for literal, placeholder in split_template(text)
    )


def _unary_function(name: str, lookup: _Lookup) -> Function:
    def call(arguments: tuple[Value, ...]) -> str:
        (argument,) = _string_arguments(name, arguments, 1)
        return lookup(argument)

    return call


def _string_arguments(name: str, arguments: tuple[Value, ...], count: int | None = None) -> list[str]:
    """Check that the arguments are `count` strings (by default, at least one). Raises `InvalidArgument`."""
    texts = [argument for argument in arguments if isinstance(argument, str)]
    if len(texts) < len(arguments) or (not texts if count is None else len(texts) != count):
        raise InvalidArgument(
            f"template: wrong arguments for {name}: it takes {count or 'one or more'}, all of them strings"
        )
    return texts


def _index(arguments: tuple[Value, ...]) -> str:
    labels, *keys = arguments or ("",)
    if isinstance(labels, str):
        raise InvalidArgument("template: wrong arguments for index: it takes .Service.Labels and the name of a label")
    return labels.get(_string_arguments("index", tuple(keys), 1)[0], "")


def _join(arguments: tuple[Value, ...]) -> str:
    separator, *texts = _string_arguments("join", arguments)
    return separator.join(texts)


_FUNCTIONS: Mapping[str, Function] = {
    "index": _index,
    "join": _join,
    "print": lambda arguments: "".join(_string_arguments("print", arguments)),
}


def expand_container(task: Task, node: NodeDescription) -> ContainerSpec:
    """The task's container spec with templates expanded where swarm mode does: hostname, environment and mounts.

    Raises `InvalidArgument` with swarmkit's name for the field (`template/expand.go`), and also for a hostname that is
    too long for Linux.
    """
    container = task.spec.container
    with _expanding("mounts"):
        mounts = tuple(_expand_mount(mount, task, node) for mount in container.mounts)
    with _expanding("env"):
        env = tuple(expand_template(variable, task, node) for variable in container.env)
    with _expanding("hostname"):
        hostname = expand_template(container.hostname, task, node)
    if len(hostname.encode()) > MAX_HOSTNAME_BYTES:
        raise InvalidArgument(f"hostname {hostname} is too long: Linux allows at most {MAX_HOSTNAME_BYTES} characters")
    return replace(container, mounts=mounts, env=env, hostname=hostname)


@contextmanager
def _expanding(what: str) -> Iterator[None]:
    try:
        yield
    except InvalidArgument as error:
        raise InvalidArgument(f"expanding {what} failed: {error}") from error


def _expand_mount(mount: Mount, task: Task, node: NodeDescription) -> Mount:
    options = mount.options
    if mount.type == "volume" and "{{" in options:
        volume = mount.volume_options
        options = replace(
            volume,
            labels=_expand_values(volume.labels, task, node),
            driver_options=_expand_values(volume.driver_options, task, node),
        ).to_json()
    return replace(
        mount,
        source=expand_template(mount.source, task, node),
        target=expand_template(mount.target, task, node),
        options=options,
    )


def _expand_values(pairs: Labels, task: Task, node: NodeDescription) -> Labels:
    return tuple((name, expand_template(value, task, node)) for name, value in pairs)


def expand_payload(
    payload: FilePayload, task: Task, node: NodeDescription, payloads: Mapping[str, FilePayload]
) -> bytes:
    """The content that the task receives: expanded if the payload is a template, otherwise unchanged.

    A template may use the task's environment (`{{env "A"}}`, empty if unset) and, by their targets, its other secrets
    and configs, which are inserted unchanged. Raises `InvalidArgument`.
    """
    if not payload.templating:
        return payload.data
    container = task.spec.container
    variables = dict(variable.partition("=")[::2] for variable in reversed(container.env))
    lookups: dict[str, _Lookup] = {
        "env": lambda name: variables.get(name, ""),
        "secret": lambda target: _content("secret", container.secrets, target, payloads),
        "config": lambda target: _content("config", container.configs, target, payloads),
    }
    # Any bytes between the placeholders stay unchanged.
    text = payload.data.decode(errors="surrogateescape")
    return expand_template(text, task, node, lookups).encode(errors="surrogateescape")


def _content(kind: str, files: tuple[FileReference, ...], target: str, payloads: Mapping[str, FilePayload]) -> str:
    for file in files:
        if file.target == target and file.object_id in payloads:
            return payloads[file.object_id].data.decode(errors="surrogateescape")
    raise InvalidArgument(f"template: {kind} target {target} not found")


def _template_values(task: Task, node: NodeDescription) -> Mapping[str, Value]:
    return {
        ".Service.ID": task.service_id,
        ".Service.Name": task.service_name,
        ".Service.Labels": dict(task.labels),
        ".Node.ID": task.node_id,
        ".Node.Hostname": node.hostname,
        ".Node.Platform.Architecture": node.architecture,
        ".Node.Platform.OS": node.os,
        ".Task.ID": task.id,
        ".Task.Name": task.container_name,
        ".Task.Slot": str(task.slot or task.node_id),
    }

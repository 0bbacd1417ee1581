"""The paths of a task's secrets and configs on the node and in its container. Pure.

In the container they are where Docker puts them: secrets in /run/secrets, configs in /, and both at their target if
that is absolute (moby's `container/container_unix.go`).
"""

import re
from typing import Any

from msgspec import Struct

from orchestrator.model.container import FileReference
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.task import Task

SECRETS_DIRECTORY = "/run/secrets"
MAX_ID = 2**32 - 2
"""The largest user or group id in Linux."""


class TaskFile(Struct, frozen=True):
    """One secret or config of a task."""

    object_id: str
    object_name: str
    kind: str
    name: str
    """The file name in the task's directory on the node."""
    target: str
    """Absolute path in the container."""
    uid: int
    gid: int
    mode: int


def files_of(task: Task) -> tuple[TaskFile, ...]:
    """The files that the task mounts, secrets first. Raises `InvalidArgument` for a non-numeric owner."""
    container = task.spec.container
    secrets = [_file(number, "secret", SECRETS_DIRECTORY, item) for number, item in enumerate(container.secrets)]
    mounted = [config for config in container.configs if not config.runtime]
    return (*secrets, *(_file(number, "config", "", item) for number, item in enumerate(mounted)))


def mounts_of(task: Task, directory: str) -> list[dict[str, Any]]:
    """Docker's Mount objects for the task's files, read-only. `directory` contains the node's task directories."""
    return [
        {"Type": "bind", "Source": f"{directory}/{task.id}/{file.name}", "Target": file.target, "ReadOnly": True}
        for file in files_of(task)
    ]


def _file(number: int, kind: str, base: str, reference: FileReference) -> TaskFile:
    target = reference.target if reference.target.startswith("/") else f"{base}/{reference.target}"
    return TaskFile(
        object_id=reference.object_id,
        object_name=reference.object_name,
        kind=kind,
        # Numbered, because one object may be mounted several times under different targets and owners.
        name=f"{kind}-{number}",
        target=target,
        uid=_owner("uid", reference.uid, reference),
        gid=_owner("gid", reference.gid, reference),
        mode=reference.mode & 0o7777,
    )


def _owner(what: str, text: str, reference: FileReference) -> int:
    if not re.fullmatch("[0-9]{0,10}", text) or int(text or "0") > MAX_ID:
        raise InvalidArgument(f"{reference.object_name}: {what} {text!r} is not a numeric user or group id")
    return int(text or "0")

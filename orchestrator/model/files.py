"""Secrets and configs: small files that the cluster keeps, and mounts into the tasks that reference them.

A secret's payload is in the replicated state only as ciphertext; its key never is (`manager/secret_vault.py`). Sizes
and texts are swarmkit's (`manager/controlapi/{secret,config}.go`).
"""

from enum import StrEnum

from msgspec import Struct

from orchestrator.model.hiding import shown_without
from orchestrator.model.labels import Labels

TEMPLATING_DRIVER = "golang"
"""The only one that swarm mode has."""
MAX_SECRET_BYTES = 500 * 1024
MAX_CONFIG_BYTES = 1000 * 1024


class FileKind(StrEnum):
    """Secret or config, in Docker's words."""

    SECRET = "secret"
    CONFIG = "config"


class Secret(Struct, frozen=True):
    """A file whose content only tasks that name it can see."""

    __repr__ = shown_without("sealed")

    id: str
    name: str
    sealed: bytes
    """The payload, encrypted under the managers' key."""
    labels: Labels = ()
    templating: str = ""
    """The template language of the content, which each task gets filled in for itself; empty = no template."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0


class ConfigObject(Struct, frozen=True):
    """A file that every client of the managers can see."""

    __repr__ = shown_without("data")

    id: str
    name: str
    data: bytes
    labels: Labels = ()
    templating: str = ""
    """As of `Secret`."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0


class FilePayload(Struct, frozen=True):
    """The content of a secret or config on its way to a node that is about to start a task with it."""

    __repr__ = shown_without("data")

    object_id: str
    data: bytes
    templating: str = ""
    """As of `Secret`."""

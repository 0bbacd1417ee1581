"""Secrets and configs: small files that the cluster stores, and mounts into the tasks that reference them.

The replicated state holds a secret's payload only as ciphertext, and never holds its key (`manager/secret_vault.py`).
Size limits and messages are swarmkit's (`manager/controlapi/{secret,config}.go`).
"""

from enum import StrEnum

from msgspec import Struct

from orchestrator.model.labels import Labels
from orchestrator.model.redaction import redacted_repr

TEMPLATING_DRIVER = "golang"
"""The only templating driver that swarm mode supports."""
MAX_SECRET_BYTES = 500 * 1024
MAX_CONFIG_BYTES = 1000 * 1024


class FileKind(StrEnum):
    """Secret or config, spelled as in Docker's messages."""

    SECRET = "secret"
    CONFIG = "config"


class Secret(Struct, frozen=True):
    """A file whose content is visible only to the tasks that reference it."""

    __repr__ = redacted_repr("sealed")

    id: str
    name: str
    sealed: bytes
    """The payload, encrypted under the managers' key."""
    labels: Labels = ()
    templating: str = ""
    """The templating driver, which expands the content separately for each task; empty = no templating."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0


class ConfigObject(Struct, frozen=True):
    """A file whose content is visible to every API client."""

    __repr__ = redacted_repr("data")

    id: str
    name: str
    data: bytes
    labels: Labels = ()
    templating: str = ""
    """The templating driver, as in `Secret`."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0


class FilePayload(Struct, frozen=True):
    """The content of a secret or config, sent to a node that is about to start a task that references it."""

    __repr__ = redacted_repr("data")

    object_id: str
    data: bytes
    templating: str = ""
    """The templating driver, as in `Secret`."""

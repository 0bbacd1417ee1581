"""A replica's record of applied batches: recent changes for the event stream, and a hash chain over all."""

from collections.abc import Iterable
from hashlib import blake2b

import msgspec
from msgspec import Struct

from orchestrator.model.files import ConfigObject, Secret
from orchestrator.model.network import Network
from orchestrator.model.node import Node
from orchestrator.model.replacing import replace
from orchestrator.model.service import Service

DIGEST_BYTES = 16
"""Enough to detect divergence, but not tampering."""
HISTORY_LENGTH = 1024
"""The number of changes retained. Docker retains 256 events, for a node's containers and the swarm together."""

EventObject = Node | Service | Network | Secret | ConfigObject
"""Objects whose changes generate events. As in Docker, task changes do not."""


class ObjectChange(Struct, frozen=True):
    """One object before and after one batch."""

    number: int
    """Sequence number, local to this replica."""
    at: float
    """The batch's time, seconds since the epoch."""
    before: EventObject | None
    """None if the object was created."""
    after: EventObject | None
    """None if the object was removed."""


def without_payload(item: EventObject | None) -> EventObject | None:
    """Strip a secret's or config's payload: events never include it, and a thousand payloads may take a gigabyte."""
    if isinstance(item, Secret):
        return replace(item, sealed=b"")
    return replace(item, data=b"") if isinstance(item, ConfigObject) else item


def digest_after(
    before: str, revisions: tuple[int, ...], cluster: object, written: Iterable[tuple[str, object]]
) -> str:
    """The digest after one more batch. If replicas diverge at one entry, all their later digests differ.

    `written` has (id, new object), with None for a removal; `cluster` is None if unchanged. The hash covers the batch's
    effect instead of its bytes, so it detects a nondeterministic handler as well as a missing entry.
    """
    effect = msgspec.json.encode((before, revisions, cluster, list(written)))
    return blake2b(effect, digest_size=DIGEST_BYTES).hexdigest()

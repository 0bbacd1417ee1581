"""Serializes the state, batches and session messages.

The format is JSON, typed by msgspec from the objects' classes. Actions and messages are tagged with their class name. A
renamed class keeps its tag in `wire_name`, so that old Raft logs stay readable and older nodes understand it.
"""

from collections.abc import Mapping
from typing import Any, TypeVar, get_args

import msgspec

from orchestrator.model import session
from orchestrator.model.cluster import Cluster
from orchestrator.model.files import ConfigObject, Secret
from orchestrator.model.network import Network
from orchestrator.model.node import Node
from orchestrator.model.replacing import replace
from orchestrator.model.service import Service
from orchestrator.model.task import Task
from orchestrator.state.actions import Action, Batch
from orchestrator.state.apply import HANDLERS
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.levels import MIN_FEATURE_LEVEL, UnsupportedFeature, check_level, wire_name

Message = TypeVar("Message")

_ACTIONS: Mapping[str, type[Action]] = {wire_name(kind): kind for kind in HANDLERS}
_MESSAGES: Mapping[str, type] = {
    wire_name(kind): kind for kind in get_args(session.AgentMessage | session.ManagerMessage)
}
CACHE_SIZE = 1000
"""Size of the cache of encoded deltas: more than can be pending for agents."""

_TABLES: Mapping[str, Any] = {
    "nodes": list[Node],
    "networks": list[Network],
    "secrets": list[Secret],
    "configs": list[ConfigObject],
    "services": list[Service],
    "tasks": list[Task],
}


def encode_batch(batch: Batch) -> bytes:
    """A batch as JSON: {"at": seconds, "actions": [[tag, fields], ...]}."""
    named = [[wire_name(type(action)), action] for action in batch.actions]
    return msgspec.json.encode({"at": batch.at, "actions": named})


def decode_batch(data: bytes) -> Batch:
    """Inverse of `encode_batch`.

    Raises `ValueError` on invalid data, and `UnsupportedFeature` on a newer version's batch.
    """
    raw = msgspec.json.decode(data)
    return Batch(at=raw["at"], actions=tuple(_decode_action(name, fields) for name, fields in raw["actions"]))


def _decode_action(name: str, fields: Any) -> Action:
    if name not in _ACTIONS:
        raise UnsupportedFeature(f"the change {name}")
    try:
        return msgspec.convert(fields, _ACTIONS[name])
    except msgspec.ValidationError as error:
        raise UnsupportedFeature(f"a change {name}: {error}") from error


def encode_message(message: session.AgentMessage | session.ManagerMessage) -> bytes:
    """A session message as JSON: [tag, fields]."""
    return msgspec.json.encode([wire_name(type(message)), message])


class MessageEncoder:
    """`encode_message` with a cache: a service or node delta that goes to several agents is encoded once."""

    def __init__(self) -> None:
        self._encoded: dict[int, tuple[object, msgspec.Raw]] = {}
        """Keyed by `id(delta)`. The entry references the delta, so that its id cannot be reused."""

    def encode(self, message: session.ManagerMessage) -> bytes:
        """Return the same bytes as `encode_message`."""
        if isinstance(message, session.AssignmentsDelta) and (message.services or message.nodes):
            services: Any = tuple(map(self._encode_cached, message.services))
            nodes: Any = self._encode_cached(message.nodes) if message.nodes else None
            message = replace(message, services=services, nodes=nodes)
        return encode_message(message)

    def _encode_cached(self, delta: object) -> msgspec.Raw:
        cached = self._encoded.get(id(delta))
        if cached is None:
            if len(self._encoded) >= CACHE_SIZE:
                del self._encoded[next(iter(self._encoded))]
            cached = self._encoded[id(delta)] = (delta, msgspec.Raw(msgspec.json.encode(delta)))
        return cached[1]


def decode_message(data: bytes | str) -> Any:
    """Inverse of `encode_message`. Raises `ValueError` on invalid data."""
    try:
        name, fields = msgspec.json.decode(data, type=tuple[str, msgspec.Raw])
        if name not in _MESSAGES:
            raise ValueError("not a session message")
        return msgspec.json.decode(fields, type=_MESSAGES[name])
    except RecursionError as error:
        raise ValueError("not a session message: too deep") from error


def encode_state(state: ClusterState) -> bytes:
    """Encode a snapshot. It preserves iteration order, which is part of the state."""
    return msgspec.json.encode(
        {
            # Versions without feature levels ignore this key; they only ever receive first-level snapshots.
            "level": state.level,
            "index": state.index,
            "network_revision": state.network_revision,
            "withdrawn_revision": state.withdrawn_revision,
            "digest": state.digest,
            "cluster": state.cluster,
            **{name: list(getattr(state, name).values()) for name in _TABLES},
        }
    )


def decode_state(data: bytes) -> ClusterState:
    """Inverse of `encode_state`; rebuilds the indexes.

    Raises `ValueError` on a corrupt snapshot, and `UnsupportedFeature` on a newer version's snapshot.
    """
    # Snapshots of versions without secrets and configs lack both tables.
    raw = {"secrets": [], "configs": [], **msgspec.json.decode(data)}
    level = raw.get("level", MIN_FEATURE_LEVEL)
    check_level(level)
    state = ClusterState()
    with state.transaction():
        state.cluster = msgspec.convert(raw["cluster"], Cluster | None)
        for name, kind in _TABLES.items():
            for item in msgspec.convert(raw[name], kind):
                state.put(item)
        state.level = level
        state.index = raw["index"]
        state.network_revision = raw["network_revision"]
        # Older snapshots lack both keys. The network revision is an upper bound for the withdrawn revision.
        state.withdrawn_revision = raw.get("withdrawn_revision", state.network_revision)
        state.digest = raw.get("digest", "")
    return state

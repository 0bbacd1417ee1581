"""Renaming a class or field in the code must not rename it on the wire or on disk.

`test_levels.py` checks the replicated state. This module checks all other serialized structs.
"""

from collections.abc import Iterator, Set
from pathlib import Path
from typing import Any, get_args

from msgspec import Struct
from msgspec.structs import fields

from orchestrator.model.consensus import ConsensusStatus
from orchestrator.model.session import JoinReply, JoinRequest, RenewRequest
from orchestrator.network.gossip.message_rules import Message
from orchestrator.node import membership_storage
from orchestrator.raft.snapshots import Snapshot
from orchestrator.raft.stable_node import StableNode
from orchestrator.state import codec
from tests.unit.orchestrator.state.stored_names import stored_names

WIRE_NAMES = Path(__file__).with_name("wire_names.txt")
ROOTS = {
    **codec._MESSAGES,
    "join-request": JoinRequest,
    "join-reply": JoinReply,
    "renew-request": RenewRequest,
    "gossip": Message,
    "snapshot": Snapshot,
    "membership": membership_storage._Content,
    "raft-status": ConsensusStatus,
}


def field_paths(path: str, kind: Any, stored: Set[str]) -> Iterator[str]:
    """The serialized names of the type's fields, as dotted paths. Classes of the replicated state are not entered."""
    for part in get_args(kind):
        yield from field_paths(path, part, stored)
    if isinstance(kind, type) and issubclass(kind, Struct) and kind.__name__ not in stored:
        for field in fields(kind):
            yield f"{path}.{field.encode_name}"
            yield from field_paths(f"{path}.{field.encode_name}", field.type, stored)


def wire_names() -> set[str]:
    stored = stored_names()
    return {name for root, kind in ROOTS.items() for name in field_paths(root, kind, stored)}


def test_serialized_names_do_not_change() -> None:
    recorded, present = set(WIRE_NAMES.read_text(encoding="utf-8").split()), wire_names()
    assert sorted(recorded - present) == [], "Other versions use these names: keep them with `field(name=...)`."
    assert sorted(present - recorded) == [], f"Add these names to {WIRE_NAMES.name}."


def test_a_pickled_raft_node_keeps_its_import_path() -> None:
    """Journals contain it, and managers of other versions unpickle it."""
    assert (StableNode.__module__, StableNode.__qualname__) == ("orchestrator.raft.stable_node", "StableNode")

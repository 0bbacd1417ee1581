"""Raft's log matching as in the paper (figure 2, AppendEntries, steps 3 to 5). PySyncObj leaves out a part of it.

PySyncObj's follower deletes everything after `prevLogIdx` without comparing terms, and its leader repeats entries that
are not acknowledged yet. So a follower deletes entries that it has acknowledged and applied, and gets them back from
the same message, or from a later one if they do not fit. If the leader dies in between, committed entries are lost.
This module removes what the follower already has from a message before PySyncObj sees it. Pure functions.
"""

from collections.abc import Callable, Mapping
from typing import Any

Entry = tuple[bytes, int, int]
"""(command, index, term)."""
TermAt = Callable[[int], int | None]
"""Returns the term of the follower's entry at an index; None if there is no such entry."""


HEARTBEAT_RESPONSE: Mapping[str, Any] = {"type": "next_node_idx", "next_node_idx": 0, "reset": False, "success": False}
"""A heartbeat response: it reports nothing about the log."""


def trim(message: Mapping[str, Any], term_at: TermAt) -> Mapping[str, Any]:
    """The `append_entries` message without the first entries that the follower already has."""
    previous, entries = message["prevLogIdx"], message["entries"]
    if term_at(previous) != message["prevLogTerm"]:
        return message
    known = 0
    while known < len(entries) and term_at(entries[known][1]) == entries[known][2]:
        known += 1
    if not known:
        return message
    _, index, term = entries[known - 1]
    return {**message, "prevLogIdx": index, "prevLogTerm": term, "entries": entries[known:]}


def is_prefix_of_log(message: Mapping[str, Any], term_at: TermAt) -> bool:
    """Whether a trimmed message is empty and ends before the follower's log does. Then nothing conflicts."""
    previous = message["prevLogIdx"]
    matches = term_at(previous) == message["prevLogTerm"]
    return matches and not message["entries"] and term_at(previous + 1) is not None


def as_heartbeat(message: Mapping[str, Any], commit_index: int) -> Mapping[str, Any]:
    """The message as a heartbeat, without entries or snapshot, so that PySyncObj does not change the log.

    `commit_index` must not exceed what is known to match the leader's log.
    """
    dropped = ("prevLogIdx", "prevLogTerm", "entries", "serialized")
    kept = {key: value for key, value in message.items() if key not in dropped}
    return {**kept, "commit_index": commit_index}


def acknowledgement(index: int) -> Mapping[str, Any]:
    """The follower's response when it has all entries up to this index."""
    return {"type": "next_node_idx", "next_node_idx": index + 1, "reset": False, "success": True}


def is_old_snapshot(message: Mapping[str, Any], term_at: TermAt) -> bool:
    """Whether the `append_entries` message is a chunk of a snapshot whose last entry the follower has.

    PySyncObj would discard the follower's entries after it.
    """
    return "last_index" in message and term_at(message["last_index"]) == message["last_term"]

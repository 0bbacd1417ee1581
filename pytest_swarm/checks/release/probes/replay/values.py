"""Compares the JSON values that were the same in the recording and in all replays of the control."""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from pytest_swarm.analysis.responses.differences import quote_keys
from pytest_swarm.checks.release.probes.replay.json_fields import Path, objects_in
from pytest_swarm.stack.client.messages import Response
from swarm_loadgen.crawl.words import phrases, words
from swarm_loadgen.masking import Mask
from swarm_loadgen.server_text import member_path

ID_NAME = re.compile(r"(?:^|_)(?:id|pk|uuid|guid)$|[a-z](?:Id|ID)$")
_IDENTITY = re.compile(r"name|title|slug|e-?mail|login|^(?:user|id|uuid)$", re.IGNORECASE)
_MAX_DEPTH = 8
_MAX_MEMBERS = 5000
_MAX_ITEMS = 50
_TIME = re.compile(r"\d:\d\d|\d{4}-\d\d-\d\d|^1\d{9}(?:\d{3})?(?:\.\d+)?$")
_INCIDENTAL = phrases(r"host(?:name)?|pod|instance|pid|uptime|elapsed|took|latency|ms|age|ago")
"""The names of values that only seem constant in a short control on one task."""
_MAY_CHANGE = phrases(
    r"v|version|revision|rev|build|release|schema|format|expires|ttl|timeout|duration|seconds|max|limit|remaining|left"
    r"|rank|position|score|size|latest|last|new|can|beta|features?|cached?|available|stock|views|visits|hits|seen"
    r"|pending|queued|running|progress|process(?:ed|ing)|ready|done|completed?|finished|sent|synced|indexed|attempts"
)
"""The names of values that describe the release, other rows, or the progress of a background job."""


@dataclasses.dataclass(frozen=True, repr=False)
class Ownership:
    """What identifies the resources that one replay has created."""

    ids: Collection[str] = ()
    restore: Callable[[str], str] = str
    """Replaces the names that the replay generated with the recorded ones."""
    is_addressed: bool = False
    """Whether the request's path ends in such an id or name."""


@dataclasses.dataclass(frozen=True, repr=False)
class Values:
    members: Mapping[Path, list[Any]] = dataclasses.field(default_factory=dict)
    own: frozenset[Path] = frozenset()
    """The members of resources that the replay itself has created."""

    def shared_with(self, other: Values) -> Values:
        """Return the members that are the same in both, with the `own` paths of `other`."""
        shared = {path: value for path, value in self.members.items() if other.members.get(path) == value}
        return Values(shared, other.own)


def members_of(response: Response) -> dict[Path, list[Any]]:
    """Return the scalars of a JSON body by their path. The items of a list share one path."""
    found: dict[Path, list[Any]] = {}
    for path, members in _objects_of(response):
        for name, value in members.items():
            items = value[:_MAX_ITEMS] if isinstance(value, list) else [value]
            if scalars := [item for item in items if not isinstance(item, dict | list)]:
                found.setdefault((*path, name), []).extend(scalars)
    return found


def values_of(response: Response, ownership: Ownership) -> Values:
    """Return the comparable values: no ids and times, and each list in a fixed order."""
    members = {
        path: sorted((ownership.restore(value) if isinstance(value, str) else value for value in values), key=str)
        for path, values in members_of(response).items()
        if not (ID_NAME.search(path[-1]) or any(_TIME.search(str(value)[:100]) for value in values))
    }
    own = {
        (*path, name)
        for path, members in _objects_of(response)
        if (ownership.is_addressed and path in ((), ("data",))) or _is_own(members, ownership)
        for name in members
    }
    return Values(members, frozenset(own))


def compare(now: Values, stable: Values, sent: Collection[str], mask: Mask) -> tuple[str, bool]:
    """Return how the values differ, and whether one is wrong. `sent` has the values of the recorded writes."""
    changed = {
        path: (now.members[path], before)
        for path, before in stable.members.items()
        if now.members.get(path, before) != before and not _INCIDENTAL.search(words(path[-1]))
    }
    for path, (new, old) in changed.items():
        if path in now.own & stable.own and len(new) == len(old) == 1 and _is_wrong(path[-1], new[0], old[0], sent):
            # Any other value may be personal or secret.
            shown = [json.dumps(value) if isinstance(value, bool | None) else "" for value in (new[0], old[0])]
            what = " instead of ".join(shown) if all(shown) else shown[0] or "another value"
            return f'has {what} in "{member_path(path, mask)}" of what this replay wrote', True
    names = sorted({member_path(path, mask) for path in changed})
    return f"has another value in {quote_keys(names)}" if names else "", False


def _is_wrong(name: str, new: Any, old: Any, sent: Collection[str]) -> bool:
    """Whether a changed value is wrong. A release may reword a text, fill in a value, or normalise the input."""
    if old is None or _MAY_CHANGE.search(words(name)):
        return False
    if new is None:
        return bool(old)
    if isinstance(old, str):
        return old in sent and _letters(old) not in _letters(str(new))
    return not isinstance(new, str)


def _letters(text: str) -> str:
    return "".join(filter(str.isalnum, text.casefold()))


def _is_own(members: Mapping[str, Any], ownership: Ownership) -> bool:
    has_id = any(str(members.get(name)) in ownership.ids for name in ("id", "pk", "uuid", "_id"))
    names = (value for name, value in members.items() if isinstance(value, str) and _IDENTITY.search(name))
    return has_id or any(ownership.restore(name) != name for name in names)


def _objects_of(response: Response) -> Iterator[tuple[Path, dict[str, Any]]]:
    count = 0
    for path, members in objects_in(response.document, _MAX_DEPTH, _MAX_ITEMS):
        if (count := count + len(members)) > _MAX_MEMBERS:
            return
        yield path, members

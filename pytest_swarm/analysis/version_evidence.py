"""Whether anything behind an address was seen to change: else a count of losses says nothing about a deploy. Pure.

A change is told by answers that are unlike all those before the command. What differed already then, from one answer to
the next or from one second to the next, tells nothing.
"""

from __future__ import annotations

import itertools
import math
from collections import defaultdict
from collections.abc import Callable, Hashable, Mapping, Sequence

from swarm_loadgen.record import ANSWERED, ClientRecord

_WINDOW = 20
_ENOUGH = 4
"""So many of a window's answers: a new server may be one of several, and an answer that is rare is no new version."""
_SHORT = 3
"""Of fewer answers than a window has, one in so many is enough."""
_LAST = 8
_LEAST_CLIENTS = 2
_LIMIT = 100
"""Servers that end connections after so many requests have a multiple of it as their limit."""
_ALIKE = 0.1

Sign = Callable[[ClientRecord], Hashable]
"""What an answer says of its version or its server; None if it says nothing."""


def _imprint(part: int) -> Sign:
    return lambda record: None if record.imprint is None else record.imprint.split(".")[part]


_SIGNS: Sequence[Sign] = (
    lambda record: record.version or "",
    lambda record: record.task or "",
    lambda record: record.server or "",
    _imprint(0),
)
_TEXTS = tuple(map(_imprint, (1, 2, 3)))


class ResponseHistory:
    """The good answers to one question before a command `began`, and those that were asked for since."""

    def __init__(self, records: Sequence[ClientRecord], began: float) -> None:
        good = sorted((each for each in records if each.request_class == ANSWERED), key=lambda each: each.scheduled)
        self._before = [each for each in good if each.finished < began]
        self._since = [each for each in good if each.scheduled >= began]

    def have_changed(self) -> bool:
        """Whether they name another version or server than those before. What they look like, the ledger compares."""
        return any(map(self._tells, _SIGNS))

    def say_something_else(self) -> bool:
        """Whether their text is unlike any before. That may also be news in a service that is the same."""
        return any(map(self._tells, _TEXTS))

    def constant_version(self) -> str:
        """The version that all of them name, before the command and since; empty if there is none."""
        versions = {each.version for each in (*self._before, *self._since)}
        return (versions.pop() or "") if len(versions) == 1 else ""

    def were_cached(self) -> bool:
        """Whether no request since the command began has reached the origin server."""
        return bool(self._since) and all(each.cached for each in self._since)

    def are_mixed(self, finished: float) -> bool:
        """Whether the last ones after the command are from both: some unlike all before it, and some like those."""
        sign = next(filter(self._tells, (*_SIGNS, *_TEXTS)), None)
        if sign is None:
            return False
        before = set(_said(self._before, sign))
        after = _said([each for each in self._since if each.scheduled >= finished], sign)
        last = after[-min(_LAST, math.ceil(len(after) / 2)) :]
        return len({each in before for each in last}) > 1

    def _tells(self, sign: Sign) -> bool:
        """Whether answers since then say what none before did, and that did not vary already before."""
        before, since = _said(self._before, sign), _said(self._since, sign)
        half = len(before) // 2
        return _has_unlike(before, since) and not _has_unlike(before[:half], before[half:])


def _said(records: Sequence[ClientRecord], sign: Sign) -> list[Hashable]:
    return [value for each in records if (value := sign(each)) is not None]


def _has_unlike(known: Sequence[Hashable], later: Sequence[Hashable]) -> bool:
    """Whether enough answers within a window are unlike any that is known."""
    if not known or not later:
        return False
    values = set(known)
    so_far = [0, *itertools.accumulate(each not in values for each in later)]
    width = min(_WINDOW, len(later))
    enough = min(_ENOUGH, math.ceil(width / _SHORT))
    return any(end - start >= enough for start, end in zip(so_far, so_far[width:], strict=False))


def have_all_reconnected(records: Sequence[ClientRecord], began: float) -> bool:
    """Whether each client kept its connection until the command, and was cut off since by more than a limit.

    A reload that changes no answer is seen by this alone.
    """
    before = _last_uses([each for each in records if each.scheduled < began])
    if len(before) < _LEAST_CLIENTS or any(len(each) > 1 for each in before.values()):
        return False
    all_used = _last_uses(records)
    # In a long run, a server may end each connection several times by itself.
    ended = list(zip(*(list(all_used[name].values())[:-1] for name in before), strict=False))
    return any(not _is_limit(last, earlier) for last, earlier in zip(ended, [(), *ended], strict=False))


def _is_limit(last: Sequence[ClientRecord], earlier: Sequence[ClientRecord]) -> bool:
    """Whether the server may have closed these connections by itself: after 100 requests, or all at the same age.

    `earlier` are the last requests over the connections before these.
    """
    if 2 * sum(not each.nth_on_connection % _LIMIT for each in last) > len(last):
        return True
    ages = [each.connection_age for each in last]
    if earlier:
        return abs(min(ages) / max(min(each.connection_age for each in earlier), 0.001) - 1) < _ALIKE
    opened = [each.scheduled - each.connection_age for each in last]
    return max(ages) - min(ages) < (max(opened) - min(opened)) / 2


def _last_uses(records: Sequence[ClientRecord]) -> Mapping[str, dict[str, ClientRecord]]:
    """The last request over each connection, in their order, by the clients that keep them."""
    keeping = {_client(each) for each in records if each.reused}
    found: dict[str, dict[str, ClientRecord]] = defaultdict(dict)
    for each in sorted(records, key=lambda record: record.scheduled):
        if each.connection and _client(each) in keeping:
            found[_client(each)][each.connection] = each
    return found


def _client(record: ClientRecord) -> str:
    """A connection is named after its client, with a number."""
    return (record.connection or "").rpartition("-")[0]

"""Looks for evidence that a deploy changed anything behind a URL. Without it, zero losses prove nothing. Pure.

Evidence is a value that no response had before the command, in a signal (a header or a body hash) that was stable.
"""

from __future__ import annotations

import functools
import math
import operator
from array import array
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.responses.significance import STRICT_LEVEL, is_significant
from swarm_loadgen.record import ANSWERED, ClientRecord

_MIN_NEW = 4  # responses with a new value that are needed: a rare variant is not a new version
_MIN_NEW_SHARE = 1 / 3  # or this share of a small sample: the new server may be one of several
_TAIL = 8  # how many of the last responses are checked for mixed versions
_MIN_CLIENTS = 2
_REQUEST_LIMIT_STEP = 100  # servers limit the requests per connection to a multiple of this
_AGE_TOLERANCE = 0.1
_UNCHANGED = "="
_route = operator.attrgetter("method", "path")


class Fingerprint(NamedTuple):
    """The hashes in `ClientRecord.imprint`."""

    headers: str
    stable_words: str
    assets: str
    short_body: str


Signal = Callable[[ClientRecord], str | None]
"""Reads one value from a response; None if the response was not sampled for it."""


@functools.lru_cache(maxsize=256)
def _parse_fingerprint(imprint: str) -> Fingerprint:
    return Fingerprint(*imprint.split(".", 3))


def _from_fingerprint(part: Callable[[Fingerprint], str]) -> Signal:
    return lambda record: None if record.imprint is None else part(_parse_fingerprint(record.imprint))


_IDENTITY: Sequence[Signal] = (
    lambda record: record.version or "",
    lambda record: record.task or "",
    lambda record: record.server or "",
    _from_fingerprint(lambda hashes: hashes.headers),
)
_BODY = (
    _from_fingerprint(lambda hashes: hashes.stable_words),
    _from_fingerprint(lambda hashes: hashes.assets),
    _from_fingerprint(lambda hashes: hashes.short_body),
)


class ResponseHistory:
    """The successful responses of one or many routes before a command `began`, and since."""

    def __init__(self, records: Sequence[ClientRecord], began: float) -> None:
        good = sorted(
            (record for record in records if record.request_class == ANSWERED), key=lambda record: record.scheduled
        )
        self._before = [record for record in good if record.finished < began]
        self._since = [record for record in good if record.scheduled >= began]
        self._changed: dict[Signal, bool] = {}

    def have_changed(self) -> bool:
        """Whether the responses identify another version or server. `classify` compares their structure."""
        return any(map(self._has_changed, _IDENTITY))

    def has_new_body(self) -> bool:
        """Whether the body is new. That may also be new content from an unchanged service."""
        return any(map(self._has_changed, _BODY))

    def constant_version(self) -> str:
        """Return the version that all responses report, or an empty string."""
        versions = {record.version for record in (*self._before, *self._since)}
        return (versions.pop() or "") if len(versions) == 1 else ""

    def were_cached(self) -> bool:
        """Whether no request since the command began has reached the origin server."""
        return bool(self._since) and all(record.cached for record in self._since)

    def are_mixed(self, finished: float) -> bool:
        """Whether the last responses after the command `finished` still come from both versions."""
        signal = next(filter(self._has_changed, (*_IDENTITY, *_BODY)), None)
        if signal is None:
            return False
        # Only routes that change count: those with a new value, and others that named the same version as these.
        versions = {_route(record): record.version for record in self._before}
        groups = {route: (signal is _IDENTITY[0] and version) or route for route, version in versions.items()}
        read = self._by_route(signal)
        known = {_UNCHANGED, *_values(self._before, read)}
        changed = {
            groups[_route(record)]
            for record in self._since
            if (value := read(record)) is not None and value not in known
        }
        late = [
            record for record in self._since if record.scheduled >= finished and groups.get(_route(record)) in changed
        ]
        after = _values(late, read)
        return len({value in known for value in after[-min(_TAIL, math.ceil(len(after) / 2)) :]}) > 1

    def _has_changed(self, signal: Signal) -> bool:
        if signal not in self._changed:
            read = self._by_route(signal)
            before = _values(self._before, read)
            half = len(before) // 2
            is_stable = not _has_new_values(before[:half], before[half:])
            self._changed[signal] = is_stable and _has_new_values(before, _values(self._since, read))
        return self._changed[signal]

    def _by_route(self, signal: Signal) -> Signal:
        """Return the signal relative to each route's first response, so that all routes form one sample."""
        firsts = {_route(record): record for record in reversed(self._before) if signal(record) is not None}

        def read(record: ClientRecord) -> str | None:
            first = firsts.get(_route(record))
            value = signal(record)
            # That many first responses equal themselves says nothing about how stable the signal is.
            if first is None or (first is record and len(firsts) > 1):
                return None
            return _UNCHANGED if value == signal(first) else value

        return read


def _values(records: Sequence[ClientRecord], signal: Signal) -> list[str]:
    return [value for record in records if (value := signal(record)) is not None]


def _has_new_values(baseline: Sequence[str], later: Sequence[str]) -> bool:
    if not baseline or not later:
        return False
    known = Counter(baseline)
    positions = array("L", (index for index, value in enumerate(later) if value not in known))
    # Values that occur only once show how often a new value appears without any change.
    one_offs = list(known.values()).count(1) if len(baseline) > 1 else 0
    # The few responses of a slow service cannot reach the strict level, and a real deploy would be reported as
    # unproven. Only one endpoint is tested here, so the level is relaxed to what its baseline can resolve.
    level = max(STRICT_LEVEL, 1 / len(baseline))
    min_count = min(_MIN_NEW, math.ceil(len(later) * _MIN_NEW_SHARE))
    # The last few are tested on their own too, so that an early outlier cannot dilute a late change.
    return len(positions) >= min_count and any(
        is_significant(count, positions[-1] - positions[-count] + 1, len(baseline), one_offs, level)
        for count in (len(positions), min_count)
    )


def have_all_reconnected(records: Sequence[ClientRecord], began: float) -> bool:
    """Whether all keep-alive connections lasted until the command and were then closed, not by a server limit.

    This is the only evidence of a reload that changes no response.
    """
    before = _last_requests([record for record in records if record.scheduled < began])
    if len(before) < _MIN_CLIENTS or any(len(connections) > 1 for connections in before.values()):
        return False
    by_client = _last_requests(records)
    # In a long run, a server limit may close each client's connection several times.
    rounds = list(zip(*(list(by_client[client].values())[:-1] for client in before), strict=False))
    return any(not _hit_limit(last, previous) for last, previous in zip(rounds, [(), *rounds], strict=False))


def _hit_limit(last: Sequence[ClientRecord], previous: Sequence[ClientRecord]) -> bool:
    """Whether a limit on requests or age may have closed the connections that these requests were the last on."""
    if 2 * sum(not record.nth_on_connection % _REQUEST_LIMIT_STEP for record in last) > len(last):
        return True
    ages = [record.connection_age for record in last]
    if previous:
        return abs(min(ages) / max(min(record.connection_age for record in previous), 0.001) - 1) < _AGE_TOLERANCE
    opened = [record.scheduled - record.connection_age for record in last]
    return max(ages) - min(ages) < (max(opened) - min(opened)) / 2


def _last_requests(records: Sequence[ClientRecord]) -> Mapping[str, dict[str, ClientRecord]]:
    """Return the last request on each connection, in order, for each client that uses keep-alive."""
    keep_alive = {_client(record.connection or "") for record in records if record.reused}
    by_client: dict[str, dict[str, ClientRecord]] = defaultdict(dict)
    for record in sorted(records, key=lambda record: record.scheduled):
        if (connection := record.connection) and (client := _client(connection)) in keep_alive:
            by_client[client][connection] = record
    return by_client


def _client(connection: str) -> str:
    return connection.rpartition("-")[0]  # a connection is named CLIENT-NUMBER

"""Finds JSON values that were constant before a change and differ after it. Pure.

The load generator omits the values that are expected to change, such as clocks and versions.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.responses.differences import Difference, DifferenceCode, quote_keys
from swarm_loadgen.record import ANSWERED, ClientRecord

_LITERAL = "="  # marks an item of `ClientRecord.values` that is a value, not a hash

Document = tuple[tuple[str, ...], str]
"""The keys of a response, and its `values`."""


def changed_values(
    before: Iterable[ClientRecord], after: Iterable[ClientRecord]
) -> Mapping[Document | None, Difference]:
    """Return the differences of the responses after the change, by their `document_of`."""
    baseline = [set(_items(document)) for document in _documents(before)]
    constants = {key: value for key, value in (set.intersection(*baseline) if baseline else ()) if value}
    if not constants:
        return {}
    changed = {
        document: {key: value for key, value in _items(document) if value and constants.get(key, value) != value}
        for document in _documents(after)
    }
    hashes = defaultdict(set)
    for changed_values in changed.values():
        for key, value in changed_values.items():
            if not value.startswith(_LITERAL):
                hashes[key].add(value)
    # A deploy changes a value once. A hashed value that keeps changing is a slow clock or counter, and is ignored.
    ticking = {key for key, values in hashes.items() if len(values) > 1}
    return {
        document: _difference(keys, values, constants)
        for document, values in changed.items()
        if (keys := sorted(values.keys() - ticking))
    }


def document_of(record: ClientRecord) -> Document | None:
    """Return None unless the response is successful, and has JSON values."""
    if record.request_class == ANSWERED and record.values and record.shape and record.shape.keys:
        return record.shape.keys, record.values
    return None


def _documents(records: Iterable[ClientRecord]) -> set[Document]:
    """Equal documents are compared only once."""
    return set(filter(None, map(document_of, records)))


def _items(document: Document) -> Iterator[tuple[str, str]]:
    keys, values = document
    return zip(keys, values.split(","), strict=False)


def _difference(keys: Sequence[str], values: Mapping[str, str], constants: Mapping[str, str]) -> Difference:
    shown = next((key for key in keys if values[key].startswith(_LITERAL)), None)
    if shown is None:
        return Difference(DifferenceCode.HASHED_VALUE, (quote_keys(keys),))
    before = f" instead of {constants[shown][1:]}" if constants[shown].startswith(_LITERAL) else ""
    others = f", and another value in {quote_keys([key for key in keys if key != shown])}" if len(keys) > 1 else ""
    return Difference(DifferenceCode.VALUE, (values[shown][1:] + before, shown, others))

"""Reads the last documents of a MongoDB server's collections as the rows of tables. The values stay in the probe."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any

from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import LastRows
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_sources import VALUE_LENGTH, limit_for
from pytest_swarm.stack.database.mongo_client import as_os_error, collections_of, connect, texts_of

_ORDERED_KEYS = ("ObjectId", "int", "Int64")
"""The types of `_id` that put new documents last."""


class MongoSource:
    """Its methods raise OSError."""

    def __init__(self, plan: Mapping[str, Any]) -> None:
        self._client = connect(plan)
        self._batches: dict[str, list[bytes]] = {}
        self._has_read = False

    def read(self, wanted: Collection[str] | None) -> dict[str, LastRows]:
        from bson import decode_all

        readings = {}
        limit = limit_for(wanted, is_read_whole=False)
        with as_os_error():
            collections = list(collections_of(self._client))
            uses = Counter(collection.name for collection in collections)
            for collection in collections:
                name = collection.full_name if uses[collection.name] > 1 else collection.name
                if wanted is not None and name not in wanted:
                    continue
                if self._has_read and name not in self._batches:
                    # A collection begins with its first document, which is as new as the later ones.
                    self._batches[name] = []
                    readings[name] = LastRows({}, is_whole=True, is_sparse=True)
                    continue
                fields = {"data": False} if name.endswith(".chunks") else None  # GridFS keeps whole files there
                batches: list[Any] = list(collection.find_raw_batches({}, fields, sort=[("_id", -1)], limit=limit))
                if batches != self._batches.get(name):
                    self._batches[name] = batches
                    documents = decode_all(b"".join(batches), collection.codec_options)
                    rows = {repr(document["_id"]): texts_of(document, VALUE_LENGTH) for document in documents}
                    is_ordered = all(type(document["_id"]).__name__ in _ORDERED_KEYS for document in documents)
                    readings[name] = LastRows(rows, len(rows) < limit, len(rows) < limit or is_ordered, is_sparse=True)
        self._has_read = True
        return readings

    def close(self) -> None:
        self._client.close()

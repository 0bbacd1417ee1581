"""Counts and fingerprints the documents of a MongoDB server, on its node. A document's fields are its columns."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from pytest_swarm.checks.schema.fingerprints import FEWEST_ROWS, VALUE_LENGTH, Row, SampledTable, row_of, sample_size
from pytest_swarm.stack.database.mongo_client import Document, print_by_database, texts_of

if TYPE_CHECKING:
    from pymongo.collection import Collection

_USUAL_FIELDS = 10
_KEY = "_id"
_RANK = {"$toHashedIndexKey": f"${_KEY}"}


def _tables_of(collections: list[Collection[Document]], plan: Mapping[str, Any]) -> list[SampledTable]:
    counts = [collection.count_documents({}) for collection in collections]
    size = sample_size([(rows, _USUAL_FIELDS) for rows in counts])
    return [_sampled(each, rows, size, plan["salt"]) for each, rows in zip(collections, counts, strict=True)]


def _sampled(collection: Collection[Document], rows: int, size: int, salt: str) -> SampledTable:
    def hashed(documents: Iterable[Document]) -> list[Row]:
        texts = (texts_of(document, VALUE_LENGTH).items() for document in documents)
        return [row_of(((field, text.encode()) for field, text in each), salt) for each in texts]

    # GridFS keeps whole files there.
    fields = {"data": False} if collection.name.endswith(".chunks") else None
    ranked = collection.aggregate([{"$project": {"rank": _RANK}}, {"$sort": {"rank": 1}}, {"$limit": size}])
    keys = [document[_KEY] for document in ranked]
    by_key = {row.get(_KEY): row for row in hashed(collection.find({_KEY: {"$in": keys}}, fields))}
    sample = [by_key[row.get(_KEY)] for row in hashed({_KEY: key} for key in keys) if row.get(_KEY) in by_key]
    newest = None if len(keys) < size else hashed(collection.find({}, fields).sort(_KEY, -1).limit(FEWEST_ROWS))
    columns = tuple(sorted({_KEY, *(field for row in sample for field in row)}))
    return SampledTable(collection.name, columns, (_KEY,), rows, sample, newest)


def main() -> None:
    print_by_database(_tables_of)

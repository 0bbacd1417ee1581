"""Connects to a MongoDB server from its node, with its makers' driver, which only the node's image is sure to have."""

from __future__ import annotations

import contextlib
import json
import os
import site
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pymongo import MongoClient
    from pymongo.collection import Collection

Document = Mapping[str, Any]
_SERVERS_OWN = ("admin", "config", "local")
_CONNECT_MILLISECONDS = 2000
_RESPONSE_MILLISECONDS = 600_000  # the caller gives up first, and so knows why


def connect(plan: Mapping[str, Any]) -> MongoClient[Document]:
    """Return a client for `DatabaseServer.mongo_plan`. This process joins the server's network. Raises OSError."""
    if sys.flags.no_site:
        site.main()
    from pymongo import MongoClient

    if plan["pid"]:
        with Path(f"/proc/{plan['pid']}/ns/net").open("rb") as network:
            os.setns(network, os.CLONE_NEWNET)  # type: ignore[attr-defined]  # a node has Python 3.13
    return MongoClient(
        "127.0.0.1",
        plan["port"],
        directConnection=True,
        serverSelectionTimeoutMS=_CONNECT_MILLISECONDS,
        socketTimeoutMS=_RESPONSE_MILLISECONDS,
        datetime_conversion="DATETIME_AUTO",
        unicode_decode_error_handler="replace",
        **plan["account"],
    )


@contextlib.contextmanager
def as_os_error() -> Iterator[None]:
    """Use it after `connect`."""
    from pymongo.errors import PyMongoError

    try:
        yield
    except PyMongoError as error:
        raise OSError(str(error).partition(", ")[0]) from None  # the rest repeats the response, or the topology


def collections_of(client: MongoClient[Document]) -> Iterator[Collection[Document]]:
    """Yield the application's collections, without views."""
    for database in sorted(set(client.list_database_names()) - set(_SERVERS_OWN)):
        names = client[database].list_collection_names(filter={"type": "collection"})
        yield from (client[database][name] for name in sorted(names) if not name.startswith("system."))


def texts_of(document: Document, length: int) -> dict[str, str]:
    """Return the beginning of each field as a text, without those that are null. A nested document is one value."""

    def text_of(value: object) -> str:
        is_json = isinstance(value, bool | list | dict)
        return json.dumps(value, default=str, ensure_ascii=False) if is_json else str(value)

    return {field: text_of(value)[:length] for field, value in document.items() if value is not None}


def print_by_database(read: Callable[[list[Collection[Document]], Mapping[str, Any]], list[Any]]) -> None:
    """Print as JSON what `read` returns for each collection of the `PLAN`'s server, or exit with the problem."""
    plan = json.loads(os.environ["PLAN"])
    databases: dict[str, list[Any]] = {}
    try:
        with connect(plan) as client, as_os_error():
            collections = list(collections_of(client))
            for collection, result in zip(collections, read(collections, plan), strict=True):
                databases.setdefault(collection.database.name, []).append(result)
    except OSError as error:
        sys.exit(str(error))
    json.dump(databases, sys.stdout)


def main() -> None:
    print_by_database(lambda collections, _: [collection.name for collection in collections])

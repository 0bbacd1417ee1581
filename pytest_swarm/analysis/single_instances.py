"""Recognises the services of which a second task does harm: stores, schedulers and single writers. Pure."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Sequence

STORE_IMAGE = re.compile(
    r"(?:.*/)?(?:postgres(?:ql)?|postgis|pgvector|pgautoupgrade|pgbouncer|timescaledb(?:-ha)?|mysql(?:-server)?|mariadb"
    r"|mssql/server|azure-sql-edge|cockroach|mongo(?:db)?|couchdb|cassandra|clickhouse-server|influxdb|neo4j|redis"
    r"|redis-stack|valkey|memcached|rabbitmq|kafka|nats|elasticsearch|opensearch|meilisearch|solr|minio)"
)
"""Matches an image's repository."""
STORE_PORTS = frozenset([1433, 1521, 3306, 5432, 5672, 6379, 6432, 9042, 11211, 26257, 27017])
_TAG_OR_DIGEST = re.compile(r"(?::[^/@]*)?(?:@.*)?$")
_SCHEDULER = re.compile(r"(?:celery|--)?beat|(?:rq)?scheduler|schedule:work|crond?|supercronic|clockwork")


def harm_of_second_task(
    image: str, ports: Collection[int], commands: Iterable[str], locked_files: Sequence[str] = ()
) -> str:
    """Return a clause that follows the service's name, or "" if no harm is known.

    `locked_files` are those in its volumes on which it keeps an exclusive lock.
    """
    if STORE_IMAGE.fullmatch(_TAG_OR_DIGEST.sub("", image)) or not STORE_PORTS.isdisjoint(ports):
        return "is a database or a broker, and a second task could corrupt or divide its data"
    if locked_files:
        return f"keeps an exclusive lock on {locked_files[0]}, which a second task could not get"
    words = (posixpath.basename(word) for command in commands for word in command.split())
    if scheduler := next(filter(_SCHEDULER.fullmatch, words), ""):
        return f"runs a scheduler ({scheduler}), and a second task would repeat its jobs"
    return ""

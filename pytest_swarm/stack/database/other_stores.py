"""Recognises the stores whose data no check reads, by their processes. Caches and brokers have other checks. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable

_PROCESSES = {
    "S3": r"(?:minio|weed|garage|rustfs|versitygw|radosgw|localstack) |java .*s3mock",
    "Elasticsearch or OpenSearch": r"java .*org\.(?:elastic|open)search\.",
    "Solr": r"java .*-Dsolr\.",
    "Meilisearch": r"meilisearch ",
    "Typesense": r"typesense-serve",
    "Qdrant": r"qdrant ",
    "ClickHouse": r"clickhouse-serv",
    "InfluxDB": r"influxd ",
    "Cassandra": r"java .*CassandraDaemon|scylla ",
    "CouchDB": r"beam(?:\.smp)? .*couchdb",
    "Neo4j": r"java .*org\.neo4j\.",
    "DynamoDB": r"java .*DynamoDBLocal",
    "etcd": r"etcd ",
    "CockroachDB": r"cockroach ",
    "SQL Server": r"sqlservr ",
    "Oracle Database": r"\w+_pmon_",
}
"""Each pattern matches the start of a process's name, followed by its command line."""


def store_among(processes: Iterable[tuple[str, str]]) -> str:
    """Return the kind of store that a container runs, or ""."""
    lines = [f"{name} {title}" for name, title in processes]
    return next((kind for kind, pattern in _PROCESSES.items() if any(re.match(pattern, line) for line in lines)), "")

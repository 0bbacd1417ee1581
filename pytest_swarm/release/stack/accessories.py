"""Recognises the services that cannot be the application: stores, and tools for developers. Pure."""

from __future__ import annotations

import re

from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.release.stack.release_plan import repository_of

_STORE = re.compile(
    r"(?:.*/)?(?:postgres(?:ql)?|postgis|pgvector|pgautoupgrade|pgbouncer|timescaledb(?:-ha)?|mysql(?:-server)?|mariadb"
    r"|mssql/server|azure-sql-edge|cockroach|mongo(?:db)?|couchdb|cassandra|clickhouse-server|influxdb|neo4j|redis"
    r"|redis-stack|valkey|memcached|rabbitmq|kafka|nats|elasticsearch|opensearch|meilisearch|solr|minio)"
)
_TOOL = re.compile(r"(?:.*/)?(?:adminer|pgadmin4|phpmyadmin|mail(?:hog|pit|dev|catcher)|inbucket|localstack)")
STORE_PORTS = frozenset([1433, 1521, 3306, 5432, 5672, 6379, 6432, 9042, 11211, 26257, 27017])


def is_store(body: Body) -> bool:
    """Whether its image or its ports are those of a database, a cache or a queue."""
    ports = {port["target"] for port in body.get("ports") or ()}
    return bool(_STORE.fullmatch(repository_of(body.get("image") or "")) or (ports and ports <= STORE_PORTS))


def is_accessory(name: str, body: Body) -> bool:
    return is_store(body) or any(map(_TOOL.fullmatch, (name, repository_of(body.get("image") or ""))))

"""Debian's PostgreSQL and MariaDB, in images whose names do not reveal them."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.images.debian_base import stream_root_file_system
from pytest_swarm.cluster.images.services import has_image

if TYPE_CHECKING:
    import docker

PASSWORD = "p@ss/w0rd"


@dataclasses.dataclass(frozen=True)
class Database:
    image: str
    packages: tuple[str, ...]
    service: dict[str, Any]
    client: tuple[str, ...]
    widening: str
    narrowing: str
    url: str = ""


POSTGRES = Database(
    "swarm-rollout-test-store-p:1",
    ("postgresql",),
    {
        "user": "postgres",
        "environment": {"POSTGRES_USER": "ann", "POSTGRES_PASSWORD_FILE": "/run/secrets/password"},
        "secrets": ["password"],
        "command": [
            "sh",
            "-ec",
            "PATH=$PATH:$(echo /usr/lib/postgresql/*/bin); export PGDATA=/tmp/data\n"
            "initdb -U ann -A scram-sha-256 --pwfile /run/secrets/password --no-sync\n"
            "echo 'host all all samenet scram-sha-256' >>$PGDATA/pg_hba.conf\n"
            "echo 'CREATE DATABASE shop' | postgres --single postgres\n"
            "exec postgres -p 6543 -k /tmp -c listen_addresses='*' -c fsync=off",
        ],
    },
    ("env", f"PGPASSWORD={PASSWORD}", "psql", "-h", "/tmp", "-p", "6543", "-U", "ann", "shop", "-c"),
    "ALTER TABLE authors ALTER name TYPE text, ALTER name DROP NOT NULL; ALTER TABLE posts ALTER price TYPE numeric",
    "ALTER TABLE posts ALTER views TYPE int, ALTER slug SET NOT NULL",
)
MARIADB = Database(
    "swarm-rollout-test-store-m:1",
    ("mariadb-server-core", "mariadb-client-core"),
    {
        "user": "nobody",
        "command": [
            "sh",
            "-ec",
            "mariadb-install-db --no-defaults --datadir=/tmp/data --skip-test-db\n"
            "echo 'CREATE DATABASE shop;' >/tmp/init.sql\n"
            f"echo \"GRANT ALL ON shop.* TO ann IDENTIFIED BY '{PASSWORD}';\" >>/tmp/init.sql\n"
            "/usr/sbin/mariadbd --no-defaults --datadir=/tmp/data --socket=/tmp/s --init-file=/tmp/init.sql & wait",
        ],
    },
    ("mariadb", "--socket=/tmp/s", "--user=ann", f"--password={PASSWORD}", "shop", "-e"),
    "ALTER TABLE authors MODIFY name text; ALTER TABLE posts MODIFY price decimal(12, 3)",
    "ALTER TABLE posts MODIFY views int, MODIFY slug varchar(50) NOT NULL",
    "mysql+pymysql://ann:p%40ss%2Fw0rd@db/shop",
)


def built(database: Database, host: docker.DockerClient) -> Database:
    if not has_image(host, database.image):
        repository, _, tag = database.image.partition(":")
        archive = stream_root_file_system(database.packages, print)
        host.api.import_image_from_data(archive, repository=repository, tag=tag)
    return database

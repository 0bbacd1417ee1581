"""The schema comparison against Debian's PostgreSQL and MariaDB, in images whose names do not reveal them."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from pytest_swarm import Load
from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.schema import SchemaAudit
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.stack.stack import Stack
from tests.cluster.release.database_images import MARIADB, PASSWORD, POSTGRES, Database, built
from tests.cluster.release.small_stacks import WEB, deploy_services
from tests.unit.pytest_swarm.verdicts import figures

if TYPE_CHECKING:
    import docker

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.timeout(900)]

TABLES = """
CREATE TABLE posts (id int PRIMARY KEY, title varchar(200), body text, views bigint, slug varchar(50), author int,
  state int NOT NULL DEFAULT 0, legacy date, price decimal(8, 2), CONSTRAINT one_slug UNIQUE (slug));
CREATE TABLE authors (id int PRIMARY KEY, name varchar(20) NOT NULL);
CREATE TABLE drafts (id int, content text);
CREATE TABLE tags (label varchar(10));
"""
SAFE = """
CREATE TABLE likes (id int PRIMARY KEY, post int NOT NULL, FOREIGN KEY (post) REFERENCES posts (id));
ALTER TABLE posts ADD editor int, ADD score int NOT NULL DEFAULT 0, ADD code varchar(9), ADD extra json;
ALTER TABLE posts ADD FOREIGN KEY (editor) REFERENCES authors (id), ADD UNIQUE (code), ADD CHECK (score >= 0);
ALTER TABLE posts DROP CONSTRAINT one_slug;
ALTER TABLE posts ADD CONSTRAINT same_slug UNIQUE (slug), ADD CONSTRAINT slug_per_author UNIQUE (slug, author);
CREATE INDEX by_title ON posts (title);
"""
BREAKING = """
DROP TABLE drafts;
ALTER TABLE tags RENAME TO labels;
ALTER TABLE posts RENAME COLUMN body TO content;
ALTER TABLE posts DROP legacy, ADD checksum varchar(64) NOT NULL;
ALTER TABLE posts ALTER state DROP DEFAULT;
ALTER TABLE posts ADD CONSTRAINT one_title UNIQUE (title), ADD CONSTRAINT paid CHECK (price > 0);
ALTER TABLE posts ADD CONSTRAINT by_author FOREIGN KEY (author) REFERENCES authors (id);
"""
EXPECTED = {
    ("table-dropped", "drafts", ""),
    ("table-renamed", "tags", ""),
    ("column-renamed", "posts", "body"),
    ("column-dropped", "posts", "legacy"),
    ("required-column-added", "posts", "checksum"),
    ("column-made-required", "posts", "state"),
    ("column-made-required", "posts", "slug"),
    ("type-narrowed", "posts", "views"),
    *(("constraint-added", "posts", name) for name in ("one_title", "paid", "by_author")),
}


@pytest.fixture(params=[POSTGRES, MARIADB], ids=["postgresql", "mariadb"])
def database(request: pytest.FixtureRequest, swarm_host: docker.DockerClient) -> Database:
    return built(request.param, swarm_host)


def start(swarm: Cluster, folder: Path, database: Database) -> tuple[Stack, Callable[[str], None]]:
    """Deploy the database beside the sample service, and return a function that runs SQL in it."""
    (folder / "password").write_text(f"{PASSWORD}\n")
    check = {"test": ["CMD", *database.client, "SELECT 1"], "interval": "1s", "start_period": "120s"}
    services = {
        "web": {**WEB, "environment": {"BLOCK_SECONDS": "0.05", "DATABASE_URL": database.url}},
        "db": {**database.service, "image": database.image, "healthcheck": check, "stop_grace_period": "1s"},
    }
    swarm.load_images({database.image: database.image})
    stack = deploy_services(swarm, folder, services, secrets={"password": {"file": "./password"}})
    task = next(filter(is_running, stack["db"].tasks()))
    container = swarm.node_of(task).client.containers.get(task["Status"]["ContainerStatus"]["ContainerID"])

    def run_sql(statements: str) -> None:
        status, output = container.exec_run([*database.client, statements])
        assert status == 0, output

    return stack, run_sql


def test_only_the_changes_that_can_break_the_old_version_are_reported(
    swarm: Cluster, load: Load, tmp_path: Path, database: Database
) -> None:
    stack, run_sql = start(swarm, tmp_path, database)
    run_sql(TABLES)

    with load(stack["web"], rate=5, late_after=5, expect_change=False) as safe:
        run_sql(SAFE + database.widening)
    with load(stack["web"], rate=5, late_after=5, expect_change=False) as breaking:
        run_sql(BREAKING + database.narrowing)
    with load(stack["web"], rate=5, late_after=5) as stopped:
        stack["db"].scale(0)

    assert safe.result.audits.schema == SchemaAudit(compared=("db",))
    audit = breaking.result.audits.schema
    assert audit is not None
    assert {(each.kind, each.table, each.column or each.constraint) for each in audit.changes} == EXPECTED
    assert figures(Audits(schema=audit)) == {"schema_changes": len(EXPECTED), "rows_lost": 0}
    assert {breaking.result.status, stopped.result.status} == {"passed"}
    assert "the schema of db was not compared: its server is not running" in stopped.result.messages("note")


@pytest.mark.parametrize("database", [MARIADB], ids=["mariadb"], indirect=True)
def test_a_database_without_known_credentials_gets_one_note(
    swarm: Cluster, load: Load, tmp_path: Path, database: Database
) -> None:
    stack, _ = start(swarm, tmp_path, dataclasses.replace(database, url="mysql://ann:outdated@db/shop"))

    with load(stack["web"], rate=5, late_after=5, expect_change=False) as run:
        pass

    (note,) = [each for each in run.result.messages("note") if "schema" in each]
    assert "Access denied" in note
    assert run.result.status == "passed"

"""`swarm-rollout skew` with tests that send SQL but no request, from the command to its verdict."""

from __future__ import annotations

import json
from pathlib import Path

import docker
import pytest

from tests.cluster.release.database_images import PASSWORD, POSTGRES, built
from tests.cluster.release.test_plain_engine import skew
from tests.unit.pytest_swarm.stack.test_git_ref import git

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.timeout(900)]

START = r"""
sql() { psql -v ON_ERROR_STOP=1 -Atqc "$1"; }
sql 'CREATE TABLE IF NOT EXISTS revisions (number int)'
applied=$(sql 'SELECT count(*) FROM revisions')
if [ -n "$REFUSES_NEWER" ] && [ "$applied" -gt "$(wc -l </src/steps.sql)" ]; then
    echo "FAILED: Can't locate revision $applied"
    exit 255
fi
tail -n "+$((applied + 1))" /src/steps.sql | while read -r step; do
    sql "$step; INSERT INTO revisions VALUES (1)"
done
exec perl -MIO::Socket::INET -e '
    $server = IO::Socket::INET->new(LocalPort => 8000, Listen => 9);
    while ($client = $server->accept) {
        sysread $client, $request, 9999;
        print $client "HTTP/1.0 200 OK\r\n\r\n";
        close $client;
    }'
"""
"""Migrates, and then serves. With REFUSES_NEWER, it rejects an unknown revision, as Alembic does."""
TESTS = """psql -c "INSERT INTO notes (title) VALUES ('confidential')" -c 'SELECT title FROM notes'"""
NULLABLE = "ALTER TABLE notes ADD colour text"


def commit_old_version(folder: Path, host: docker.DockerClient, **variables: str) -> None:
    image = built(POSTGRES, host).image
    healthcheck = {"test": ["CMD", "pg_isready", "-h", "127.0.0.1", "-p", "6543"], "interval": "1s", "retries": 120}
    login = {"PGHOST": "db", "PGPORT": "6543", "PGUSER": "ann", "PGPASSWORD": PASSWORD, "PGDATABASE": "shop"}
    services = {
        "db": POSTGRES.service | {"image": image, "healthcheck": healthcheck},
        "web": {
            "image": image,
            "command": ["sh", "-e", "/src/start.sh"],
            "environment": login | variables,
            "init": True,
            "ports": ["8000"],
            "volumes": ["./src:/src:ro"],
            "depends_on": {"db": {"condition": "service_healthy"}},
        },
    }
    model = {"services": services, "secrets": {"password": {"file": "password"}}}
    (folder / "src").mkdir(parents=True)
    (folder / "src/start.sh").write_text(START)
    (folder / "src/steps.sql").write_text("CREATE TABLE notes (id serial PRIMARY KEY, title text)\n")
    (folder / "password").write_text(PASSWORD)
    (folder / "compose.yml").write_text(json.dumps(model).replace("$", "$$"))
    git(folder, "init")
    git(folder, "add", ".")
    git(folder, "commit", "-m", "old")


def check_migration(folder: Path, migration: str) -> tuple[int, str]:
    """Return the exit status and the verdict, without its line breaks."""
    git(folder, "checkout", "src")
    with (folder / "src/steps.sql").open("a") as steps:
        steps.write(f"{migration}\n")
    report = folder.parent / "report"
    done = skew(folder, "--from", "HEAD", "--run-in", "web", "--run", TESTS, "--report-dir", str(report))
    assert "Traceback" not in done.stderr
    return done.returncode, " ".join(done.stdout.split())


def test_a_failed_restart_fails_the_release_unless_it_is_accepted(
    tmp_path: Path, swarm_host: docker.DockerClient
) -> None:
    folder = tmp_path / "notes"
    commit_old_version(folder, swarm_host, REFUSES_NEWER="1")

    status, verdict = check_migration(folder, NULLABLE)
    assert status == 1, verdict
    assert "The old version cannot start again" in verdict
    assert "Can't locate revision" in verdict
    assert 'accept.restart.version."old" = ""' in verdict

    (folder / "swarm-rollout.toml").write_text('accept.restart.version."old" = "we only roll forward"\n')
    status, verdict = check_migration(folder, NULLABLE)
    assert status == 0, verdict
    assert "we only roll forward" in verdict
    assert "rollback: safe" not in verdict

    status, verdict = check_migration(folder, "ALTER TABLE notes RENAME title TO heading")
    assert status == 1, verdict
    assert "renames notes.title" in verdict


def test_a_migration_that_fails_on_the_rows_of_the_tests_fails_the_release(
    tmp_path: Path, swarm_host: docker.DockerClient
) -> None:
    folder = tmp_path / "notes"
    commit_old_version(folder, swarm_host)

    status, verdict = check_migration(folder, f"{NULLABLE}; UPDATE notes SET colour = title::int")

    assert status == 1, verdict
    assert "invalid input syntax for type integer" in verdict
    assert "confidential" not in verdict

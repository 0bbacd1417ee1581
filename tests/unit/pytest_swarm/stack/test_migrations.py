"""Which undeclared services are migrations, and which added ones start early."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_swarm.checks.release.stages.compose.dormant import with_dormant_migration
from pytest_swarm.cluster.compose.compose_files import resolve
from pytest_swarm.stack.migrations import appears_to_migrate, plan_dormant
from pytest_swarm.stack.release_plan import Member, ReleaseRequest, needed_early

TOOL = {"image": "app:1", "profiles": ["tools"]}


@pytest.mark.parametrize(
    ("name", "command", "expected"),
    [
        ("db-migrate", "", True),
        ("init", "python manage.py migrate --noinput", True),
        ("init", "sh -c wait-for db && alembic upgrade head", True),
        ("release", "rails db:prepare", True),
        ("worker", "sh -c ./manage.py migrate && celery worker", False),
        ("worker", "work --auto-migrate", False),
        ("migrate", "sh -c ./migrate; sleep infinity", False),
        ("migrate-down", "migrate", False),
        ("makemigrations", "./manage.py makemigrations", False),
        ("ci", "pytest migrations", False),
        ("shell", "bash", False),
    ],
)
def test_a_migration_is_recognised_by_its_name_or_last_command(name: str, command: str, expected: bool) -> None:
    assert appears_to_migrate(name, {"command": command.split()}) is expected


@pytest.mark.parametrize(
    ("others", "run", "skipped"),
    [
        ({"migrate": TOOL}, "migrate", []),
        ({"migrate": {"image": "app:1", "deploy": {"replicas": 0}}}, "migrate", []),
        ({"manage": TOOL | {"command": ["migrate"]}}, "", ["manage"]),
        ({"migrate": TOOL | {"command": "rails db:create db:migrate"}}, "", ["migrate"]),
        ({"release": TOOL | {"command": "./manage.py migrate && ./manage.py collectstatic"}}, "", ["release"]),
        ({"tests": TOOL | {"command": "./manage.py migrate && pytest"}}, "", []),
        ({"migrate": TOOL, "legacy-migrate": TOOL}, "", ["migrate", "legacy-migrate"]),
        ({"migrate": {"build": {"context": "."}, "scale": 0}}, "", ["migrate"]),
        ({"migrate": TOOL | {"image": "flyway"}, "tests": TOOL, "shell": TOOL}, "", []),
    ],
)
def test_a_dormant_migration_runs_or_is_reported(others: dict, run: str, skipped: list[str]) -> None:
    services = {"web": {"image": "app:1"}, **others}
    active = [name for name, body in services.items() if "profiles" not in body]

    plan = plan_dormant(services, services, active, ReleaseRequest(("app:2",)))

    assert (plan.run, [each.service for each in plan.skipped]) == (run, skipped)
    assert all(name in " ".join(plan.notes) for name in others)
    assert not plan_dormant(services, services, active, ReleaseRequest(("app:2",), migrate=("true",))).run


@pytest.mark.parametrize(("command", "count"), [("collectstatic", 1), ("migrate && serve", 0)])
def test_only_a_service_that_migrates_replaces_a_dormant_migration(command: str, count: int) -> None:
    services = {"setup": {"image": "app:1", "command": command}, "migrate": TOOL}

    assert len(plan_dormant(services, services, ["setup"], ReleaseRequest(("app:2",)), can_run=False).skipped) == count


@pytest.mark.integration
def test_an_enabled_migration_follows_the_image_that_it_shares(tmp_path: Path) -> None:
    file, images = tmp_path / "compose.yml", tmp_path / "images.yml"
    file.write_text("services: {web: {image: app}, migrate: {image: app, profiles: [tools], scale: 0}}")
    images.write_text("services: {web: {image: built}}")

    _, request, _ = with_dormant_migration([file], ReleaseRequest(to=(file, images)), tmp_path, print)

    body = resolve(request.to, print).configuration["services"]["migrate"]
    assert (body["image"], body["deploy"]) == ("built", {"mode": "replicated-job", "replicas": 1})


def test_added_dependencies_start_before_the_new_version() -> None:
    added = {
        "api": Member("app:2"),
        "cache": Member("redis"),
        "worker": Member("app:2"),
        "proxy": Member("nginx", depends_on=("web",)),
    }
    members = {"web": Member("app:2", depends_on=("api",)), **added}

    assert needed_early(added, ["web"], members, "web") == {"api", "cache"}


@pytest.mark.integration
@pytest.mark.parametrize(("other", "service", "runner"), [("postgres", "", ""), ("app", "", "e2e"), ("app", "e2e", "")])
def test_a_runner_that_must_migrate_is_an_idle_member(tmp_path: Path, other: str, service: str, runner: str) -> None:
    file = tmp_path / "compose.yml"
    file.write_text(f"services: {{other: {{image: {other}}}, e2e: {{image: app, entrypoint: pytest}}}}")

    files, _, plan = with_dormant_migration([file], ReleaseRequest(("app:2",), service=service), tmp_path, print, "e2e")

    body = resolve(files, print).model["services"]["e2e"]
    assert (plan.runner, [*body["entrypoint"], *body["command"]]) == (runner, ["tail", "-f", "/dev/null"])
